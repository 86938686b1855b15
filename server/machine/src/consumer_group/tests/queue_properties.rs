//! In any history of a queue, each response and each record matches the model.

use kelda_proto::internal::v1::GroupLease;
use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    queue_model::{Job, Model, Place, Stage},
    queue_steps::{Step, any_config, any_step},
    rig::{check_indexes, records},
    *,
};
use crate::consumer_group::queue::{CHUNK_RECORDS, State};

/// Where the logs start: soon their records need a second row.
const START: i64 = CHUNK_RECORDS - 4;

struct Run {
    rig: Rig,
    model: Model,
    committed: Model,
    logs: [Vec<Found>; 2],
    starts: [i64; 2],
    /// All that were ever sent, with their callers.
    leases: Vec<(usize, GroupLease)>,
}

impl Run {
    fn new(protocol: u32, mode: GroupMode, config: QueueConfig) -> Self {
        let mut rig = Rig::speaking(protocol, mode, 2);
        rig.update(Some(config), None);
        let callers = vec![
            None,
            Some(rig.connect("a", 1)),
            Some(rig.connect("static", 1)),
        ];
        (0..2).for_each(|number| rig.group.observe(partition(number), START..START));
        rig.commit();
        let model = Model {
            now: rig.now,
            config,
            next: [START; 2],
            lease_id: rig.group.lease_id,
            callers,
            holders: [0, 1, 2],
            ..Model::default()
        };
        Self {
            rig,
            committed: model.clone(),
            model,
            logs: [(); 2].map(|()| vec![Found::default(); START as usize]),
            starts: [START; 2],
            leases: Vec::new(),
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Read(at, new, gone) => {
                let now_ms = self.rig.now.wall_ms;
                self.logs[at].extend(new.into_iter().map(|it| Found {
                    append_time_ms: now_ms,
                    deliver_at_ms: it.deliver_at_ms.map(|ms| now_ms + ms),
                    ..it
                }));
                self.starts[at] = (self.starts[at] + gone).min(self.logs[at].len() as i64);
                self.read(at);
            }
            Step::Take(caller, credit, callers, lost) => self.take(caller, credit, callers, lost),
            Step::Settle(age, caller, settlement) => self.settle(age, caller, settlement),
            Step::Pass(ms, jump_ms) => {
                self.rig.now.wall_ms += jump_ms;
                self.rig.pass(ms);
            }
            Step::Cancel(at, age) => self.cancel((at, (self.logs[at].len() - 1 - age) as i64)),
            Step::WriteDeadLetters => self.write_dead_letters(),
            Step::Replace(caller, leave) => {
                if let Some(leave) = leave {
                    self.rig
                        .group
                        .leave(self.model.callers[caller].as_ref().unwrap(), leave);
                }
                self.replace(caller, leave == Some(GroupLeave::default()));
            }
            Step::Update(config, paused, other_bytes) => {
                self.rig.update(Some(config), paused);
                (self.model.config, self.rig.other_bytes) = (config, other_bytes);
                if let Some(paused) = paused {
                    self.model.paused = paused.then_some(ThrottleReason::Paused);
                    self.model.endings.clear();
                }
            }
            Step::Reset(at, force) => self.reset(at, force),
            Step::TakeOver(ahead_ms) => self.take_over(ahead_ms),
        }
        self.rig.pass(0);
        self.model.advance(self.rig.now);
    }

    fn read(&mut self, at: usize) {
        let (id, log) = (partition(at as i32), &self.logs[at]);
        let (group, model, end) = (&mut self.rig.group, &mut self.model, log.len() as i64);
        group.observe(id, self.starts[at]..end);
        model.trim(at, self.starts[at]);
        let wants = |model: &Model| model.next[at] < end && !model.is_full(at);
        let from = model.next[at];
        let asked = group.to_read(partition(0)).find(|it| it.0 == id);
        assert_eq!(asked, wants(model).then_some((id, "t", from)));
        // The second call is the response to a read that is out of date.
        (0..2).for_each(|_| group.admit(id, from, &log[from as usize..]));
        while wants(model) {
            let found = log[model.next[at] as usize];
            let key = found
                .key
                .filter(|_| group.settings.mode() == GroupMode::QueueByKey);
            model.read(at, Found { key, ..found });
        }
        let position = group
            .describe()
            .unwrap()
            .partitions
            .remove(at)
            .position
            .unwrap();
        let (due, unread) = (
            model.search(|it, job| it.0 == at && job.is_due()),
            end - model.next[at],
        );
        assert_eq!(
            position.offset,
            due.first().map_or(model.next[at], |it| it.1)
        );
        assert_eq!(
            (position.end_offset, position.lag_records),
            (end, due.len() as i64 + unread)
        );
        assert!(unread == 0 || self.rig.throttles().contains(&ThrottleReason::WindowFull));
    }

