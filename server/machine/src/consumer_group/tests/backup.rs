//! Exports and imports. `queue_properties.rs` restores each queue that it ends with.

use kelda_proto::{
    codec::Guard as _,
    internal::v1::RestoredLog,
    v1::{GroupExport, ImportGroupRequest, RestoreState, TopicRestore},
};
use prost::Message as _;

use super::{
    rig::{check_indexes, records},
    *,
};
use crate::consumer_group::queue::State;

/// The id of a restored topic is higher by so much.
pub(super) const SHIFT: u64 = 1000;

fn restored(number: i32) -> PartitionId {
    PartitionId::new(1 + SHIFT, number)
}

impl Rig {
    pub(super) fn export(&self) -> Vec<GroupExport> {
        Export::of("group", self.rows(), &self.catalog)
            .unwrap()
            .map(Result::unwrap)
            .collect()
    }

    pub(super) fn set_restore(&mut self, state: RestoreState) {
        let topics = [("t", 1 + SHIFT, 2), ("group.dlq", LETTERS + SHIFT, 1)];
        let mut stored =
            catalog(self.catalog.version() + 1, self.catalog.protocol(), &topics).state();
        for topic in &mut stored.topics {
            topic.restore = Some(TopicRestore {
                state: state.into(),
                restore_id: 7,
                source_topic_id: topic.id - SHIFT,
                start_time_ms: self.now.wall_ms,
            });
        }
        self.catalog = Catalog::restore(stored).unwrap();
        self.group.follow(&self.catalog);
        self.commit();
    }

    /// Another cluster that has imported each page twice, into logs that end at `end`.
    pub(super) fn staged_copy(&self, end: i64) -> Self {
        self.staged_import(&self.export(), end)
    }

    fn staged_import(&self, pages: &[GroupExport], end: i64) -> Self {
        let mut copy = Self::empty(1);
        copy.catalog = catalog(1, self.catalog.protocol().max(protocol::SECOND), &[]);
        copy.now = self.now;
        copy.pass(0);
        copy.set_restore(RestoreState::Restoring);
        let logs = [(1, 0, end), (1, 1, end), (LETTERS, 0, 1 << 40)];
        let logs = logs.map(|(id, partition, end_offset)| RestoredLog {
            topic_id: id + SHIFT,
            partition,
            start_offset: 0,
            end_offset,
        });
        for page in [pages, pages].concat() {
            let request = ImportGroupRequest {
                page: Some(page),
                restore_id: 7,
                ..Default::default()
            };
            ImportGroupRequest::guard(&request.encode_to_vec()).unwrap();
            copy.group.import(&request, &logs, &copy.catalog).unwrap();
            copy.write();
        }
        copy.commit();
        copy.group = ConsumerGroup::restore(&copy.rows(), copy.now, 1).unwrap();
        copy.group.follow(&copy.catalog);
        assert_eq!(copy.group.partitions().len(), 0, "the topic is not open");
        copy
    }

