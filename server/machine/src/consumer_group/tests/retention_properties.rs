//! Under retention, trims, resets, retried dead letters and takeovers, a queue accounts for each record once, and retention
//! loses none that was scheduled or has waited.

use kelda_proto::v1::{DeadLetterReason, GroupLoss};
use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    ledger::{Entry, Ledger},
    queue_steps::{any_config, any_found, any_ms},
    *,
};

/// Offsets count from the start of the log.
#[derive(Clone, Debug)]
enum Step {
    Append(Vec<Found>),
    Read(usize),
    Take(i64),
    /// Age of a leased record, and the duration.
    Settle(usize, SettleAction, i64),
    Pass(i64),
    Cancel(i64),
    /// Whether the queue hears that they are written.
    WriteDeadLetters(bool),
    /// Age of a dead letter.
    Retry(usize),
    /// The ends by age and by size, the retention, and the round in which the coordinator changes or the time runs out.
    Retain(i64, i64, i64, Trouble),
    Trim(i64),
    Reset(Option<Boundary>, i64),
    Commit,
    TakeOver,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    TakeOver(usize),
    Timeout(usize),
}

fn any_step() -> impl Strategy<Value = Step> {
    use SettleAction::{Ack, Nack, Reject, Release};
    let settle = (
        0..4_usize,
        select(&[Ack, Nack, Nack, Reject, Release][..]),
        any_ms(),
    );
    let trouble = prop_oneof![
        (0..6_usize).prop_map(Trouble::TakeOver),
        (0..6_usize).prop_map(Trouble::Timeout)
    ];
    let retain = (0..7_i64, -4..5_i64, any_ms(), trouble);
    let reset = (
        select(&[None, None, Some(Boundary::Earliest), Some(Boundary::Latest)][..]),
        0..5_i64,
    );
    prop_oneof![
        8 => vec(any_found(), 1..5).prop_map(Step::Append),
        8 => (1..9_usize).prop_map(Step::Read),
        8 => (1..5_i64).prop_map(Step::Take),
        10 => settle.prop_map(|(age, action, ms)| Step::Settle(age, action, ms)),
        5 => any_ms().prop_map(Step::Pass),
        2 => (0..6_i64).prop_map(Step::Cancel),
        3 => prop::bool::weighted(0.8).prop_map(Step::WriteDeadLetters),
        4 => (0..3_usize).prop_map(Step::Retry),
        5 => retain.prop_map(|(age, size, ms, trouble)| Step::Retain(age, size, ms, trouble)),
        1 => (1..4_i64).prop_map(Step::Trim),
        3 => reset.prop_map(|(boundary, to)| Step::Reset(boundary, to)),
        3 => Just(Step::Commit),
        1 => Just(Step::TakeOver),
    ]
}

struct Run {
    rig: Rig,
    ledger: Ledger,
    committed: Ledger,
    log: Vec<Found>,
    start: i64,
    /// The end of an operator's last trim, which spares nothing.
    trimmed: i64,
    letters: Vec<Dead>,
}

impl Run {
    fn new(mode: GroupMode, config: QueueConfig) -> Self {
        let mut rig = Rig::new(mode, 1);
        rig.update(
            Some(QueueConfig {
                breaker_percent: None,
                ..config
            }),
            None,
        );
        rig.group.observe(partition(0), 0..0);
        rig.commit();
        Self {
            rig,
            ledger: Ledger::default(),
            committed: Ledger::default(),
            log: Vec::new(),
            start: 0,
            trimmed: 0,
            letters: Vec::new(),
        }
    }

    fn offset(&self, count: i64) -> i64 {
        (self.start + count).clamp(0, self.log.len() as i64)
    }

    fn leased(&self) -> Vec<i64> {
        self.rig.group.queue.held_by(0, 0).map(|at| at.1).collect()
    }