    fn take(&mut self, caller: usize, credit: Credit, callers: usize, lost: u64) {
        let (group, model) = (&mut self.rig.group, &mut self.model);
        let (before, newest) = ((group.counts().expired, group.draining), model.lease_id);
        let take = GroupTake {
            last_lease_id: newest - lost,
            ..asking(credit.records, credit.bytes)
        };
        let stream = model.callers[caller].as_ref();
        let had_offer = group.has_offer_for(stream, &take);
        assert!(!had_offer || group.has_offer());
        let mut taken = group.take(stream, &take, callers).unwrap();
        if taken == Default::default() {
            assert_eq!(
                had_offer,
                (group.counts().expired, group.draining) != before,
                "an offer is empty"
            );
            assert!(!group.has_offer_for(stream, &take), "its caller would spin");
        } else {
            assert!(
                had_offer || (lost > 0 && group.lease_id == newest),
                "a caller is not woken"
            );
        }
        for lease in &mut taken.leases {
            lease.causes.resize(lease.offsets.len(), 0);
        }
        let mut expected = model.leases(caller, take.last_lease_id, credit);
        if caller == 0 || expected.is_empty() {
            model.take(caller, credit, callers);
            expected = model.leases(
                caller,
                newest,
                Credit {
                    records: i64::MAX,
                    bytes: i64::MAX,
                },
            );
        }
        assert_eq!(taken.leases, expected);
        model.note_take(caller, !expected.is_empty());
        let gaps = taken.gaps.iter().flat_map(|it| {
            (it.from_offset..it.to_offset).map(|offset| (it.partition as usize, offset))
        });
        assert_eq!(BTreeSet::from_iter(gaps), std::mem::take(&mut model.gaps));
        self.leases
            .extend(expected.into_iter().map(|it| (caller, it)));
    }

    fn settle(&mut self, age: usize, caller: Option<usize>, mut settlement: Settlement) {
        let Some((holder, lease)) = recent(&self.leases, age) else {
            return;
        };
        let caller = caller.unwrap_or(*holder);
        (settlement.partition, settlement.lease_id) = (lease.partition, lease.id);
        for range in &mut settlement.ranges {
            range.start_offset += lease.offsets[0];
            range.end_offset += lease.offsets[0];
        }
        let expected = self.model.settle(caller, &settlement);
        assert_eq!(
            self.rig.submit(
                self.model.callers[caller].as_ref(),
                settle(vec![settlement])
            ),
            Ok(expected)
        );
    }

    fn cancel(&mut self, at: Place) {
        let deliver_at_ms = self.logs[at.0][at.1 as usize].deliver_at_ms;
        let response = self
            .rig
            .group
            .cancel(partition(at.0 as i32), at.1, deliver_at_ms);
        let job = self.model.jobs.get(&at);
        if deliver_at_ms.is_none_or(|it| it <= self.rig.now.wall_ms) || job.is_some_and(Job::is_due)
        {
            return assert_eq!(response, Err(Refusal::NotScheduled));
        }
        if at.1 < self.model.next[at.0] {
            self.model.remove(at);
        } else if job.is_none() && self.rig.other_bytes == TABLE_FULL_BYTES {
            return assert_eq!(response, Err(Refusal::TABLE_FULL));
        } else {
            self.model
                .jobs
                .insert(at, Job::new(Found::default(), Stage::Cancelled));
        }
        assert_eq!(response, Ok(()));
    }

    fn write_dead_letters(&mut self) {
        let dead = Vec::from_iter(self.rig.group.dead(partition(0)));
        let mut expected = self
            .model
            .search(|_, job| matches!(job.stage, Stage::Dead(_)));
        expected.sort_by_key(|at| at.0 == 0);
        assert_eq!(
            Vec::from_iter(
                dead.iter()
                    .map(|it| (it.partition.number.index(), it.offset))
            ),
            expected
        );
        for (dead, at) in dead.iter().zip(expected) {
            let job = self.model.jobs[&at];
            assert_eq!((dead.attempts, dead.due_ms), (job.attempts, job.due_ms()));
            self.model.remove(at);
            self.model.counts.dead_letters += 1;
        }
        (0..2).for_each(|_| self.rig.group.dead_letters_written(Ok(&dead)));
    }

