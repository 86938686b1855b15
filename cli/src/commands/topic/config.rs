//! Options for a topic's configuration, shared by `create` and `alter`.

use clap::{
    Arg, ArgGroup, ArgMatches, Args, Command, FromArgMatches,
    builder::{BoolishValueParser, PossibleValuesParser, TypedValueParser},
};
use kelda_proto::{
    limits::{IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX},
    v1::{Topic, TopicConfig},
};
use kelda_server::machine::topic_config::{Feature, Kind, SETTINGS, Setting};

use crate::{
    commands::options::milliseconds,
    output::write_stderr,
    parse::{
        duration::{duration_or_forever, human},
        size,
    },
};

/// Options that stand for fields of a topic's configuration.
#[derive(Debug, Default)]
pub(crate) struct ConfigOptions(TopicConfig);

impl Args for ConfigOptions {
    fn augment_args(command: Command) -> Command {
        let group = ArgGroup::new("settings").args(SETTINGS.iter().map(|it| it.key));
        command
            .group(group.multiple(true))
            .args(SETTINGS.iter().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ConfigOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut options = Self::default();
        options.update_from_arg_matches(matches).map(|()| options)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in SETTINGS {
            (setting.set)(&mut self.0, matches.get_one(setting.key).copied());
        }
        Ok(())
    }
}

impl ConfigOptions {
    /// The configuration with the fields that were given.
    pub(crate) fn config(&self) -> TopicConfig {
        self.0
    }

    /// Points out settings that do not do what their user may expect of a table.
    pub(crate) fn note_on_table(&self, topic: &Topic) {
        let config = topic.config.unwrap_or_default();
        let is_time = |it: &&Setting| it.feature == Feature::Compaction && it.kind != Kind::Switch;
        let mut times = SETTINGS.iter().filter(is_time);
        if times.any(|it| (it.get)(&self.0).is_some()) && !config.compact() {
            write_stderr("note: the times of compaction have no effect without --compact");
        }
        if self.0.retention_ms.is_some() {
            return;
        }
        let (switches, retention_ms) = ([self.0.compact, self.0.key_index], config.retention_ms());
        if switches.contains(&Some(true)) && retention_ms > 0 {
            write_stderr(&format!(
                "note: retention still deletes each key {} after its last write: --retention forever keeps it",
                human(retention_ms)
            ));
        } else if switches.contains(&Some(false)) && !config.compact() && retention_ms < 0 {
            write_stderr("note: the topic now keeps all records: --retention limits their age");
        }
    }

    /// Warns if a new topic lacks the window that was given. An older node ignores fields that it does not know.
    pub(crate) fn warn_if_ignored(&self, created: &Topic) {
        let is_long = self.0.idempotency_window_ms.map(i64::from) > Some(IDEMPOTENCY_WINDOW_MS);
        if is_long
            && created
                .config
                .and_then(|it| it.idempotency_window_ms)
                .is_none()
        {
            write_stderr(
                "warning: the node is too old for --idempotency-window: upgrade all nodes, and set it with kelda topic alter",
            );
        }
    }
}

/// Reads the key of a setting, and gives its path in an update mask.
pub(super) fn path_parser() -> impl TypedValueParser<Value = &'static str> {
    PossibleValuesParser::new(SETTINGS.iter().map(|it| it.key)).map(|key| {
        let setting = SETTINGS.iter().find(|it| it.key == key);
        setting.expect("clap has checked the key").path
    })
}

/// Puts the JSON fields of a configuration into a help text.
pub(super) fn with_paths(help: &str) -> String {
    let paths = Vec::from_iter(SETTINGS.iter().map(|it| it.path));
    help.replace("PATHS", &paths.join(", "))
}

fn flag(setting: &Setting) -> Arg {
    let flag = Arg::new(setting.key).long(setting.key).help(setting.help);
    let (name, parser): (_, fn(&str) -> _) = match setting.kind {
        Kind::Age => ("DURATION", milliseconds::<i64>),
        Kind::Period => ("DURATION", period),
        Kind::Window => ("DURATION", window),
        Kind::AgeLimit => ("DURATION", duration_or_forever),
        Kind::Size(_) => ("SIZE", message_size),
        Kind::SizeLimit => ("SIZE", size::size_or_unlimited),
        Kind::Switch => {
            return flag
                .value_name("true|false")
                .value_parser(BoolishValueParser::new().map(i64::from))
                .hide_possible_values(true)
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true");
        }
    };
    let flag = flag.value_name(name).value_parser(parser);
    flag.allow_hyphen_values(setting.kind.is_limit())
}

fn message_size(text: &str) -> Result<i64, String> {
    let bytes = i32::try_from(size::size_at_least_one(text)?).map(i64::from);
    bytes.map_err(|_| "the size is too large".to_owned())
}

fn period(text: &str) -> Result<i64, String> {
    match milliseconds::<i64>(text)? {
        0 => Err("the duration must be more than 0".to_owned()),
        period_ms => Ok(period_ms),
    }
}

fn window(text: &str) -> Result<i64, String> {
    let window_ms = Some(duration_or_forever(text)?);
    window_ms
        .filter(|it| (IDEMPOTENCY_WINDOW_MS..=IDEMPOTENCY_WINDOW_MS_MAX).contains(it))
        .ok_or_else(|| "the window must be from 2m to 7d".to_owned())
}
