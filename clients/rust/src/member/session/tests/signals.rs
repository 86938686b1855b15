//! Stop signals, the extension limit, and the prefetch of queues.

use super::*;

impl Stage {
    /// The stop signals of the running jobs, oldest first.
    fn signals(&mut self) -> Vec<Option<StopReason>> {
        self.session.tick(self.now);
        self.running
            .iter()
            .map(|it| it.context.stop_reason())
            .collect()
    }

    fn changes(&mut self) -> String {
        let changes = self.session.changes().into_iter().map(|change| {
            let (sign, partitions) = match change {
                Change::Assigned(partitions) => ('+', partitions),
                Change::Revoked(partitions) => ('-', partitions),
            };
            format!(
                "{sign}{:?}",
                Vec::from_iter(partitions.iter().map(|it| it.partition))
            )
        });
        changes.collect()
    }

    /// Runs twenty jobs that take so long, and returns the credit that is open then.
    fn warm_up(&mut self, time_ms: i64, verdict: &Verdict) -> i64 {
        for offset in 0..20 {
            self.deliver(1, offset..offset + 1);
            self.start();
            self.now += duration(time_ms);
            self.finish(offset, verdict.clone());
        }
        self.credit().unwrap().0 - 20
    }
}

#[test]
fn the_processing_timeout_is_the_default_of_the_revoke_timeout_and_the_extension_limit() {
    for (processing_timeout_ms, revoke_timeout_ms, sent_ms, limit_ms) in [
        (0, 0, 300_000, 3_600_000),
        (3_600_000, 0, 3_600_000, 3_600_000),
        (3_600_001, 0, 0, 3_600_001),
        (5000, 200, 200, 5000),
    ] {
        let hello = SubscribeHello {
            processing_timeout_ms,
            revoke_timeout_ms,
            ..Default::default()
        };
        let session = Session::new(hello, MemberOptions::default());
        assert_eq!(session.hello().revoke_timeout_ms, sent_ms);
        assert_eq!(session.extension_limit, Some(duration(limit_ms)));
    }
}

#[test]
fn a_revoke_signals_its_handler_survives_its_failure_and_calls_back_after_it() {
    let mut stage = log();
    assert_eq!(stage.running[0].context.epoch(), Some(7));
    stage.take(Event::Revoke(SubscribeRevoke {
        partitions: partitions(&[7]),
        timeout_ms: 1000,
    }));
    assert_eq!(stage.signals(), [Some(StopReason::Revoked), None]);
    assert_eq!(stage.changes(), "+[0, 1]");
    stage.finish(0, Verdict::nack("told to stop"));
    assert_eq!(stage.changes(), "-[0]");
    assert_eq!(stage.sent(), "Done 0 in 7");
    assert_eq!(stage.signals(), [None]);
    stage.assign(&[9]);
    assert_eq!(stage.signals(), [Some(StopReason::Lost)]);
    assert_eq!(stage.changes(), "-[1]+[0]");
    assert_eq!(stage.session.result(), Ok(()));
}

#[test]
fn records_that_a_handler_gave_up_in_an_outage_come_again_before_later_ones() {
    let mut stage = log();
    stage.session.disconnect();
    assert_eq!(stage.signals(), [None; 2]);
    stage.now = stage.session.wake_at().unwrap();
    assert_eq!(stage.signals(), [Some(StopReason::Disconnected); 2]);
    stage.welcome(true);
    stage.deliver(7, 0..3);
    stage.finish(0, Verdict::nack("told to stop"));
    assert!(stage.start().is_empty() && stage.session.needs_new_stream());
    stage.welcome(true);
    stage.deliver(7, 0..3);
    assert_eq!(stage.start(), [0]);
}

#[test]
fn a_record_does_not_run_twice_at_once_across_a_lost_session() {
    let mut stage = Stage::new(GroupMode::Queue, 3);
    stage.deliver(1, 0..1);
    stage.start();
    stage.welcome(false);
    assert_eq!(stage.signals(), [Some(StopReason::Lost)]);
    stage.deliver(2, 0..2);
    assert_eq!(stage.start(), [1]);
    stage.finish(0, Verdict::Ack);
    assert_eq!(stage.start(), [0]);
}

#[test]
fn a_handler_is_signalled_when_its_lease_is_refused_or_has_run_out() {
    for is_refused in [true, false] {
        let mut stage = queue();
        stage.now += duration(1000);
        stage.sent();
        assert_eq!(stage.signals(), [None]);
        if is_refused {
            stage.confirm(1, &[0]);
        } else {
            stage.now = stage.session.wake_at().unwrap();
        }
        assert_eq!(stage.signals(), [Some(StopReason::Lost)]);
    }
}

