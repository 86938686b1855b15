//! The flags of a broker, and their parser, which also reads the variables and the file.

use std::{
    collections::BTreeMap,
    error::Error as _,
    ffi::{OsStr, OsString},
};

use clap::{
    Arg, ArgMatches, Args, Command, FromArgMatches,
    error::{ContextKind, ContextValue, ErrorKind},
    parser::ValueSource,
};

use super::{Config, former};

/// Texts by the names of flags, without the dashes before them.
pub(super) type Settings = BTreeMap<String, OsString>;

/// The flags of a broker, as they were typed.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    pub(super) defaults: Settings,
    pub(super) given: Settings,
}

impl Flags {
    /// Changes what holds where nothing is said.
    pub fn set_default(&mut self, name: &str, text: &str) {
        self.defaults.insert(name.to_owned(), text.into());
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        for flag in parser().args(former::flags()).get_arguments() {
            let id = flag.get_id().as_str();
            let (Some(name), Some(texts)) = (flag.get_long(), matches.get_raw(id)) else {
                continue;
            };
            let text = texts.collect::<Vec<_>>().join(OsStr::new(","));
            let source = match matches.value_source(id) {
                Some(ValueSource::CommandLine) => &mut flags.given,
                _ => &mut flags.defaults,
            };
            source.insert(name.to_owned(), text);
        }
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        Config::augment_args(command).args(former::flags())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Config::augment_args_for_update(command).args(former::flags())
    }
}

impl Default for Config {
    fn default() -> Self {
        read(&Settings::new()).expect("a test reads the defaults")
    }
}

pub(super) fn parser() -> Command {
    Config::augment_args(Command::new("kelda"))
        .no_binary_name(true)
        .disable_help_flag(true)
}

pub(super) fn find_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let mut flags = command.get_arguments();
    flags.find(|flag| flag.get_long() == Some(name))
}

/// The configuration that plain values make; an error is its reason alone, in one line.
pub(super) fn read(settings: &Settings) -> Result<Config, String> {
    let flags = settings.iter().map(|(name, text)| {
        let mut flag = OsString::from(format!("--{name}="));
        flag.push(text);
        flag
    });
    let matches = parser().try_get_matches_from(flags);
    let config = matches.and_then(|matches| Config::from_arg_matches(&matches));
    config.map_err(|error| match error.source() {
        Some(reason) => reason.to_string(),
        None => {
            let text = error.to_string();
            let line = text.lines().next().unwrap_or_default();
            line.trim_start_matches("error: ").to_owned()
        }
    })
}

/// The flag that is most like `name`, among those of `command`.
pub(super) fn nearest(command: Command, name: &str) -> Option<String> {
    let error = command
        .no_binary_name(true)
        .try_get_matches_from([format!("--{name}")])
        .err()?;
    match error.get(ContextKind::SuggestedArg) {
        Some(ContextValue::String(flag)) if error.kind() == ErrorKind::UnknownArgument => {
            Some(flag.trim_start_matches('-').to_owned())
        }
        _ => None,
    }
}
