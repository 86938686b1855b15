//! The books of a queue's users: each record is open, or has ended once, in a way that they have asked for or accept.

use super::{rig::check_indexes, *};

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    /// By offset.
    pub(super) entries: Vec<Entry>,
    pub(super) counts: GroupCounts,
    /// Offsets in the dead-letter topic.
    pub(super) retried: BTreeSet<usize>,
    /// The lost records that no caller has heard of.
    pub(super) gaps: BTreeSet<i64>,
    /// Where the last reset went, if it kept records: its repeat keeps them, too.
    pub(super) kept_at: i64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Entry {
    pub(super) found: Found,
    pub(super) ending: Option<RecordState>,
    /// If it was scheduled or has waited: its last wait ends no earlier.
    pub(super) waited_until_ms: Option<i64>,
    /// The dead letter that has its bytes.
    pub(super) letter: Option<i64>,
}

impl Entry {
    pub(super) fn new(found: Found) -> Self {
        Self {
            found,
            waited_until_ms: found.deliver_at_ms,
            ..Self::default()
        }
    }

    pub(super) fn due_ms(&self) -> i64 {
        self.found
            .deliver_at_ms
            .unwrap_or(self.found.append_time_ms)
    }

    pub(super) fn needs_log(&self) -> bool {
        self.ending.is_none() && self.letter.is_none()
    }
}

impl Ledger {
    /// A user has ended a record.
    pub(super) fn end(&mut self, rig: &Rig, offset: i64, ending: RecordState) {
        let entry = &mut self.entries[offset as usize];
        assert_eq!(entry.ending.replace(ending), None, "{offset} ends twice");
        self.counts.acked += i64::from(ending == RecordState::Done);
        self.counts.dead_letters += i64::from(ending == RecordState::DeadLetter);
        // A reset has asked for it once more, beside its dead letter.
        if entry.letter.is_some() && Some(offset) >= rig.group.partitions[&partition(0)].next() {
            *entry = Entry::new(entry.found);
        }
    }

    /// Books the records that have expired or are lost. Then the queue must agree with the books.
    pub(super) fn audit(&mut self, rig: &Rig, may_lose: impl Fn(i64, &Entry) -> bool) {
        for (offset, entry) in (0..).zip(&mut self.entries) {
            let state = rig.state(offset);
            match (entry.ending, state) {
                (Some(ending), _) => assert_eq!(state, ending, "{offset}"),
                (None, RecordState::Lost) => {
                    assert!(
                        entry.needs_log() && may_lose(offset, entry),
                        "{offset} is lost: {entry:?}"
                    );
                    entry.ending = Some(state);
                    self.counts.skipped += 1;
                    self.gaps.insert(offset);
                }
                (None, RecordState::Expired) => {
                    assert!(entry.due_ms() + entry.found.ttl_ms.unwrap() <= rig.now.wall_ms);
                    entry.ending = Some(state);
                    self.counts.expired += 1;
                }
                (None, RecordState::Pending) => {}
                (None, _) => assert!(
                    rig.group.queue.state((partition(0), offset)).is_some(),
                    "{offset} has vanished as {state:?}"
                ),
            }
        }
        let endings = |it: GroupCounts| {
            [
                it.acked,
                it.dead_letters,
                it.expired,
                it.skipped,
                it.dropped,
            ]
        };
        assert_eq!(endings(rig.group.counts()), endings(self.counts));
        assert_eq!(
            rig.group.describe().unwrap().partitions[0].lost_records,
            self.counts.skipped
        );
        check_indexes(&rig.group);
    }
}