#[test]
fn a_hung_handler_loses_its_lease_and_the_records_behind_it() {
    let mut stage = queue();
    stage.session.extension_limit = Some(duration(500));
    stage.now += duration(500);
    assert_eq!(stage.session.wake_at(), Some(stage.now));
    assert_eq!(stage.signals(), [Some(StopReason::ExtensionLimit)]);
    let notice = stage.session.notices().last();
    assert!(matches!(notice, Some(Notice::ExtensionLimit { .. })));
    stage.now += duration(500);
    assert_eq!(stage.sent(), "Release [1..3]");
    stage.welcome(true);
    assert_eq!(stage.credit(), None);
    stage.finish(0, Verdict::nack("too late"));
    assert_eq!(stage.sent(), "Nack [0..1]");
    stage.welcome(true);
    assert_eq!(stage.credit().unwrap().0, 3);
}

#[test]
fn a_failure_after_a_stop_costs_no_attempt() {
    let mut stage = queue();
    stage.session.stop();
    assert_eq!(stage.signals(), [Some(StopReason::Shutdown)]);
    stage.finish(0, Verdict::nack("told to stop"));
    assert_eq!(stage.sent(), "Release [0..3]");
    assert!(!stage.session.owes_results());
}

#[test]
fn a_nack_says_whether_a_batch_has_failed() {
    let options = MemberOptions {
        concurrency: 2,
        job_records_max: 2,
        ..Default::default()
    };
    let mut stage = Stage::with(GroupMode::Queue, options);
    stage.deliver(1, 0..3);
    stage.start();
    stage.finish(0, Verdict::nack("no"));
    stage.finish(2, Verdict::nack_after("no", duration(70)));
    let sent = stage.session.leases.settlements.iter();
    let sent = Vec::from_iter(sent.map(|it| (it.batch_failed, it.duration_ms)));
    assert_eq!(sent, [(Some(true), None), (Some(false), Some(70))]);
    let notice = stage.session.notices().last();
    assert!(matches!(notice, Some(Notice::Failed { offset: 2, .. })));
}

#[test]
fn a_queue_prefetches_by_the_speed_of_handlers_that_succeed() {
    for (time_ms, verdict, prefetch) in [
        (0, Verdict::Ack, 256),
        (10, Verdict::Ack, 20),
        (101, Verdict::Ack, 0),
        (0, Verdict::nack("no"), 0),
    ] {
        let mut stage = Stage::new(GroupMode::Queue, 2);
        assert_eq!(stage.warm_up(time_ms, &verdict), 2 + prefetch);
    }
}

#[test]
fn a_queue_prefetches_two_round_trips_more_from_a_far_broker() {
    for (round_trip_ms, prefetch) in [(50, 10), (600, 130)] {
        let mut stage = Stage::new(GroupMode::Queue, 1);
        stage.deliver(2, 50..51);
        stage.start();
        stage.now += duration(10);
        stage.finish(50, Verdict::Ack);
        stage.start();
        assert_eq!(words(stage.session.message().unwrap()), ["Ack [50..51]"]);
        stage.now += duration(round_trip_ms);
        stage.confirm(1, &[]);
        // One is for the handler, and one pays for the first record.
        assert_eq!(stage.warm_up(10, &Verdict::Ack), 2 + prefetch);
    }
}

#[test]
fn prefetched_records_are_released_when_handlers_turn_slow() {
    let mut stage = Stage::new(GroupMode::Queue, 1);
    assert_eq!(stage.warm_up(10, &Verdict::Ack), 11);
    stage.deliver(2, 20..31);
    stage.start();
    assert_eq!(stage.sent(), "");
    stage.now += duration(1000);
    stage.session.tick(stage.now);
    let sent = words(stage.session.message().unwrap());
    assert_eq!(sent, ["Release [21..31]", "Extend [20..21]"]);
    assert_eq!(stage.credit(), None);
}

#[test]
fn acks_of_prefetched_records_gather_until_a_confirm_a_nack_or_the_next_credit() {
    let mut stage = Stage::prefetching(1, 20);
    stage.credit();
    stage.deliver(1, 0..21);
    let mut sent = Vec::new();
    for offset in 0..11 {
        stage.start();
        match offset {
            5 => stage.finish(offset, Verdict::nack("no")),
            _ => stage.finish(offset, Verdict::Ack),
        }
        if offset == 3 {
            stage.confirm(1, &[]);
        }
        sent.extend(stage.session.message().map(|it| words(it).join(", ")));
    }
    assert_eq!(
        sent,
        [
            "Ack [0..1]",
            "Ack [1..4]",
            "Ack [4..5], Nack [5..6]",
            "Ack [6..11]"
        ]
    );
    assert_eq!(stage.credit().unwrap().0, 11);
}
