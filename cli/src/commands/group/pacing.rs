//! The options for the priorities of a queue and the rate of its keys, which no member can set.

use std::collections::BTreeMap;

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{ConsumerGroup, QueuePriorities, TopicPriority};

use super::selects;
use crate::{
    commands::options::milliseconds, failure::Failure, output::write_stderr, parse::duration::human,
};

#[derive(Debug, Args)]
#[command(next_help_heading = "Priorities and rates of a queue")]
pub(super) struct PacingOptions {
    /// Serve this topic before those of a lower rank; may be repeated [default: 0]
    #[arg(long, value_name = "TOPIC=N", value_delimiter = ',', value_parser = pair)]
    rank: Vec<(String, i32)>,
    /// Give this topic N shares of the deliveries among the topics of its rank; may be repeated [default: 1]
    #[arg(long, value_name = "TOPIC=N", value_delimiter = ',', value_parser = pair)]
    weight: Vec<(String, i32)>,
    /// Remove all ranks and weights that this command does not name
    #[arg(long)]
    no_priorities: bool,
    /// In mode queue-by-key, pause this long between two records of a key; 0s: no pause
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i32>)]
    pub(super) key_interval: Option<i32>,
}

impl PacingOptions {
    pub(super) fn priorities(&self) -> Option<QueuePriorities> {
        let given = priorities(self.rank.clone(), self.weight.clone());
        (self.no_priorities || !given.topics.is_empty()).then_some(given)
    }

    /// The priorities of an existing queue with these changes, if there are any. The broker replaces them as a whole.
    pub(super) async fn merged(
        &self,
        client: &Client,
        group: &str,
    ) -> Result<Option<QueuePriorities>, Failure> {
        if self.no_priorities || self.priorities().is_none() {
            return Ok(self.priorities());
        }
        let stored = client.groups().describe(group).await?.group;
        let old = stored
            .and_then(|it| it.priorities)
            .unwrap_or_default()
            .topics;
        let ranks = old.iter().map(|it| (it.topic.clone(), it.rank));
        let weights = old
            .iter()
            .filter_map(|it| Some((it.topic.clone(), it.weight?)));
        Ok(Some(priorities(
            ranks.chain(self.rank.clone()),
            weights.chain(self.weight.clone()),
        )))
    }

    /// The priority of a misspelled topic would do nothing, in silence.
    pub(super) fn warn_of_unread(&self, group: &ConsumerGroup) {
        for (name, _) in self.rank.iter().chain(&self.weight) {
            let has_prefix = group.added_prefixes.iter().any(|it| name.starts_with(it));
            if !has_prefix && !group.topics.iter().any(|it| selects(it, name)) {
                write_stderr(&format!(
                    "warning: the queue does not read topic {name}, so its priority has no effect"
                ));
            }
        }
    }
}

fn pair(typed: &str) -> Result<(String, i32), &'static str> {
    typed
        .split_once('=')
        .and_then(|(topic, number)| Some((topic.trim().to_owned(), number.trim().parse().ok()?)))
        .ok_or("give a topic and a whole number, such as urgent=2")
}

/// Joins ranks and weights by their topic, in the form that the broker stores.
pub(crate) fn priorities(
    ranks: impl IntoIterator<Item = (String, i32)>,
    weights: impl IntoIterator<Item = (String, i32)>,
) -> QueuePriorities {
    let mut all = BTreeMap::<_, TopicPriority>::new();
    for (topic, rank) in ranks {
        all.entry(topic).or_default().rank = rank;
    }
    for (topic, weight) in weights {
        all.entry(topic).or_default().weight = Some(weight);
    }
    let topics = all
        .into_iter()
        .map(|(topic, it)| TopicPriority { topic, ..it });
    QueuePriorities {
        topics: topics.collect(),
    }
}

/// The lines of `group describe` for those settings that a queue has.
pub(super) fn facts(group: &ConsumerGroup) -> impl Iterator<Item = (&'static str, String)> {
    let priorities = group
        .priorities
        .iter()
        .map(|it| ("priorities", shown_priorities(it)));
    priorities.chain(
        group
            .key_interval_ms
            .map(|it| ("key interval", human(it.into()))),
    )
}

/// One line for people.
pub(crate) fn shown_priorities(priorities: &QueuePriorities) -> String {
    if priorities.topics.is_empty() {
        return "none".to_owned();
    }
    let topics = priorities
        .topics
        .iter()
        .map(|it| match (it.rank, it.weight) {
            (rank, None) => format!("{} rank {rank}", it.topic),
            (0, Some(weight)) => format!("{} weight {weight}", it.topic),
            (rank, Some(weight)) => format!("{} rank {rank} weight {weight}", it.topic),
        });
    Vec::from_iter(topics).join(", ")
}
