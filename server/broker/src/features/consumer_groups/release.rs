//! Leased records that a gateway cannot send, and gives back to their queue.

use kelda_proto::{
    internal::v1::{CompactedRecords, DamagedRange, GroupLease, LogStart, MemberStream},
    v1::{
        ErrorReason, GroupRecords, GroupThrottle, OffsetRange, SettleAction, Settlement,
        ThrottleReason,
    },
};

use crate::Error;

/// After how long records are tried again that could not be read.
const UNREAD_DELAY_MS: i64 = 1000;
/// The same for records that are on their way from the store of tiered topics.
const LOADING_DELAY_MS: i64 = 100;

/// Records that go back to the queue.
#[derive(Default)]
pub(super) struct Release {
    pub(super) settlements: Vec<Settlement>,
    pub(super) log_starts: Vec<LogStart>,
    pub(super) damaged: Vec<DamagedRange>,
    pub(super) compacted: Vec<CompactedRecords>,
}

impl Release {
    /// The release for a cancelled call that has got these leases. A member needs none, because it gets them again.
    pub(super) fn if_cancelled(
        member: Option<&MemberStream>,
        leases: &[GroupLease],
    ) -> Option<Self> {
        let mut unsent = Self::default();
        for lease in leases.iter().filter(|_| member.is_none()) {
            unsent.add(lease, 0, 0);
        }
        unsent.non_empty()
    }

    fn non_empty(self) -> Option<Self> {
        Some(self).filter(|it| !it.settlements.is_empty())
    }

    /// Submits the releases with `submit`, which says whether they are confirmed. If not, no part of their leases stays in
    /// `sent`: an ack without ranges would also settle the records that the client has never seen.
    pub(super) async fn give_back<F: Future<Output = bool>>(
        self,
        sent: &mut Vec<GroupRecords>,
        submit: impl FnOnce(Self) -> F,
    ) {
        let shortened: Vec<_> = self.settlements.iter().map(|it| it.lease_id).collect();
        if let Some(releases) = self.non_empty()
            && !submit(releases).await
        {
            sent.retain(|it| !shortened.contains(&it.lease_id));
        }
    }

    /// Releases all of a lease but the first `sent` records.
    pub(super) fn add(&mut self, lease: &GroupLease, sent: usize, delay_ms: i64) {
        self.settlements
            .extend(lease.offsets.get(sent).map(|first| Settlement {
                topic: lease.topic.clone(),
                partition: lease.partition,
                lease_id: lease.id,
                ranges: vec![OffsetRange {
                    start_offset: *first,
                    end_offset: i64::MAX,
                }],
                action: SettleAction::Release.into(),
                duration_ms: Some(delay_ms),
                ..Settlement::default()
            }));
    }

    /// A lease with records that compaction has removed. The queue drops these, and leases the others again.
    pub(super) fn compacted(&mut self, lease: &GroupLease, offsets: Vec<i64>) {
        self.add(lease, 0, 0);
        self.compacted.push(CompactedRecords {
            topic_id: lease.topic_id,
            partition: lease.partition,
            offsets,
        });
    }

    /// A lease whose records cannot be read. Returns what to tell the client, unless the coordinator will.
    pub(super) fn unread(&mut self, lease: &GroupLease, error: &Error) -> Option<GroupThrottle> {
        if error.is_loading() {
            self.add(lease, 0, LOADING_DELAY_MS);
            return None;
        }
        let (topic_id, partition, offsets) = match lease.letter_topic_id {
            0 => (lease.topic_id, lease.partition, &lease.offsets),
            id => (id, 0, &lease.letter_offsets),
        };
        if let Some(damaged) = error.damaged() {
            // The records after the damage go back at once. With one delay for all, they would share every later lease with it.
            let count = offsets
                .iter()
                .take_while(|it| damaged.contains(*it))
                .count();
            self.add(lease, count.max(1), 0);
            self.add(lease, 0, UNREAD_DELAY_MS);
            self.damaged.push(DamagedRange {
                topic_id,
                partition,
                start_offset: damaged.start,
                end_offset: damaged.end,
                are_dead_letters: false,
            });
            return None;
        }
        if let Some(deleted) = error.deleted() {
            self.log_starts.push(LogStart {
                topic_id,
                partition,
                offset: deleted.end,
            });
            self.add(lease, 0, 0);
            return None;
        }
        self.add(lease, 0, UNREAD_DELAY_MS);
        let awaits_tier = error.reason() == ErrorReason::TierUnavailable;
        Some(GroupThrottle {
            reason: ThrottleReason::Unavailable.into(),
            message: format!(
                "partition {} of topic {} cannot be read within the lease: {error}",
                lease.partition, lease.topic
            ),
            tier_outage_topic: awaits_tier.then(|| lease.topic.clone()),
            ..GroupThrottle::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_part_of_a_lease_is_sent_only_if_the_rest_was_given_back() {
        for (is_confirmed, expected) in [(true, &[1, 2][..]), (false, &[2])] {
            let (mut unsent, mut sent) = (Release::default(), Vec::new());
            for (id, sent_count) in [(1, 1), (2, 2)] {
                let lease = GroupLease {
                    id,
                    offsets: vec![0, 1],
                    ..GroupLease::default()
                };
                unsent.add(&lease, sent_count, 0);
                sent.push(GroupRecords {
                    lease_id: id,
                    ..GroupRecords::default()
                });
            }
            unsent.give_back(&mut sent, async |_| is_confirmed).await;
            assert_eq!(Vec::from_iter(sent.iter().map(|it| it.lease_id)), expected);
        }
    }
}
