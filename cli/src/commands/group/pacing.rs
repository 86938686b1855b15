//! The options for the priorities of a queue and the rate of its keys, which no member can set.

use std::collections::BTreeMap;

use clap::Args;
use kelda_proto::v1::{ConsumerGroup, QueuePriorities, TopicPriority};

use super::selects;
use crate::{commands::options::milliseconds, output::write_stderr};

#[derive(Debug, Args)]
#[command(next_help_heading = "Priorities and rates of a queue")]
pub(super) struct PacingOptions {
    /// Serve this topic before those of a lower rank; may be repeated. With --weight, it replaces all priorities [default: 0]
    #[arg(long, value_name = "TOPIC=N", value_delimiter = ',', value_parser = pair)]
    rank: Vec<(String, i32)>,
    /// Give this topic N shares of the deliveries among the topics of its rank; may be repeated [default: 1]
    #[arg(long, value_name = "TOPIC=N", value_delimiter = ',', value_parser = pair)]
    weight: Vec<(String, i32)>,
    /// Remove all ranks and weights
    #[arg(long, conflicts_with_all = ["rank", "weight"])]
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
