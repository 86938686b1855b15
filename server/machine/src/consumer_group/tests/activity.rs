//! Failures, their causes and progress, as the coordinator takes them.

use kelda_proto::v1::FailureReason;

use super::*;

const MINUTE_MS: i64 = 60_000;

fn commonest(causes: &Causes, now_ms: i64) -> Vec<(String, i64)> {
    let shown = causes.commonest(now_ms).into_iter();
    shown.map(|it| (it.detail, it.count)).collect()
}

fn grouped(details: &[&str]) -> Vec<String> {
    let mut causes = Causes::default();
    for detail in details {
        causes.add(FailureReason::Nacked, detail, 1, 0);
    }
    let shown = commonest(&causes, 0).into_iter();
    shown.map(|(it, count)| format!("{count} {it}")).collect()
}

#[test]
fn details_that_differ_only_in_values_are_one_cause() {
    assert_eq!(
        grouped(&[
            "order=17: HTTP 503 from 10.0.0.1:80",
            "order=4711: HTTP 503 from 10.0.0.1:80",
            "order=a1b2-c3: HTTP 503 from 10.0.0.1:80\n  at line 3",
            "order=18: HTTP 404 from 10.0.0.1:80",
            "can't mail \"Zoë\" <zoe@example.org>.",
            "can't mail \"Ann Lee\" <ann@example.com>.",
        ]),
        [
            "3 order=…: HTTP 503 from 10.0.0.1:80",
            "2 can't mail … <…>.",
            "1 order=18: HTTP 404 from 10.0.0.1:80",
        ]
    );
    assert_eq!(
        grouped(&["no key 'é", "no key 'b'", "", "\n"]),
        ["2 ", "2 no key …"]
    );
}

#[test]
fn a_common_cause_outlasts_many_rare_ones_and_ends_after_some_minutes() {
    let mut causes = Causes::default();
    for index in 0..1000 {
        let rare = "x".repeat(1 + index % 200);
        causes.add(FailureReason::Nacked, &rare, 1, 0);
        if index >= 500 && index % 5 == 0 {
            causes.add(FailureReason::Nacked, "timeout", 1, 0);
        }
    }
    let shown = commonest(&causes, 0);
    assert_eq!(
        (shown.len(), &*shown[0].0, shown[0].1),
        (10, "timeout", 100)
    );
    causes.add(FailureReason::Nacked, "timeout", 1, 3 * MINUTE_MS);
    assert_eq!(commonest(&causes, 5 * MINUTE_MS)[0].1, 101);
    assert_eq!(
        commonest(&causes, 6 * MINUTE_MS),
        [("timeout".to_owned(), 1)]
    );
    assert_eq!(commonest(&causes, 9 * MINUTE_MS), []);
}

#[test]
fn each_failed_delivery_counts_once_and_only_settled_records_are_progress() {
    let mut rig = Rig::new(GroupMode::Queue, 1);
    rig.feed(Found::default(), 10);
    rig.commit();
    assert!(!rig.group.take_activity().goes_on);
    rig.work(4, SettleAction::Ack);
    rig.work(1, SettleAction::Release);
    rig.work(2, SettleAction::Reject);
    rig.write_dead_letters();
    rig.work(3, SettleAction::Nack);
    rig.receive(1);
    rig.pass(HOUR_MS);
    rig.pass(HOUR_MS);
    rig.commit();
    let activity = rig.group.take_activity();
    assert_eq!(
        (activity.goes_on, activity.failed, activity.progress),
        (true, 6, 6)
    );
    let causes = activity.causes.commonest(0);
    assert_eq!(
        Vec::from_iter(causes.iter().map(|it| (it.reason(), it.count))),
        [
            (FailureReason::Nacked, 3),
            (FailureReason::Rejected, 2),
            (FailureReason::LeaseExpired, 1)
        ]
    );
    rig.take_over(0);
    let activity = rig.group.take_activity();
    assert_eq!((activity.goes_on, activity.progress), (true, 0));
    rig.delete();
    assert!(!rig.group.take_activity().goes_on);
}
