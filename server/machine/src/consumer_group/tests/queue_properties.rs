//! In any history of a queue, each response and each record matches the model.

use kelda_proto::{
    internal::v1::GroupLease,
    v1::{DeadLetterReason, OffsetRange},
};
use proptest::{collection::vec, option::weighted, prelude::*, sample::select};

use super::{
    queue_model::{Job, Model, Place, Stage},
    rig::{check_indexes, records},
    *,
};
use crate::consumer_group::queue::{CHUNK_RECORDS, State};

/// Where the logs start: soon their records need a second row.
const START: i64 = CHUNK_RECORDS - 4;

#[derive(Clone, Debug)]
enum Step {
    /// Appends records whose times count from now to a partition, deletes so many, and reads it.
    Read(usize, Vec<Found>, i64),
    /// Caller, credit, how many wait, and how many of the last leases did not arrive.
    Take(usize, Credit, usize, u64),
    /// Age of a lease, another caller than its own, and a settlement whose offsets count from its first.
    Settle(usize, Option<usize>, Settlement),
    /// Time passes, and the wall clock jumps.
    Pass(i64, i64),
    /// Partition, and age of a record.
    Cancel(usize, usize),
    WriteDeadLetters,
    /// Another process takes the place of a member, perhaps after that has left.
    Replace(usize, Option<GroupLeave>),
    Update(QueueConfig, Option<bool>, TableCapacity),
    /// Partition, and whether it is forced.
    Reset(usize, bool),
    TakeOver(i64),
}

fn any_ms() -> impl Strategy<Value = i64> {
    select(&[1, 99, 100, 100, 200, 400][..])
}

fn any_config() -> impl Strategy<Value = QueueConfig> {
    let one_of = |values: &'static [i32]| select(values).prop_map(Some);
    [
        one_of(&[100, 400, 9000]),
        one_of(&[1, 2, 3, 5]),
        one_of(&[0, 50, 100]),
        one_of(&[150, 999]),
        one_of(&[1, 3, 6, 99]),
        one_of(&[0, 2, 100, 100]),
    ]
    .prop_map(
        |[
            lease_ms,
            attempts_max,
            retry_delay_ms,
            retry_delay_ms_max,
            window_records,
            breaker_percent,
        ]| QueueConfig {
            lease_ms,
            attempts_max,
            retry_delay_ms,
            retry_delay_ms_max,
            window_records,
            breaker_percent,
        },
    )
}

fn any_found() -> impl Strategy<Value = Found> {
    let times = (weighted(0.25, any_ms()), weighted(0.2, any_ms()));
    (weighted(0.8, 0..3_u64), 0..5_u32, times).prop_map(
        |(key, size_bytes, (deliver_at_ms, ttl_ms))| Found {
            key,
            size_bytes,
            append_time_ms: 0,
            deliver_at_ms,
            ttl_ms,
        },
    )
}

fn any_settlement() -> impl Strategy<Value = Settlement> {
    use SettleAction::{Ack, Extend, Nack, Reject, Release};
    let range = (-1..3_i64, 1..4_i64).prop_map(|(start_offset, count)| OffsetRange {
        start_offset,
        end_offset: start_offset + count,
    });
    let action = select(&[Ack, Ack, Nack, Nack, Extend, Release, Reject][..]);
    (action, vec(range, 0..3), weighted(0.3, any_ms())).prop_map(|(action, ranges, duration_ms)| {
        Settlement {
            ranges,
            duration_ms,
            detail: "why".to_owned(),
            ..settlement(0, action)
        }
    })
}

