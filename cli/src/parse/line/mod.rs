//! Brings every value of the command line, and of the variables that stand for flags, into its plain form.
//!
//! clap offers no way to wrap the parser of any flag. So the line is parsed twice: first with every value taken as typed,
//! which tells whose value each word is, and then, written anew with plain values, by the real parsers.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
};

use clap::{
    Arg, ArgMatches, Command, Error,
    builder::{PossibleValue, TypedValueParser},
    error::{ContextKind, ContextValue, ErrorKind},
    parser::ValueSource,
};
use kelda_server::config::{
    argument::{plain_values, value_name},
    text::clean,
};

use super::start;

/// A command line that was understood.
#[derive(Debug)]
pub(crate) struct Line {
    /// The values.
    pub(crate) matches: ArgMatches,
    /// The values as text, and whether each is from a flag or a variable.
    pub(crate) typed: ArgMatches,
    /// How values were understood that could have meant something else.
    pub(crate) notes: Vec<String>,
}

/// The line with plain values, while it is written.
#[derive(Default)]
struct Plain {
    words: Vec<OsString>,
    notes: Vec<String>,
}

/// Takes any value, and keeps the possible ones for the help.
#[derive(Clone)]
struct AsTyped(Option<Vec<PossibleValue>>);

impl Line {
    /// Reads `words`, the first of which names the program. An error may be the help.
    pub(crate) fn read(command: &Command, mut words: Vec<OsString>) -> Result<Self, Error> {
        let needed = words
            .get(1)
            .and_then(|first| command.find_subcommand(first));
        let needed = needed.map_or_else(|| command.clone(), |it| with_only(command, it));
        let lenient = each_flag(needed.clone(), as_typed);
        let typed = lenient.clone().try_get_matches_from(&words).or_else(|_| {
            // In a script from Windows the last word has a carriage return, also if it is a switch or a command.
            if let Some(last) = words.last_mut() {
                let bytes = last.as_bytes();
                *last = OsStr::from_bytes(bytes.strip_suffix(b"\r").unwrap_or(bytes)).to_owned();
            }
            let typed = lenient.try_get_matches_from(&words);
            typed.map_err(|error| with_missing_command(error, command, &words))
        })?;
        let mut plain = Plain::default();
        plain.words.extend(words.into_iter().take(1));
        plain.write(command, &typed)?;
        // The variables have become flags.
        let strict = each_flag(needed, |flag| flag.env(None));
        Ok(Self {
            matches: strict.try_get_matches_from(plain.words)?,
            typed,
            notes: plain.notes,
        })
    }
}

impl Plain {
    fn write(&mut self, command: &Command, typed: &ArgMatches) -> Result<(), Error> {
        let mut positionals = Vec::new();
        for flag in command.get_arguments() {
            let id = flag.get_id().as_str();
            if matches!(
                typed.value_source(id),
                None | Some(ValueSource::DefaultValue)
            ) {
                continue;
            }
            let mut values = Vec::new();
            if flag.get_action().takes_values() {
                for value in typed.get_raw(id).into_iter().flatten() {
                    values.extend(self.values(flag, value)?);
                }
            }
            if flag.is_positional() {
                positionals.extend(values);
            } else if values.is_empty() {
                self.words.push(name(flag).into());
            } else {
                let word = |value| [name(flag).into(), value].join(OsStr::new("="));
                self.words.extend(values.into_iter().map(word));
            }
        }
        if !positionals.is_empty() {
            self.words.push("--".into());
            self.words.extend(positionals);
        }
        let Some((name, typed)) = typed.subcommand() else {
            return Ok(());
        };
        self.words.push(name.into());
        let command = command.find_subcommand(name);
        self.write(command.expect("the parser has found it"), typed)
    }

    fn values(&mut self, flag: &Arg, typed: &OsStr) -> Result<Vec<OsString>, Error> {
        let invalid = |cause: &str| {
            let message = format!("invalid value {typed:?} for '{}': {cause}\n", name(flag));
            Error::raw(ErrorKind::ValueValidation, message)
        };
        let values = plain_values(flag, typed).map_err(|cause| invalid(&cause))?;
        // Without any --partition, a trim would take all of them.
        if values.is_empty() {
            return Err(invalid("the list is empty"));
        }
        let note = match value_name(flag) {
            "TIME" => start::note_on_moment(&typed.to_string_lossy()),
            "POSITION" => start::note_on_start(&typed.to_string_lossy()),
            _ => None,
        };
        self.notes
            .extend(note.map(|note| format!("{}: {note}", name(flag))));
        Ok(values)
    }
}

impl TypedValueParser for AsTyped {
    type Value = OsString;

    fn parse_ref(&self, _: &Command, _: Option<&Arg>, value: &OsStr) -> Result<OsString, Error> {
        Ok(value.to_owned())
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(self.0.as_ref()?.iter().cloned()))
    }
}

/// The root with one of its commands. Copying all the others would be a large part of a short run.
fn with_only(root: &Command, command: &Command) -> Command {
    Command::new("kelda")
        .version(env!("VERSION_WITH_COMMIT"))
        .propagate_version(true)
        .subcommand_required(true)
        .args(root.get_arguments().cloned())
        .groups(root.get_groups().cloned())
        .subcommand(command.clone())
}

/// A word such as `ls` is spelled right, and only lacks its command. clap would suggest a command with similar letters.
fn with_missing_command(mut error: Error, root: &Command, words: &[OsString]) -> Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let mut before = words.iter().skip(1).take_while(|it| *it != word.as_str());
    if before.any(|it| root.find_subcommand(it).is_some()) {
        return error;
    }
    let has_it = |it: &&Command| it.find_subcommand(word).is_some();
    // Topics are what most people mean.
    let commands = match root.find_subcommand("topic").filter(has_it) {
        Some(topic) => vec![topic],
        None => root.get_subcommands().filter(has_it).collect(),
    };
    let lines = commands
        .iter()
        .map(|it| format!("{} {word}", it.get_name()));
    let lines = Vec::from_iter(lines);
    if !lines.is_empty() {
        error.insert(
            ContextKind::SuggestedSubcommand,
            ContextValue::Strings(lines),
        );
    }
    error
}

fn name(flag: &Arg) -> String {
    match (flag.get_long(), flag.get_short()) {
        (Some(long), _) => format!("--{long}"),
        (None, Some(short)) => format!("-{short}"),
        (None, None) => format!("<{}>", value_name(flag)),
    }
}

fn each_flag(command: Command, change: fn(Arg) -> Arg) -> Command {
    command
        .mut_args(change)
        .mut_subcommands(|command| each_flag(command, change))
}

fn as_typed(flag: Arg) -> Arg {
    if !flag.get_action().takes_values() {
        return flag;
    }
    let possible = flag
        .get_value_parser()
        .possible_values()
        .map(Vec::from_iter);
    // A blank variable says nothing. But without its file, a node would found a cluster.
    let has_safe_default = flag.get_long() != Some("config");
    let variable = flag
        .get_env()
        .filter(|_| has_safe_default)
        .and_then(std::env::var_os);
    let is_blank = variable.is_some_and(|it| clean(&it.to_string_lossy()).is_empty());
    let flag = if is_blank { flag.env(None) } else { flag };
    flag.value_parser(AsTyped(possible)).value_delimiter(None)
}

#[cfg(test)]
mod tests;
