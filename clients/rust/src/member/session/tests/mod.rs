mod results;
mod signals;

use std::ops::Range;

use kelda_proto::v1::{self, AssignedPartition, SubscribeAssign, SubscribeRevoke};

use super::*;
use crate::member::Verdict;

const LEASE_MS: i32 = 3000;

/// A session, with the test as its broker, its handlers and its clock.
struct Stage {
    session: Session,
    mode: GroupMode,
    now: Instant,
    running: Vec<Ticket>,
}

impl Stage {
    fn new(mode: GroupMode, concurrency: usize) -> Self {
        Self::with(
            mode,
            MemberOptions {
                concurrency,
                ..Default::default()
            },
        )
    }

    fn prefetching(concurrency: usize, records: usize) -> Self {
        let options = MemberOptions {
            concurrency,
            prefetch_records: Some(records),
            ..Default::default()
        };
        Self::with(GroupMode::Queue, options)
    }

    fn with(mode: GroupMode, options: MemberOptions) -> Self {
        let session = Session::new(SubscribeHello::default(), options);
        let mut stage = Stage {
            session,
            mode,
            now: Instant::now(),
            running: Vec::new(),
        };
        stage.welcome(false);
        stage
    }

    fn take(&mut self, event: Event) {
        self.session.take(event, self.now).unwrap();
    }

    fn welcome(&mut self, resumed: bool) {
        self.take(Event::Welcome(SubscribeWelcome {
            resume_token: "token".to_owned(),
            resumed,
            mode: self.mode.into(),
            config: Some(v1::QueueConfig {
                lease_ms: Some(LEASE_MS),
                ..Default::default()
            }),
            ..Default::default()
        }));
    }

    /// Assigns the partitions from 0 on, in these epochs.
    fn assign(&mut self, epochs: &[u64]) {
        let partitions = partitions(epochs);
        self.take(Event::Assign(SubscribeAssign { partitions }));
    }

    /// Delivers under an epoch or a lease. The hundreds of an offset are its partition, the last digit is its key.
    fn deliver(&mut self, under: u64, offsets: Range<i64>) {
        let record = |offset| v1::ConsumedRecord {
            offset,
            record: Some(v1::LogRecord {
                key: Some(format!("{}", offset % 10).into()),
                ..Default::default()
            }),
            ..Default::default()
        };
        let records = offsets.end - offsets.start;
        self.take(Event::Records(GroupRecords {
            partition: (offsets.start / 100) as i32,
            records: offsets.map(record).collect(),
            epoch: under,
            lease_id: under,
            lease_left_ms: LEASE_MS.into(),
            credit: Some(Credit {
                records,
                bytes: 10 * records,
            }),
            ..Default::default()
        }));
    }

    fn confirm(&mut self, correlation_id: u64, refused: &[i32]) {
        let outcome = Some(v1::GroupOutcome {
            accepted_count: 0,
            refused_indexes: refused.to_vec(),
            error: refused.first().map(|_| Default::default()),
        });
        self.take(Event::Confirm(SubscribeConfirm {
            correlation_id,
            outcome,
        }));
    }

    fn refuse_first(&mut self, correlation_id: u64, code: tonic::Code) {
        self.take(Event::Confirm(SubscribeConfirm {
            correlation_id,
            outcome: Some(v1::GroupOutcome {
                accepted_count: 0,
                refused_indexes: vec![0],
                error: Some(kelda_proto::rpc::Status {
                    code: code.into(),
                    ..Default::default()
                }),
            }),
        }));
    }

    /// Starts all jobs that may run, and returns their offsets.
    fn start(&mut self) -> Vec<u64> {
        self.session.tick(self.now);
        let mut offsets = Vec::new();
        while let Some((job, ticket)) = self.session.start(self.now) {
            offsets.extend(job.records.iter().map(|record| record.offset));
            self.running.push(ticket);
        }
        offsets
    }

    fn finish(&mut self, offset: i64, verdict: Verdict) {
        let index = self.running.iter().position(|it| it.offsets[0] == offset);
        let ticket = self.running.remove(index.unwrap());
        self.session.finish(&ticket, verdict, self.now);
    }

    /// All messages but credits, in short.
    fn sent(&mut self) -> String {
        self.session.tick(self.now);
        let messages = std::iter::from_fn(|| self.session.message());
        let words: Vec<_> = messages.flat_map(words).collect();
        words.join(", ")
    }