    fn replace(&mut self, caller: usize, releases: bool) {
        let old = self.model.callers[caller].take().unwrap();
        self.model.callers[caller] = Some(self.rig.connect(&old.member_id, old.session + 1));
        assert_eq!(
            self.rig.group.take(Some(&old), &asking(1, 1), 1),
            Err(Refusal::Fenced)
        );
        assert_eq!(
            self.rig.submit(Some(&old), settle(Vec::new())),
            Err(Refusal::Fenced)
        );
        self.model.end_session(caller, releases);
    }

    fn reset(&mut self, at: usize, force: bool) {
        let reset = ResetOffsetsRequest {
            force,
            ..forced_reset(Some(Boundary::Earliest))
        };
        let response = self
            .rig
            .group
            .reset(&reset, &[(partition(at as i32), self.starts[at])]);
        assert_eq!(response.err(), (!force).then_some(Refusal::Active));
        if force {
            self.model.reset(at, self.starts[at]);
            (1..3).for_each(|caller| self.replace(caller, true));
        }
    }

    fn take_over(&mut self, ahead_ms: i64) {
        self.rig.take_over(ahead_ms);
        self.model = Model {
            turn: 0,
            gaps: BTreeSet::new(),
            conducts: Default::default(),
            draining: None,
            ..self.committed.clone()
        };
        if self.rig.catalog.protocol() == protocol::FIRST {
            self.model.counts = first_counts(self.model.counts);
            for job in self.model.jobs.values_mut() {
                (job.cause, job.is_suspect, job.failed_by) = Default::default();
            }
        }
        for stream in self.model.callers.iter().flatten() {
            self.rig.group.begin_watch(stream, false).unwrap();
        }
        // The time that is left depends on when each row was written; `stored.rs` has its rules.
        for (at, job) in &mut self.model.jobs {
            let record = self.rig.group.queue.record((partition(at.0 as i32), at.1));
            if let Stage::Leased(_, end_ms) | Stage::Delayed(end_ms) = &mut job.stage
                && let State::Leased { until_ms, .. } | State::Delayed { until_ms } = record.state
            {
                assert!((0..=9000).contains(&until_ms), "longer than any lease");
                *end_ms = until_ms;
            }
        }
    }

    fn compare(&self) {
        let (group, model) = (&self.rig.group, &self.model);
        let found = records(group)
            .into_iter()
            .filter_map(|((id, offset), record)| {
                let is_suspect = record.past().is_suspect;
                let stage = match record.state {
                    // Only retention sees these.
                    State::Unread => return None,
                    State::Cancelled => Stage::Cancelled,
                    State::Scheduled => Stage::Scheduled,
                    State::Blocked => Stage::Waiting,
                    State::Ready => Stage::Ready,
                    State::Leased { lease, until_ms } => Stage::Leased(lease.id, until_ms),
                    State::Delayed { until_ms } => Stage::Delayed(until_ms),
                    State::Dead(death) => Stage::Dead(death.reason),
                };
                Some((
                    (id.number.index(), offset),
                    stage,
                    record.attempts,
                    is_suspect,
                ))
            });
        let expected = model
            .jobs
            .iter()
            .map(|(at, job)| (*at, job.stage, job.attempts, job.is_suspect));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
        assert_eq!(
            (group.counts(), group.paused()),
            (model.counts, model.paused)
        );
        assert_eq!(group.next_deadline_ms(), model.deadline_ms());
        assert_eq!(
            group.has_offer(),
            !model.gaps.is_empty() || (0..2).any(|it| !model.offers(it).is_empty())
        );
        for (caller, stream) in model.callers.iter().enumerate().skip(1) {
            let held = model.leases(
                caller,
                0,
                Credit {
                    records: 1,
                    bytes: 1,
                },
            );
            assert_eq!(
                group.holds_nothing(stream.as_ref().unwrap()),
                held.is_empty()
            );
        }
        check_indexes(group);
    }
}

proptest! {
    #[test]
    fn a_queue_delivers_and_settles_as_a_list_that_is_searched(
        mode in select(&[GroupMode::Queue, GroupMode::QueueByKey][..]),
        protocol in select(&[protocol::FIRST, protocol::SECOND, protocol::SECOND][..]),
        config in any_config(),
        steps in vec((any_step(), prop::bool::weighted(0.4)), 1..90),
        restored_end in prop_oneof![0..12_i64, Just(10_000)],
    ) {
        let mut run = Run::new(protocol, mode, config);
        for (step, commits) in steps {
            run.step(step);
            run.compare();
            if commits {
                run.rig.commit();
                run.committed = run.model.clone();
            }
        }
        run.rig.upgrade();
        run.rig.commit();
        run.compare();
        run.rig.check_restore(restored_end);
        run.rig.delete();
    }
}