    fn step(&mut self, step: Step) {
        let now_ms = self.rig.now.wall_ms;
        match step {
            Step::Append(new) => {
                for it in new {
                    let found = Found {
                        append_time_ms: now_ms,
                        deliver_at_ms: it.deliver_at_ms.map(|ms| now_ms + ms),
                        ..it
                    };
                    self.log.push(found);
                    self.ledger.entries.push(Entry::new(found));
                    self.committed.entries.push(Entry::new(found));
                }
            }
            Step::Read(count) => self.read(count),
            Step::Take(count) => self.take(count),
            Step::Settle(age, action, ms) => self.settle(age, action, ms),
            Step::Pass(ms) => self.pass(ms),
            Step::Cancel(count) => self.cancel(self.offset(count)),
            Step::WriteDeadLetters(is_heard) => self.write_dead_letters(is_heard),
            Step::Retry(age) => self.retry(self.letters.len().saturating_sub(age + 1)),
            Step::Retain(age, size, retention_ms, trouble) => {
                let deletion = Deletion {
                    oversize_end_offset: self.offset(size),
                    retention_ms,
                    ..deletion(self.start, self.offset(age.max(size)))
                };
                self.retain(&deletion, trouble);
            }
            Step::Trim(count) => self.trim(self.offset(count)),
            Step::Reset(boundary, count) => self.reset(boundary, count),
            Step::Commit => self.commit(),
            Step::TakeOver => self.take_over(),
        }
        self.audit();
    }

    fn audit(&mut self) {
        self.ledger
            .audit(&self.rig, |offset, _| offset < self.trimmed);
        let deleted = &self.ledger.entries[self.trimmed as usize..self.start as usize];
        assert!(
            !deleted.iter().any(Entry::needs_log),
            "retention has deleted an open record"
        );
    }

    fn commit(&mut self) {
        self.rig.commit();
        self.committed = self.ledger.clone();
    }

    fn take_over(&mut self) {
        self.rig.take_over(0);
        self.ledger = self.committed.clone();
        self.ledger.gaps.clear();
        self.pass(0);
    }

    fn pass(&mut self, ms: i64) {
        let leased = self.leased();
        self.rig.pass(ms);
        leased
            .into_iter()
            .for_each(|offset| self.note_wait(offset, 0));
    }

    fn note_wait(&mut self, offset: i64, ms: i64) {
        if matches!(
            self.rig.state(offset),
            RecordState::Ready | RecordState::Delayed
        ) {
            self.ledger.entries[offset as usize].waited_until_ms = Some(self.rig.now.wall_ms + ms);
        }
    }

    fn page(&self, from: i64, count: usize) -> Vec<Found> {
        assert!(from >= self.start);
        self.log[from as usize..]
            .iter()
            .copied()
            .take(count)
            .collect()
    }

    fn read(&mut self, count: usize) {
        self.rig
            .group
            .observe(partition(0), self.start..self.log.len() as i64);
        let wanted = self.rig.group.to_read(partition(0)).next().map(|it| it.2);
        if let Some(from) = wanted {
            let page = self.page(from, count);
            self.rig.group.admit(partition(0), from, &page);
        }
    }

    fn take(&mut self, count: i64) {
        let taken = self.rig.group.take(None, &asking(count, 999), 1).unwrap();
        let gaps = taken
            .gaps
            .iter()
            .flat_map(|it| it.from_offset..it.to_offset);
        assert_eq!(
            BTreeSet::from_iter(gaps),
            std::mem::take(&mut self.ledger.gaps)
        );
        for lease in taken.leases {
            assert_eq!(
                lease.letter_topic_id == LETTERS,
                lease.letter_offsets.len() == lease.offsets.len()
            );
            for (index, offset) in lease.offsets.iter().enumerate() {
                let entry = self.ledger.entries[*offset as usize];
                assert!(entry.ending.is_none() && entry.due_ms() <= self.rig.now.wall_ms);
                assert_eq!(lease.letter_offsets.get(index), entry.letter.as_ref());
            }
        }
    }

    fn settle(&mut self, age: usize, action: SettleAction, ms: i64) {
        let Some(&offset) = recent(&self.leased(), age) else {
            return;
        };
        self.rig.answer(
            None,
            &[offset],
            &Settlement {
                duration_ms: Some(ms),
                ..settlement(0, action)
            },
        );
        self.note_wait(offset, ms);
        if action == SettleAction::Ack {
            self.ledger.end(&self.rig, offset, RecordState::Done);
        }
    }

