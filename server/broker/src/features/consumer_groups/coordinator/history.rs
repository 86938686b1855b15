//! What the consumer groups of a tenure have done in the last minutes. The next tenure begins without it.

use std::{collections::BTreeMap, sync::Arc};

use kelda_machine::consumer_group::{Activity, Causes};
use kelda_proto::v1::{FailureCause, GroupCounts, GroupSample};
use kelda_telemetry::history::{Histories, Past};

use super::survey::tenures;
use crate::directory::lookup::TopicLookup;

/// Consumer groups of one table that have a history at a time.
const GROUPS_MAX: usize = 256;
/// Places of the two counts that no sample shows.
const PROGRESS: usize = 5;
const CREATED: usize = 6;
const COUNTS: usize = 7;

/// See the module.
pub(crate) struct GroupHistories(Histories<String, COUNTS, Causes>);

/// The history of one consumer group, as of some time.
#[derive(Default)]
pub(crate) struct GroupPast {
    counts: Past<COUNTS>,
    /// Whether the consumer group did not exist before the known steps.
    pub(crate) is_whole_life: bool,
    pub(crate) causes: Vec<FailureCause>,
}

/// Those of the partitions of `__groups` that this node coordinates.
pub(crate) fn coordinated_histories(lookup: &TopicLookup) -> BTreeMap<i32, Arc<GroupHistories>> {
    let held = tenures(lookup).into_iter();
    held.map(|(number, it)| (number.0, Arc::clone(&it.histories)))
        .collect()
}

impl GroupHistories {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(Histories::new(GROUPS_MAX)))
    }

    /// A write is committed. It has taken the counts of the consumer group from the first to the second.
    pub(super) fn note(
        &self,
        name: &str,
        now_ms: i64,
        [before, after]: &[GroupCounts; 2],
        activity: &Activity,
        exists: bool,
    ) {
        if !activity.goes_on {
            self.0.forget(name);
        }
        let counts = [
            (after.acked - before.acked).max(0),
            activity.failed,
            (after.redeliveries - before.redeliveries).max(0),
            (after.dead_letters - before.dead_letters).max(0),
            activity.commits,
            activity.progress,
            i64::from(!activity.goes_on),
        ];
        if exists && (counts != [0; COUNTS] || !activity.causes.is_empty()) {
            self.0
                .add(name, now_ms, counts, |it| it.extend(&activity.causes));
        }
    }

    pub(super) async fn expire(&self, now_ms: impl Fn() -> i64) {
        self.0.expire(now_ms).await;
    }

    pub(crate) fn past(&self, name: &str, now_ms: i64) -> GroupPast {
        let (mut counts, causes) = self.0.read(name, now_ms, |it| it.commonest(now_ms));
        let created = counts.rows.iter().position(|it| it[CREATED] > 0);
        counts.known = created.map_or(counts.known, |age| age + 1);
        GroupPast {
            counts,
            is_whole_life: created.is_some(),
            causes,
        }
    }
}

impl GroupPast {
    /// The steps below this age are known.
    pub(crate) fn known(&self) -> usize {
        self.counts.known
    }

    /// As [`Activity::progress`], in one step.
    pub(crate) fn progress(&self, age: usize) -> i64 {
        self.counts.at(age)[PROGRESS]
    }

    /// The counts of some steps, without time and lag.
    pub(crate) fn sum(&self, ages: impl IntoIterator<Item = usize>) -> GroupSample {
        let [acked, failed, redeliveries, dead_letters, commits, ..] = self.counts.sum(ages);
        GroupSample {
            acked,
            failed,
            redeliveries,
            dead_letters,
            commits,
            ..GroupSample::default()
        }
    }
}