fn any_step() -> impl Strategy<Value = Step> {
    let read = (0..2_usize, vec(any_found(), 0..5), weighted(0.15, 1..5_i64));
    let credit = (1..6_i64, 1..14_i64).prop_map(|(records, bytes)| Credit { records, bytes });
    let take = (
        0..3_usize,
        credit,
        1..3_usize,
        select(&[0_u64, 0, 0, 1, 9][..]),
    );
    let settle = (0..3_usize, weighted(0.15, 0..3_usize), any_settlement());
    let leave = select(vec![None, Some(GroupLeave::default()), Some(STALLED)]);
    let table_capacity = select(
        &[
            TableCapacity::Plenty,
            TableCapacity::Little,
            TableCapacity::Full,
        ][..],
    );
    let update = (
        any_config(),
        weighted(0.7, prop::bool::weighted(0.2)),
        table_capacity,
    );
    prop_oneof![
        10 => read.prop_map(|(at, new, gone)| Step::Read(at, new, gone.unwrap_or(0))),
        14 => take.prop_map(|(caller, credit, callers, lost)| Step::Take(caller, credit, callers, lost)),
        14 => settle.prop_map(|(age, caller, it)| Step::Settle(age, caller, it)),
        8 => (any_ms(), weighted(0.1, -1..=1_i64)).prop_map(|(ms, hours)| Step::Pass(ms, hours.unwrap_or(0) * HOUR_MS)),
        4 => (0..2_usize, 0..3_usize).prop_map(|(at, age)| Step::Cancel(at, age)),
        2 => Just(Step::WriteDeadLetters),
        2 => (1..3_usize, leave).prop_map(|(caller, leave)| Step::Replace(caller, leave)),
        3 => update.prop_map(|(config, paused, table_capacity)| Step::Update(config, paused, table_capacity)),
        1 => (0..2_usize, any::<bool>()).prop_map(|(at, force)| Step::Reset(at, force)),
        2 => (-1..=1_i64).prop_map(|hours| Step::TakeOver(hours * HOUR_MS)),
    ]
}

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
    fn new(mode: GroupMode, config: QueueConfig) -> Self {
        let mut rig = Rig::new(mode, 2);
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
            Step::Update(config, paused, table_capacity) => {
                self.rig.update(Some(config), paused);
                (self.model.config, self.rig.table_capacity) = (config, table_capacity);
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
        let (id, log, table_capacity) = (
            partition(at as i32),
            &self.logs[at],
            self.rig.table_capacity,
        );
        let (group, model, end) = (&mut self.rig.group, &mut self.model, log.len() as i64);
        group.observe(id, self.starts[at]..end);
        model.trim(at, self.starts[at]);
        let wants = |model: &Model| model.next[at] < end && !model.is_full(at, table_capacity);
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
        let (had_offer, expired, newest) =
            (group.has_offer(), group.counts().expired, model.lease_id);
        let take = GroupTake {
            last_lease_id: newest - lost,
            ..asking(credit.records, credit.bytes)
        };
        let taken = group
            .take(model.callers[caller].as_ref(), &take, callers)
            .unwrap();
        assert!(
            !had_offer || taken != Default::default() || group.counts().expired > expired,
            "an offer is empty"
        );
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
        assert_eq!(taken.gaps, std::mem::take(&mut model.gaps));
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
        } else if job.is_none() && self.rig.table_capacity == TableCapacity::Full {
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
        for at in self
            .model
            .search(|_, job| job.caller == caller && job.lease().is_some())
        {
            if releases {
                self.model.act(at, &settlement(0, SettleAction::Release));
            } else {
                self.model.fail(at, None, DeadLetterReason::MemberLost);
            }
        }
    }

    fn reset(&mut self, at: usize, force: bool) {
        let reset = ResetOffsetsRequest {
            force,
            ..Default::default()
        };
        let response = self
            .rig
            .group
            .reset(&reset, &[(partition(at as i32), self.starts[at])]);
        assert_eq!(response.err(), (!force).then_some(Refusal::Active));
        if force {
            self.model.jobs.retain(|it, _| it.0 != at);
            self.model.next[at] = self.starts[at];
            (1..3).for_each(|caller| self.replace(caller, true));
        }
    }

    fn take_over(&mut self, ahead_ms: i64) {
        self.rig.take_over(ahead_ms);
        self.model = Model {
            turn: 0,
            gaps: Vec::new(),
            ..self.committed.clone()
        };
        for stream in self.model.callers.iter().flatten() {
            self.rig.group.begin_watch(stream, false).unwrap();
        }
        // The time that is left depends on when each row was written; `stored.rs` has its rules.
        for (job, (_, record)) in self.model.jobs.values_mut().zip(records(&self.rig.group)) {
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
        let found = records(group).into_iter().map(|((id, offset), record)| {
            let stage = match record.state {
                State::Cancelled => Stage::Cancelled,
                State::Scheduled => Stage::Scheduled,
                State::Blocked => Stage::Waiting,
                State::Ready => Stage::Ready,
                State::Leased { lease, until_ms } => Stage::Leased(lease.id, until_ms),
                State::Delayed { until_ms } => Stage::Delayed(until_ms),
                State::Dead(death) => Stage::Dead(death.reason),
            };
            ((id.number.index(), offset), stage, record.attempts)
        });
        let expected = model
            .jobs
            .iter()
            .map(|(at, job)| (*at, job.stage, job.attempts));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
        assert_eq!(
            (group.counts(), group.paused()),
            (model.counts, model.paused)
        );
        assert_eq!(group.next_deadline_ms(), model.deadline_ms());
        assert_eq!(
            group.has_offer(),
            !model.gaps.is_empty() || model.offer(0).or(model.offer(1)).is_some()
        );
        check_indexes(group);
    }
}

proptest! {
    #[test]
    fn a_queue_delivers_and_settles_as_a_list_that_is_searched(
        mode in select(&[GroupMode::Queue, GroupMode::QueueByKey][..]),
        config in any_config(),
        steps in vec((any_step(), prop::bool::weighted(0.4)), 1..90),
    ) {
        let mut run = Run::new(mode, config);
        for (step, commits) in steps {
            run.step(step);
            run.compare();
            if commits {
                run.rig.commit();
                run.committed = run.model.clone();
            }
        }
        run.rig.delete();
    }
}