    fn credit(&mut self) -> Option<(i64, i64)> {
        std::iter::from_fn(|| self.session.message()).find_map(|message| match message {
            Message::Credit(credit) => Some((credit.records, credit.bytes)),
            _ => None,
        })
    }
}

fn partitions(epochs: &[u64]) -> Vec<AssignedPartition> {
    let assigned = |(partition, &epoch)| AssignedPartition {
        partition,
        epoch,
        ..Default::default()
    };
    (0..).zip(epochs).map(assigned).collect()
}

fn words(message: Message) -> Vec<String> {
    let commit = |it: &v1::GroupOffset| format!("Commit {} in {}", it.offset, it.epoch);
    let done = |it: &AssignedPartition| format!("Done {} in {}", it.partition, it.epoch);
    let settle = |it: &v1::Settlement| {
        let ranges = it.ranges.iter().map(|it| it.start_offset..it.end_offset);
        format!("{:?} {:?}", it.action(), ranges.collect::<Vec<_>>())
    };
    match message {
        Message::Commit(it) => it.offsets.iter().map(commit).collect(),
        Message::RevokeDone(it) => it.partitions.iter().map(done).collect(),
        Message::Settle(it) => it.settlements.iter().map(settle).collect(),
        _ => Vec::new(),
    }
}

/// Partitions 0 and 1 in epoch 7 with three records each, of which the first run.
fn log() -> Stage {
    let mut stage = Stage::new(GroupMode::Log, 8);
    stage.assign(&[7, 7]);
    stage.deliver(7, 0..3);
    stage.deliver(7, 100..103);
    assert_eq!(stage.start(), [0, 100], "one job for each partition");
    stage
}

/// Lease 5 with three records, of which the first runs.
fn queue() -> Stage {
    let mut stage = Stage::prefetching(1, 2);
    stage.deliver(5, 0..3);
    assert_eq!(stage.start(), [0]);
    stage
}

#[test]
fn a_revoked_partition_is_given_up_after_its_job_and_its_commit_while_others_go_on() {
    let mut stage = log();
    stage.take(Event::Revoke(SubscribeRevoke {
        partitions: partitions(&[7]),
        timeout_ms: 1000,
    }));
    assert_eq!(stage.sent(), "");
    stage.finish(0, Verdict::Ack);
    assert_eq!(stage.sent(), "Commit 1 in 7");
    stage.refuse_first(1, tonic::Code::Unavailable);
    assert_eq!(stage.sent(), "");
    stage.take(Event::Heartbeat(Default::default()));
    assert_eq!(stage.sent(), "Commit 1 in 7");
    stage.confirm(2, &[]);
    assert_eq!(stage.sent(), "Done 0 in 7");
    stage.finish(100, Verdict::Ack);
    assert_eq!(stage.start(), [101]);
}

#[test]
fn a_resumed_log_repeats_unconfirmed_commits_and_no_record() {
    let mut stage = log();
    stage.finish(0, Verdict::Ack);
    assert_eq!(stage.sent(), "Commit 1 in 7");
    assert_eq!(stage.start(), [1]);
    stage.welcome(true);
    assert_eq!(stage.sent(), "Commit 1 in 7");
    stage.assign(&[7, 7]);
    stage.deliver(7, 0..4);
    for offset in [1, 2] {
        stage.finish(offset, Verdict::Ack);
        assert_eq!(stage.start(), [offset as u64 + 1]);
    }
    assert_eq!(stage.sent(), "Commit 3 in 7");
}

#[test]
fn a_job_of_a_lost_epoch_commits_nothing_and_ends_before_the_next_begins() {
    let mut stage = log();
    stage.assign(&[9]);
    stage.deliver(7, 3..4);
    stage.deliver(9, 0..3);
    assert!(stage.start().is_empty());
    stage.finish(0, Verdict::Ack);
    stage.finish(100, Verdict::Ack);
    assert_eq!(stage.sent(), "");
    assert_eq!(stage.start(), [0]);
}

