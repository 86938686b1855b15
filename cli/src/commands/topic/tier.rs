//! How commands show the two tiers of a topic, and the nodes' view of the store.

use kelda_proto::v1::{PartitionTier, TierState, TierStatus, Topic, TopicConfig};
use kelda_server::machine::topic_config::{Effective, Feature};

use super::view;
use crate::{
    output::write_stderr,
    parse::{duration, size},
};

/// A busy partition nearly always has an upload due, so a shorter lag is no problem.
const LAG_MS_MAX: i64 = 60_000;

/// Points out settings that do not do what their user may expect.
pub(super) fn note(given: &TopicConfig, topic: &Topic) {
    let config = Effective::of(&topic.config.unwrap_or_default());
    if !config.tiered
        && given
            .local_retention_ms
            .or(given.local_retention_bytes)
            .is_some()
    {
        write_stderr("note: local retention has no effect without --tiered");
    }
    if given.tiered == Some(false) {
        write_stderr(
            "note: new records stay on the disks until retention deletes them; uploaded ones stay readable",
        );
    }
    if !given.tiered() || config.keep_until_settled {
        return;
    }
    if let (None, Some(age)) = (given.retention_ms, config.retention_ms) {
        write_stderr(&format!(
            "note: retention still deletes records after {}, in both tiers: --retention forever keeps them",
            duration::human(age)
        ));
    }
    if let (None, Some(bytes)) = (given.retention_bytes, config.retention_bytes) {
        write_stderr(&format!(
            "note: retention still limits a partition to {} in both tiers together: --retention-bytes unlimited lifts that",
            size::human(bytes.cast_signed())
        ));
    }
}

/// Whether a topic, which comes with its partitions, is or was tiered.
pub(super) fn has_tiers(topic: &Topic) -> bool {
    topic.config.is_some_and(|it| it.tiered())
        || topic.partitions.iter().any(|it| it.tier.is_some())
}

/// The lines of `topic describe`. A plain topic has none.
pub(super) fn facts(topic: &Topic) -> Vec<(&'static str, String)> {
    if !has_tiers(topic) {
        return Vec::new();
    }
    let config = Effective::of(&topic.config.unwrap_or_default());
    let tiers = || topic.partitions.iter().map(|it| it.tier);
    let sum = |bytes: fn(PartitionTier) -> i64| {
        let sum: Option<i64> = tiers().map(|it| it.map(bytes)).sum();
        sum.map_or_else(|| "-".to_owned(), size::human)
    };
    let mut facts = view::settings(topic, Feature::Tiering);
    facts.push(("on disk", sum(|it| it.local_bytes)));
    facts.push(("uploaded", sum(|it| it.uploaded_bytes)));
    if config.tiered {
        facts.push(("not uploaded", sum(|it| it.pending_bytes)));
    }
    if let Some(lag_ms @ 1000..) = tiers().flatten().map(|it| it.upload_lag_ms).max() {
        facts.push(("upload lag", in_seconds(lag_ms)));
    }
    facts
}

/// All faults of a node's store and objects, if it has any.
pub(crate) fn problem(status: &TierStatus) -> Option<String> {
    let faults = store_problem(status).into_iter().chain(damage(status));
    faults.reduce(|first, second| format!("{first}; {second}"))
}

pub(crate) fn damage(status: &TierStatus) -> Option<String> {
    let damage = status.damage?;
    let (first, last) = (damage.start_offset, damage.end_offset - 1);
    Some(format!(
        "the node has met a missing, archived or damaged object at offsets {first} to {last} of a partition"
    ))
}

pub(crate) fn store_problem(status: &TierStatus) -> Option<String> {
    if status.state() != TierState::Ok || !status.problem.is_empty() {
        Some(status.problem.clone())
    } else if !status.upload_error.is_empty() {
        Some(format!(
            "records cannot leave the disk: {}",
            status.upload_error
        ))
    } else {
        let lag_ms = status.upload_lag_ms;
        (lag_ms > LAG_MS_MAX).then(|| format!("uploads are {} behind", in_seconds(lag_ms)))
    }
}

fn in_seconds(time_ms: i64) -> String {
    duration::human(time_ms - time_ms % 1000)
}