    fn cancel(&mut self, offset: i64) {
        if let Some(entry) = self.ledger.entries.get_mut(offset as usize)
            && self
                .rig
                .group
                .cancel(partition(0), offset, entry.found.deliver_at_ms)
                .is_ok()
        {
            entry.ending.get_or_insert(RecordState::Cancelled);
        }
    }

    fn write_dead_letters(&mut self, is_heard: bool) {
        self.commit();
        self.letters.extend(self.rig.group.dead(partition(0)));
        if is_heard {
            for dead in self.rig.write_dead_letters() {
                self.ledger
                    .end(&self.rig, dead.offset, RecordState::DeadLetter);
            }
        }
    }

    fn retry(&mut self, letter: usize) {
        let Some(dead) = self.letters.get(letter) else {
            return;
        };
        let entry = &mut self.ledger.entries[dead.offset as usize];
        let before = self.rig.group.queue.state((dead.partition, dead.offset));
        let is_dead = matches!(before, Some(queue::State::Dead(_)));
        if self.ledger.retried.insert(letter) {
            entry.waited_until_ms = Some(self.rig.now.wall_ms.max(dead.due_ms));
            self.ledger.counts.dead_letters += i64::from(is_dead);
            if is_dead || before.is_none() {
                (entry.ending, entry.letter) = (None, Some(letter as i64));
            }
        }
        let retry = retry_of(dead, letter as i64, entry.found.key);
        let redriven = self.rig.group.retry(&retry, &self.rig.catalog).unwrap();
        let open = self.ledger.entries.iter().filter(|it| it.ending.is_none());
        assert_eq!(
            redriven.needed_offset,
            open.filter_map(|it| Some(it.letter? - 1)).min()
        );
    }

    /// The steps of a leader and a coordinator: plan, evict, trim, done.
    fn retain(&mut self, asked: &Deletion, trouble: Trouble) {
        self.commit();
        let needed = self.rig.outline().needed().next().unwrap().1;
        let mut end = asked.end_offset;
        if needed < Some(end) {
            let planned = Deletion {
                end_offset: self.rig.group.held_from(asked),
                ..asked.clone()
            };
            self.check_hold(asked, planned.end_offset);
            end = self.evict(planned.clone(), trouble);
            if !matches!(trouble, Trouble::Timeout(_)) && !self.leased().contains(&end) {
                self.check_hold(&planned, end);
            }
            self.commit();
        }
        self.rig.group.deleted(&deletion(self.start, end));
        self.start = end;
    }

    /// A deletion stops early only at a record that has waited lately, and that `retention_bytes` allows.
    fn check_hold(&self, asked: &Deletion, end: i64) {
        if end < asked.end_offset {
            let mut records = self.rig.group.queue.range(partition(0), end..end + 1);
            let waited_ms = records
                .next()
                .map_or(self.log[end as usize].deliver_at_ms, |it| {
                    it.1.waited_until_ms()
                });
            assert!(end >= asked.oversize_end_offset);
            assert!(waited_ms > Some(self.rig.now.wall_ms - asked.retention_ms));
        }
    }

    fn evict(&mut self, mut deletion: Deletion, trouble: Trouble) -> i64 {
        for round in 0..99 {
            if trouble == Trouble::Timeout(round) {
                return self.rig.group.needed_from(&deletion);
            }
            if trouble == Trouble::TakeOver(round) {
                self.take_over();
            }
            let (leased, dead) = (
                self.leased(),
                Vec::from_iter(self.rig.group.dead(partition(0))),
            );
            let next = self.rig.group.evict(&deletion);
            if let Eviction::Read(from) = next {
                let page = self.page(from, 3);
                self.rig.group.evict_unread(&mut deletion, from, &page);
            }
            assert_eq!(self.leased(), leased);
            self.ledger.audit(&self.rig, |offset, entry| {
                offset < self.trimmed
                    || (offset < deletion.end_offset && entry.waited_until_ms.is_none())
            });
            for new in self
                .rig
                .group
                .dead(partition(0))
                .filter(|it| !dead.contains(it))
            {
                let entry = self.ledger.entries[new.offset as usize];
                let is_old =
                    entry.waited_until_ms <= Some(self.rig.now.wall_ms - deletion.retention_ms);
                assert!(
                    is_old || new.offset < deletion.oversize_end_offset,
                    "{new:?} could have stayed"
                );
                assert!(new.death.reason == DeadLetterReason::Retention && entry.needs_log());
            }
            match next {
                Eviction::Done(end) => return end,
                Eviction::Wait => self.write_dead_letters(true),
                Eviction::Read(_) => {}
            }
        }
        panic!("the eviction does not end");
    }

