use kelda_proto::v1::ErrorReason;

use super::*;
use crate::transaction::Output;

impl Stage {
    /// Runs handlers while any may start. Each returns one output of this size.
    fn transform(&mut self, bytes: usize) -> usize {
        let mut count = 0;
        while let Some((_, ticket)) = self.session.start(self.now) {
            let record = v1::LogRecord {
                value: Some(vec![0; bytes].into()),
                ..Default::default()
            };
            self.session
                .finish_with(ticket, vec![Output::new("out", record)], vec![0], self.now);
            count += 1;
        }
        count
    }

    /// Gives the next transaction this result, and returns its input in short.
    fn transact(&mut self, refusal: Option<ErrorReason>) -> String {
        let request = self.session.transaction().unwrap();
        assert_eq!(self.session.transaction(), None);
        let error = refusal.map(|reason| Error::Rpc {
            code: reason.meaning().code,
            reason: Some(reason),
            reason_name: None,
            message: String::new(),
            metadata: Default::default(),
            retry_after: None,
        });
        self.session.transacted(error.map_or(Ok(()), Err), false);
        let commits = request.commits.iter().map(|it| it.from_offset..it.offset);
        let acks = request.acks.iter().flat_map(|it| &it.ranges);
        let ranges = commits.chain(acks.map(|it| it.start_offset..it.end_offset));
        format!("{:?}", Vec::from_iter(ranges))
    }
}

/// The outputs of the offsets 0 to 3 wait.
fn transformed(mode: GroupMode) -> Stage {
    let mut stage = Stage::new(mode, 1);
    if mode == GroupMode::Log {
        stage.assign(&[7]);
    }
    stage.deliver(7, 0..4);
    assert_eq!(stage.transform(1), 4);
    stage
}

#[test]
fn leases_are_extended_and_a_stop_waits_until_the_transaction_has_ended() {
    let mut stage = transformed(GroupMode::Queue);
    stage.session.stop();
    stage.now += Duration::from_secs(1);
    assert_eq!(stage.sent(), "Extend [0..4]");
    stage.confirm(1, &[]);
    assert!(!stage.session.is_finished());
    assert_eq!(stage.transact(None), "[0..4]");
    stage.now += Duration::from_secs(1);
    assert_eq!(stage.sent(), "");
    assert!(stage.session.is_finished());
}

#[test]
fn a_revoke_and_a_gap_wait_for_the_transaction() {
    let mut stage = transformed(GroupMode::Log);
    stage.take(Event::Gap(v1::GroupGap {
        from_offset: 4,
        to_offset: 9,
        ..Default::default()
    }));
    stage.take(Event::Revoke(SubscribeRevoke {
        partitions: partitions(&[7]),
        timeout_ms: 1000,
    }));
    assert_eq!(stage.transact(Some(ErrorReason::OutcomeUnknown)), "[0..4]");
    assert_eq!(stage.sent(), "");
    assert_eq!(stage.transact(None), "[0..4]");
    assert_eq!(stage.sent(), "Commit 9 in 7");
    stage.confirm(1, &[]);
    assert_eq!(stage.sent(), "Done 0 in 7");
}

#[test]
fn each_job_of_a_refused_transaction_gets_its_own_verdict() {
    let mut stage = transformed(GroupMode::Queue);
    for input in ["[0..4]", "[0..2]", "[0..1]"] {
        assert_eq!(stage.transact(Some(ErrorReason::InvalidRecord)), input);
    }
    assert_eq!(stage.transact(Some(ErrorReason::LeaseLost)), "[1..2]");
    assert_eq!(stage.transact(Some(ErrorReason::AlreadySettled)), "[2..3]");
    assert_eq!(stage.transact(None), "[3..4]");
    assert_eq!(stage.sent(), "Nack [0..1], Release [1..2]");
}

#[test]
fn no_commit_passes_a_record_whose_outputs_were_refused() {
    let mut stage = transformed(GroupMode::Log);
    stage.deliver(7, 4..5);
    assert_eq!(stage.start(), [4]);
    for input in ["[0..4]", "[0..2]", "[0..1]"] {
        assert_eq!(stage.transact(Some(ErrorReason::UnknownTopic)), input);
    }
    let late = stage.running.remove(0);
    stage
        .session
        .finish_with(late, Vec::new(), Vec::new(), stage.now);
    assert_eq!(stage.session.transaction(), None);
    assert_eq!(stage.sent(), "");
    let result = stage.session.result();
    assert!(matches!(result, Err(Error::Unprocessed { offset: 0, .. })));
}

#[test]
fn an_old_broker_ends_the_member_and_costs_no_attempt() {
    let mut stage = transformed(GroupMode::Queue);
    stage.session.transaction().unwrap();
    let old = Err(Error::Unsupported {
        feature: "transaction",
    });
    stage.session.transacted(old.clone(), false);
    assert_eq!(stage.sent(), "Release [0..4]");
    assert_eq!(stage.session.result(), old);
}

#[test]
fn handlers_wait_while_too_many_outputs_do() {
    let mut stage = Stage::new(GroupMode::Queue, 1);
    stage.deliver(7, 0..20);
    assert_eq!(stage.transform(1_000_000), 9);
    assert_eq!(stage.transact(None), "[0..4]");
    assert_eq!(stage.transform(1_000_000), 4);
}