    /// A restore up to an offset has all that lies before it, without members and leases.
    pub(super) fn check_restore(&self, end: i64) {
        let mut copy = self.staged_copy(end);
        copy.set_restore(RestoreState::Held);
        let old = &ConsumerGroup::restore(&self.rows(), self.now, 1).unwrap();
        let new = &copy.group;
        assert_eq!(
            (new.config(), new.paused(), new.counts()),
            (old.config(), old.paused(), old.counts())
        );
        assert!(new.members.is_empty() && !new.queue.has_leases());
        assert!(new.epoch >= old.epoch && new.lease_id >= old.lease_id);
        assert_eq!(new.redriven.ranges, old.redriven.ranges);
        assert_eq!(new.filter(), old.filter());
        for (id, partition) in &old.partitions {
            assert_eq!(
                new.partitions[&restored(id.number.0)]
                    .stored
                    .filtered_end_offset,
                partition.stored.filtered_end_offset.min(end)
            );
            assert_eq!(
                new.partitions[&restored(id.number.0)].stored.offset,
                partition.stored.offset.map(|it| it.min(end))
            );
        }
        let (mut before, after) = (records(old), records(new));
        before.retain(|(at, _)| at.1 < end);
        assert_eq!(before.len(), after.len());
        for ((at, old), (new_at, new)) in before.iter().zip(&after) {
            assert_eq!(*new_at, (restored(at.0.number.0), at.1));
            let lasting = |it: &queue::Record| {
                (
                    it.key,
                    it.size_bytes,
                    it.due_ms,
                    it.ttl_ms,
                    it.past().letter,
                    it.past().is_suspect,
                )
            };
            assert_eq!(lasting(new), lasting(old));
            let holders = after.iter().filter(|(other, it)| {
                (other.0, it.key) == (new_at.0, new.key)
                    && matches!(
                        it.state,
                        State::Ready | State::Delayed { .. } | State::Dead(_)
                    )
            });
            match (&old.state, &new.state) {
                (State::Leased { .. }, State::Ready) => assert_eq!(new.attempts + 1, old.attempts),
                (State::Blocked, State::Blocked | State::Ready) => assert_eq!(holders.count(), 1),
                // The clock may have been set back since its row was written.
                (State::Delayed { until_ms }, State::Delayed { until_ms: later }) => {
                    assert!(later >= until_ms && new.attempts == old.attempts);
                }
                _ => assert_eq!((&new.state, new.attempts), (&old.state, old.attempts)),
            }
        }
        check_indexes(new);
    }
}

#[test]
fn a_large_queue_goes_in_pages_that_fit_into_requests() {
    let mut rig = Rig::new(GroupMode::Queue, 2);
    rig.feed(rig.scheduled(HOUR_MS), 25_000);
    rig.commit();
    assert!(rig.export().len() > 2);
    rig.check_restore(24_990);
}

#[test]
fn an_abandoned_restore_and_a_deleted_consumer_group_leave_no_imported_rows() {
    let mut rig = Rig::new(GroupMode::Queue, 2);
    rig.feed(rig.scheduled(HOUR_MS), 40);
    rig.commit();
    let mut copy = rig.staged_copy(40);
    assert_eq!(copy.export()[0].partitions[0].records.len(), 40);
    copy.set_topics(&[]);
    copy.commit();
    assert_eq!(copy.rows().len(), 2, "settings and counters");
    rig.staged_copy(40).delete();
}

#[test]
fn a_record_expires_only_once_its_topic_is_released() {
    let mut rig = Rig::new(GroupMode::Queue, 2);
    rig.feed(
        Found {
            ttl_ms: Some(10),
            ..rig.scheduled(0)
        },
        2,
    );
    rig.commit();
    rig.pass(HOUR_MS);
    let mut copy = rig.staged_copy(2);
    copy.set_restore(RestoreState::Held);
    assert_eq!(copy.receive(1).offsets, [0]);
    copy.set_restore(RestoreState::Released);
    let taken = copy.group.take(None, &asking(1, i64::MAX), 1).unwrap();
    assert_eq!((taken.leases.len(), copy.group.counts().expired), (0, 1));
}

#[test]
fn a_second_restore_remembers_where_the_first_one_cut_the_log() {
    let mut rig = Rig::new(GroupMode::Queue, 2);
    rig.feed(rig.scheduled(HOUR_MS), 40);
    rig.commit();
    let mut pages = rig.staged_copy(10).export();
    // Every copy of the rig names the same source.
    pages[0]
        .partitions
        .iter_mut()
        .for_each(|it| it.topic_id -= SHIFT);
    let mut second = rig.staged_import(&pages, 30);
    second.set_restore(RestoreState::Held);
    assert_eq!(
        second.group.partitions[&restored(0)]
            .stored
            .restored_end_offset,
        Some(10)
    );
}
