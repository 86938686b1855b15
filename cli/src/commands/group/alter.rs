//! `kelda group alter`.

use std::collections::BTreeSet;

use clap::{
    Args,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};
use kelda_client::Client;
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{GroupTopics, QueueConfig, UpdateGroupRequest},
};

use super::{
    QueueOptions,
    pacing::PacingOptions,
    queue::{SETTINGS, shown},
    topic_exists,
};
use crate::{
    client::nearest,
    commands::options::filter,
    failure::{Exit, Failure},
    output::{OutputOption, write_stderr},
};

/// Replace the topics of a consumer group, or change its settings
///
/// --topic and --topic-prefix replace all topics; the position in a topic that is left out is forgotten. The settings of a queue
/// and the filter that you give are declared: no member changes them. JSON: the consumer group, as in `kelda group list`.
#[derive(Debug, Args)]
pub(crate) struct Alter {
    /// Name of the consumer group
    group: String,
    /// Replace all its topics with this one; repeat it for each topic to keep or add
    #[arg(long = "topic", value_name = "NAME")]
    topics: Vec<String>,
    /// Replace all its topics with those whose name starts with this
    #[arg(long, value_name = "PREFIX")]
    topic_prefix: Option<String>,
    /// Forget the position in topics that are left out, and accept topics that do not exist yet
    #[arg(long)]
    force: bool,
    /// Drop and count damaged records that no replica has, instead of waiting for them; --skip-damaged=false ends this
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    skip_damaged: Option<bool>,
    /// From now on, deliver only the records for which this CEL expression is true; see `kelda consume --help`
    #[arg(long, value_name = "EXPRESSION", value_parser = filter)]
    filter: Option<String>,
    /// Remove the filter; records that it has passed over come again only after `kelda group reset`
    #[arg(long, conflicts_with = "filter")]
    no_filter: bool,
    /// Let members choose this setting again; its value stays. May be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = setting())]
    undeclare: Vec<String>,
    #[command(flatten)]
    output: OutputOption,
    #[command(flatten)]
    queue: QueueOptions,
    #[command(flatten)]
    pacing: PacingOptions,
}

impl Alter {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let topics = GroupTopics {
            names: self.topics,
            prefix: self.topic_prefix.unwrap_or_default(),
        };
        let priorities = self.pacing.merged(client, &self.group).await?;
        let request = UpdateGroupRequest {
            group: self.group,
            topics: (topics != GroupTopics::default()).then_some(topics),
            config: self.queue.config(),
            paused: None,
            skip_damaged: self.skip_damaged,
            filter: self.filter.or(self.no_filter.then(String::new)),
            undeclare: self.undeclare,
            validate_only: false,
            priorities,
            key_interval_ms: self.pacing.key_interval,
        };
        if request.topics.is_none()
            && request.config.is_none()
            && request.skip_damaged.is_none()
            && request.filter.is_none()
            && request.priorities.is_none()
            && request.key_interval_ms.is_none()
            && request.undeclare.is_empty()
        {
            let message = "nothing to change: see kelda group alter --help";
            return Err(Failure::new(Exit::Usage, message));
        }
        if let Some(topics) = &request.topics
            && !self.force
        {
            check_topics(client, &request.group, topics).await?;
        }
        let (config, has_filter) = (request.config, request.filter.is_some());
        let group = client.groups().update(request).await?;
        self.pacing.warn_of_unread(&group);
        let options = undeclared(config, has_filter, &group.declared).join(", ");
        if !options.is_empty() {
            write_stderr(&format!(
                "warning: changed, but not declared: {options}. Members can override that: repeat the command once all nodes are upgraded"
            ));
        }
        self.output
            .output
            .print(&group, |it| format!("altered consumer group {}", it.name))
    }
}

/// The options that were given, but are not among the declared settings. A cluster with a node of release 0.3 declares none.
fn undeclared(config: Option<QueueConfig>, has_filter: bool, declared: &[String]) -> Vec<String> {
    let given = shown(config.unwrap_or_default()).map(|it| it.is_some());
    let all = SETTINGS
        .into_iter()
        .zip(given.into_iter().chain([has_filter]));
    all.filter(|((_, field), is_given)| *is_given && !declared.iter().any(|it| it == field))
        .map(|((option, _), _)| format!("--{option}"))
        .collect()
}

/// Reads the name of a setting as its option has it, or as JSON shows it. Gives the latter.
fn setting() -> impl TypedValueParser<Value = String> {
    let names = SETTINGS.map(|(option, field)| PossibleValue::new(option).alias(field));
    PossibleValuesParser::new(names).map(|typed| {
        let known = SETTINGS.into_iter().find(|it| it.0 == typed);
        known.map_or(typed, |it| it.1.to_owned())
    })
}

/// Names all objections at once, since --force overrides them all.
async fn check_topics(client: &Client, group: &str, topics: &GroupTopics) -> Result<(), Failure> {
    let partitions = client.groups().describe(group).await?.partitions;
    let read = partitions
        .into_iter()
        .filter_map(|it| Some(it.position?.topic));
    let lost: BTreeSet<_> = read.filter(|name| !selects(topics, name)).collect();
    let (mut exit, mut objections) = (Exit::Failed, Vec::new());
    for name in &topics.names {
        if !topic_exists(client, name).await? {
            exit = Exit::NotFound;
            objections.push(nearest::no_topic(client, name).await);
        }
    }
    if !lost.is_empty() {
        let lost = Vec::from_iter(lost).join(", ");
        objections.push(format!("consumer group {group} would stop reading {lost} and forget which records are done there"));
    }
    if objections.is_empty() {
        return Ok(());
    }
    let objections = objections.join("; ");
    let message = format!("{objections}: name every topic that it should read, or add --force");
    Err(Failure::new(exit, message))
}

/// Whether `topics` has this topic, by name or by prefix.
pub(crate) fn selects(topics: &GroupTopics, name: &str) -> bool {
    let has_prefix = !topics.prefix.is_empty() && name.starts_with(&topics.prefix);
    topics.names.iter().any(|it| it == name) || (has_prefix && !name.ends_with(DEAD_LETTER_SUFFIX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_given_settings_that_the_broker_has_not_declared_are_named() {
        let config = Some(QueueConfig {
            attempts_max: Some(3),
            ..QueueConfig::default()
        });
        assert_eq!(
            undeclared(config, true, &[]),
            ["--attempts-max", "--filter"]
        );
        let declared = ["attempts_max".to_owned()];
        assert_eq!(undeclared(config, false, &declared), [""; 0]);
    }
}