#[test]
fn a_failure_in_a_log_commits_the_other_jobs_and_ends_the_member() {
    let mut stage = log();
    stage.finish(100, Verdict::nack("no"));
    stage.finish(0, Verdict::Ack);
    assert!(stage.start().is_empty());
    assert_eq!(stage.sent(), "Commit 1 in 7");
    stage.confirm(1, &[]);
    assert!(stage.session.is_finished());
    let error = stage.session.result().unwrap_err();
    assert!(matches!(error, Error::Unprocessed { offset: 100, .. }));
}

fn gap() -> v1::GroupGap {
    v1::GroupGap {
        from_offset: 3,
        to_offset: 50,
        ..Default::default()
    }
}

#[test]
fn a_gap_is_told_at_once_and_committed_after_the_records_before_it() {
    let mut stage = log();
    stage.take(Event::Gap(gap()));
    assert_eq!(stage.session.notices().last(), Some(Notice::Gap(gap())));
    assert_eq!(stage.sent(), "");
    for (offset, sent) in [(0, 1), (1, 2), (2, 50)] {
        stage.finish(offset, Verdict::Ack);
        assert_eq!(stage.sent(), format!("Commit {sent} in 7"));
        stage.start();
    }
}

#[test]
fn a_gap_of_a_new_stream_does_not_wait_for_the_records_of_the_old_one() {
    let mut stage = log();
    stage.finish(0, Verdict::Ack);
    stage.welcome(true);
    stage.take(Event::Gap(gap()));
    assert_eq!(stage.sent(), "Commit 50 in 7");
}

#[test]
fn a_commit_that_the_broker_could_not_check_is_repeated_after_its_next_heartbeat() {
    for (code, repeated) in [
        (tonic::Code::Unavailable, "Commit 1 in 7"),
        (tonic::Code::OutOfRange, ""),
    ] {
        let mut stage = log();
        stage.finish(0, Verdict::Ack);
        stage.finish(100, Verdict::Ack);
        assert_eq!(stage.sent(), "Commit 1 in 7, Commit 101 in 7");
        stage.refuse_first(1, code);
        assert_eq!(stage.sent(), "");
        for sent in [repeated, ""] {
            stage.take(Event::Heartbeat(Default::default()));
            assert_eq!(stage.sent(), sent);
        }
    }
}

#[test]
fn a_stopped_member_repeats_a_commit_that_the_broker_could_not_check_three_times() {
    let mut stage = log();
    stage.session.stop();
    stage.finish(0, Verdict::Ack);
    stage.finish(100, Verdict::Stop);
    for correlation_id in 1..=4 {
        assert_eq!(stage.sent(), "Commit 1 in 7");
        stage.refuse_first(correlation_id, tonic::Code::Unavailable);
        assert_eq!(stage.session.is_finished(), correlation_id == 4);
        stage.take(Event::Heartbeat(Default::default()));
    }
}

#[test]
fn a_stopped_member_that_waits_for_a_confirm_releases_records_instead_of_extending_them() {
    let mut stage = queue();
    stage.finish(0, Verdict::Ack);
    stage.session.stop();
    assert_eq!(stage.sent(), "Ack [0..1]");
    stage.now += duration(1000);
    assert_eq!(stage.sent(), "Release [1..3]");
}

#[test]
fn acks_gather_as_ranges_while_earlier_ones_are_unconfirmed() {
    let mut stage = Stage::new(GroupMode::Queue, 10);
    stage.deliver(1, 0..10);
    stage.start();
    for offset in [0, 1, 2, 3, 9, 5, 8, 4] {
        stage.finish(offset, Verdict::Ack);
        assert_eq!(stage.sent().is_empty(), offset > 3);
    }
    stage.finish(6, Verdict::nack("€".repeat(100)));
    stage.finish(7, Verdict::Ack);
    stage.confirm(1, &[]);
    assert_eq!(stage.sent(), "Ack [4..6, 7..10], Nack [6..7]");
    assert_eq!(stage.session.wake_at(), None, "the lease is forgotten");
}

#[test]
fn running_and_waiting_records_are_extended_again_and_again() {
    let mut stage = queue();
    for correlation_id in 1..10 {
        assert_eq!(stage.sent(), "");
        stage.now += duration(1000);
        assert_eq!(stage.session.wake_at(), Some(stage.now));
        assert_eq!(stage.sent(), "Extend [0..3]");
        stage.confirm(correlation_id, &[]);
    }
    stage.finish(0, Verdict::Ack);
    assert_eq!(stage.start(), [1]);
}

