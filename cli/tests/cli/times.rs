//! Times in any unit, and the notes before records are dropped or skipped.

use kelda_server::telemetry::clock::now_ms;

use crate::support::{Broker, run};

/// A broker whose topic `t` has three records in one partition.
fn with_records() -> Broker {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "t"]);
    broker.produce(&["t"], "a\nb\nc\n");
    broker
}

/// Standard output and standard error of a command that must succeed.
fn said(broker: &Broker, line: &str) -> (String, String) {
    let ended = broker.kelda_with(&Vec::from_iter(line.split(' ')), b"later\n");
    assert_eq!(ended.code, 0, "{line}: {ended:?}");
    (ended.stdout, ended.stderr)
}

#[test]
fn seconds_and_nanoseconds_mean_the_time_that_they_are() {
    let broker = with_records();
    let (hour_ago, in_an_hour) = (now_ms() / 1000 - 3600, now_ms() / 1000 + 3600);

    let (_, notes) = said(
        &broker,
        &format!("topic trim t --before @{hour_ago}000000000"),
    );
    assert!(notes.contains("is read as nanoseconds"), "{notes}");
    assert_eq!(broker.ok(&["consume", "t"]), "a\nb\nc\n");

    said(&broker, "consume t -g g -n 1");
    said(&broker, &format!("group reset g --to @{in_an_hour}"));
    assert_eq!(said(&broker, "consume t -g g").0, "");

    let (_, notes) = said(&broker, &format!("produce t --deliver-at {in_an_hour}"));
    assert!(notes.starts_with("note: --deliver-at: "), "{notes}");
    let record = broker.kelda(&["consume", "t", "--from", "3", "-o", "json"]);
    assert_eq!(record.json()["deliver_at_ms"], in_an_hour * 1000);
    assert_eq!(
        said(&broker, "consume t --from @0 -n 1"),
        ("a\n".into(), String::new())
    );
}

#[test]
fn a_guessed_time_that_would_drop_or_deliver_everything_is_refused() {
    for (line, cause) in [
        // As seconds, the hour of `date +%Y%m%d%H` lies in 2036.
        ("topic trim t --before @2099122610", "in the future"),
        ("group reset g --to @9912252130", "in the future"),
        ("produce t --deliver-at 3600", "use --delay"),
    ] {
        let words = Vec::from_iter(line.split(' '));
        let error = run("127.0.0.1:1", &words, b"").expect_error(2);
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn every_flag_for_a_time_refuses_one_that_is_ambiguous() {
    for line in [
        "produce t --deliver-at",
        "consume t --from",
        "topic trim t --before",
        "group reset g --to",
        "dlq list g --since",
        "dlq redrive g --until",
    ] {
        for (time, cause) in [
            ("@20271201", "2027-12-01"),
            ("@2026-12-01 10:00", "zone is missing"),
        ] {
            let words = Vec::from_iter(line.split(' ').chain([time]));
            let error = run("127.0.0.1:1", &words, b"").expect_error(2);
            assert!(error.contains(cause), "{error}");
        }
    }
}

#[test]
fn a_reset_a_purge_and_a_trim_say_what_they_are_about_to_do() {
    let broker = with_records();
    said(&broker, "consume t -g g -n 1");
    said(
        &broker,
        "consume t -g q --mode queue --attempts-max 1 --exec false",
    );
    for (line, note) in [
        (
            "group reset g --to latest",
            "move consumer group g: it skips 2 records and reads 0 records again",
        ),
        (
            "group reset g --to 2",
            "move consumer group g: it skips 0 records and reads 1 record again",
        ),
        (
            "dlq purge q --before 2",
            "delete up to 2 dead letters: offsets 0 to 1 of topic q.dlq",
        ),
        (
            "topic trim t --before 1",
            "delete 1 of 3 records in 1 partition of topic t",
        ),
        (
            "topic trim t --before latest",
            "delete 2 of 2 records in 1 partition of topic t\nnote: consumer group g loses 1 unprocessed record",
        ),
    ] {
        let (output, notes) = said(&broker, line);
        assert_eq!(notes, format!("note: about to {note}\n"));
        assert!(!output.contains("note"), "{output}");
    }
    said(&broker, "consume t -g clean --mode queue");
    let purged = said(&broker, "dlq purge clean");
    assert_eq!(purged, ("purged 0 dead letters\n".into(), String::new()));
}