    fn trim(&mut self, end: i64) {
        let (deletion, mut loss) = (deletion(self.start, end), GroupLoss::default());
        let offsets = self.start..end;
        let is_open = |ledger: &Ledger, offset: i64| ledger.entries[offset as usize].needs_log();
        self.rig.group.preview(&deletion, &mut loss);
        assert_eq!(
            loss.records,
            offsets
                .clone()
                .filter(|it| is_open(&self.ledger, *it))
                .count() as i64
        );
        self.rig.group.deleted(&deletion);
        (self.start, self.trimmed) = (end, end);
        self.audit();
        assert!(
            offsets
                .filter(|it| is_open(&self.ledger, *it))
                .all(|it| self.leased().contains(&it))
        );
        self.commit();
    }

    fn reset(&mut self, boundary: Option<Boundary>, count: i64) {
        let to = match boundary {
            Some(Boundary::Earliest) => self.start,
            Some(_) => self.log.len() as i64,
            None => self.offset(count),
        };
        let group = &mut self.rig.group;
        let next = group.partitions[&partition(0)].next().unwrap();
        let repeats = to == self.ledger.kept_at
            || (to..next).any(|it| self.ledger.entries[it as usize].ending.is_some());
        let is_back = boundary.map_or(repeats || to <= group.position(partition(0)).offset, |it| {
            it == Boundary::Earliest
        });
        let [planned, done] = [true, false].map(|dry_run| {
            let reset = ResetOffsetsRequest {
                dry_run,
                ..forced_reset(boundary)
            };
            group
                .reset(&reset, &[(partition(0), to)])
                .unwrap()
                .remove(0)
        });
        assert_eq!(planned, done);
        let (mut kept, mut dropped) = (0, 0);
        for (offset, entry) in (0..).zip(&mut self.ledger.entries) {
            if offset >= to {
                let has_waited = entry.ending.is_none() && entry.waited_until_ms.is_some();
                *entry = Entry::new(entry.found);
                entry.waited_until_ms = entry
                    .waited_until_ms
                    .or(has_waited.then_some(self.rig.now.wall_ms));
            } else if entry.ending.is_none() && is_back {
                kept += 1;
            } else if entry.ending.is_none() {
                entry.ending = Some(RecordState::Dropped);
                dropped += 1;
            }
        }
        assert_eq!((done.kept_records, done.dropped_records), (kept, dropped));
        self.ledger.counts.dropped += dropped;
        self.ledger.kept_at = if kept > 0 { to } else { 0 };
    }

    /// A healthy worker must bring every record to an end.
    fn finish(&mut self) {
        for _ in 0..2 * self.log.len() + 9 {
            if self.ledger.entries.iter().all(|it| it.ending.is_some()) {
                return self.rig.delete();
            }
            for step in [Step::Pass(1000), Step::Read(99), Step::Take(99)] {
                self.step(step);
            }
            while !self.leased().is_empty() {
                self.settle(0, SettleAction::Ack, 0);
            }
            if self.rig.group.has_dead() {
                self.write_dead_letters(true);
            }
        }
        panic!("records stay open: {:?}", self.ledger);
    }
}

proptest! {
    #[test]
    fn each_record_ends_once_and_retention_loses_none_that_has_waited(
        mode in select(&[GroupMode::Queue, GroupMode::QueueByKey][..]),
        config in any_config(),
        steps in vec(any_step(), 1..120),
    ) {
        let mut run = Run::new(mode, config);
        steps.into_iter().for_each(|step| run.step(step));
        run.finish();
    }
}