#[test]
fn waiting_records_do_not_start_after_a_refused_or_late_extension() {
    for (delay_ms, refused) in [(0, &[0][..]), (2000, &[])] {
        let mut stage = queue();
        stage.now += duration(1000);
        stage.sent();
        stage.now += duration(delay_ms);
        stage.confirm(1, refused);
        stage.finish(0, Verdict::Ack);
        assert!(stage.start().is_empty());
        assert_eq!(stage.sent(), "Ack [0..1], Release [1..3]");
        let is_told = matches!(stage.session.notices().last(), Some(Notice::Refused(_)));
        assert_eq!(is_told, !refused.is_empty());
    }
}

#[test]
fn a_lost_session_takes_its_leases_and_settlements_along() {
    let mut stage = queue();
    stage.finish(0, Verdict::Ack);
    stage.sent();
    stage.welcome(true);
    assert_eq!(stage.session.hello().last_lease_id, 5);
    assert_eq!(stage.sent(), "Ack [0..1]");
    assert_eq!(stage.start(), [1]);
    stage.welcome(false);
    stage.finish(1, Verdict::Ack);
    assert!(stage.start().is_empty());
    assert_eq!(stage.sent(), "");
    assert_eq!(stage.session.hello().last_lease_id, 0);
    assert!(stage.session.notices().any(|it| it == Notice::SessionLost));
}

#[test]
fn a_key_waits_for_its_running_job_and_other_keys_pass() {
    let mut stage = Stage::new(GroupMode::QueueByKey, 8);
    stage.deliver(1, 0..1);
    stage.deliver(2, 10..12);
    assert_eq!(stage.start(), [0, 11]);
    stage.finish(0, Verdict::Ack);
    assert_eq!(stage.start(), [10]);
}

#[test]
fn a_shutdown_releases_waiting_records_and_waits_for_jobs_and_confirms() {
    let mut stage = queue();
    stage.session.stop();
    assert_eq!(stage.sent(), "Release [1..3]");
    stage.confirm(1, &[]);
    assert!(!stage.session.is_finished());
    stage.finish(0, Verdict::Ack);
    assert!(!stage.session.is_finished());
    assert_eq!(stage.credit(), None);
    assert!(!stage.session.is_finished());
    stage.confirm(2, &[]);
    assert!(stage.session.is_finished());
}

#[test]
fn credit_covers_only_the_free_room_also_on_a_new_stream() {
    let mut stage = Stage::prefetching(3, 0);
    assert_eq!(stage.credit(), Some((3, 256 << 10)));
    stage.deliver(1, 0..3);
    stage.start();
    assert_eq!(stage.credit(), None);
    stage.finish(1, Verdict::Ack);
    assert_eq!(stage.credit().unwrap().0, 1);
    assert_eq!(stage.credit(), None);
    stage.welcome(true);
    assert_eq!(stage.credit().unwrap().0, 1);
}

#[test]
fn a_record_beyond_the_buffer_stops_the_credit_until_it_is_done() {
    let options = MemberOptions {
        concurrency: 9,
        buffer_bytes: 4,
        records_max: Some(2),
        ..Default::default()
    };
    let mut stage = Stage::with(GroupMode::Queue, options);
    assert_eq!(stage.credit(), Some((2, 4)));
    stage.deliver(1, 0..1);
    stage.start();
    assert_eq!(stage.credit(), None);
    stage.finish(0, Verdict::Ack);
    assert_eq!(stage.credit(), Some((0, 10)));
}

#[test]
fn a_log_is_read_on_while_its_commits_wait_for_confirms() {
    let options = MemberOptions {
        concurrency: 1,
        prefetch_records: Some(0),
        ..Default::default()
    };
    let mut stage = Stage::with(GroupMode::Log, options);
    stage.assign(&[7]);
    for offset in 0..2 * UNCONFIRMED_MAX as i64 {
        assert_eq!(stage.credit().unwrap().0, 1);
        stage.deliver(7, offset..offset + 1);
        stage.start();
        stage.finish(offset, Verdict::Ack);
    }
}

#[test]
fn a_log_is_read_ahead_for_each_handler() {
    for (concurrency, records) in [(1, 1001), (8, 8008), (256, 32_256)] {
        let mut stage = Stage::new(GroupMode::Log, concurrency);
        assert_eq!(stage.credit().unwrap().0, records);
    }
}
