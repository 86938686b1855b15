//! The commands that keep records, or say what became of them.

use serde_json::json;

use super::{asked, assert_shows, fails, letters, notes, ok, with_jobs, words};
use crate::{
    proxy::replacing,
    support::{Broker, eventually, run},
};

/// The queue `g` has a scheduled record at offset 0, and has done the one after it.
fn with_scheduled_record(broker: Broker) -> Broker {
    ok(&broker, "topic create jobs");
    broker.produce(&words("jobs --delay 1h"), "later\n");
    broker.produce(&["jobs"], "now\n");
    ok(&broker, "consume jobs -g g --mode queue");
    broker
}

#[test]
fn keep_until_settled_is_set_shown_and_reset() {
    let broker = Broker::ephemeral();
    for (line, is_kept) in [
        ("topic create --keep-until-settled t", true),
        ("topic alter t --retention-bytes 1MiB", true),
        ("topic alter t --keep-until-settled=false", false),
        ("topic alter t --keep-until-settled", true),
        ("topic alter t --reset keep-until-settled", false),
    ] {
        ok(&broker, line);
        assert_shows(
            &ok(&broker, "topic describe t"),
            &format!("keep until settled: {is_kept}"),
        );
        assert_eq!(ok(&broker, "topic list").contains("until-settled"), is_kept);
    }
}

#[test]
fn a_trim_says_what_consumer_groups_lose_and_describe_counts_it() {
    let broker = with_scheduled_record(Broker::ephemeral());
    ok(&broker, "consume jobs -g log -n 1");
    let trial = "topic trim jobs --before latest --dry-run";
    let expected = json!({
        "partitions": [{ "partition": 0, "log_start_offset": 2, "end_offset": 2 }],
        "losses": [
            { "group": "g", "records": 1, "waiting_records": 1 },
            { "group": "log", "records": 1, "waiting_records": 0 },
        ],
    });
    assert_eq!(asked(&broker, trial), expected);
    assert_shows(
        &ok(&broker, trial),
        "g would lose 1 unprocessed record, 1 of them scheduled",
    );
    fails(&broker, "topic trim jobs --before 3 --dry-run", 1);
    assert_eq!(ok(&broker, "consume jobs"), "later\nnow\n");
    assert_shows(
        &notes(&broker, "topic trim jobs --before latest"),
        "log loses 1 unprocessed record",
    );
    for describe in ["group describe g", "group describe log"] {
        eventually("the count", || {
            asked(&broker, describe)["counts"]["skipped"] == 1
        });
        let described = ok(&broker, describe);
        assert_shows(&described, "total skipped: 1 total dropped: 0");
        assert_shows(&described, "deleted 1 unprocessed record");
        assert!(described.ends_with(" 1\n"), "{described}");
    }
}

#[test]
fn a_trim_goes_on_if_its_preview_fails_but_a_dry_run_does_not() {
    let broker = with_jobs("a\nb\n");
    ok(&broker, "consume jobs -g behind -n 1");
    // Only the preview has this name, and a wrong length makes it unreadable.
    let address = replacing(&broker.address, "\x06behind", "\x7fbehind");
    let trim = words("topic trim jobs --before latest --dry-run");
    run(&address, &trim, b"").expect_error(1);
    let ended = run(&address, &trim[..5], b"");
    assert_eq!(ended.code, 0, "{ended:?}");
    assert_shows(&ended.stderr, "cannot tell which consumer groups lose");
    assert_eq!(ok(&broker, "consume jobs"), "");
}

#[test]
fn a_reset_says_what_it_keeps_and_drops() {
    let broker = with_scheduled_record(Broker::ephemeral());
    assert_shows(&ok(&broker, "group reset g --to 1 --dry-run"), " 1 0 0 1");
    assert_shows(
        &ok(&broker, "group reset g --to latest --dry-run"),
        " 2 1 1 0",
    );
    assert_shows(
        &notes(&broker, "group reset g --to latest"),
        "it skips 1 record and reads 0 records again; it drops 1 scheduled or delayed record",
    );
    assert_shows(&ok(&broker, "group describe g"), "total dropped: 1");
    assert_eq!(asked(&broker, "group record g jobs 0")["state"], "dropped");
}

#[test]
fn a_reset_back_does_not_call_a_kept_record_skipped() {
    let broker = with_scheduled_record(Broker::ephemeral());
    assert_shows(
        &notes(&broker, "group reset g --to 1"),
        "it skips 0 records, keeps 1 earlier unsettled record, and reads again",
    );
}

#[test]
fn a_record_is_followed_from_its_schedule_to_its_dead_letter() {
    let broker = with_scheduled_record(Broker::start(&[
        "--ephemeral",
        "--retention-interval",
        "100ms",
    ]));
    assert_shows(
        &ok(&broker, "group record g jobs 0"),
        "scheduled (waits for its delivery time) until: 2",
    );
    assert_eq!(asked(&broker, "group record g jobs 1")["state"], "done");
    fails(&broker, "group record g jobs 9", 1);
    ok(
        &broker,
        "topic alter jobs --retention-bytes 1MiB --partitions 2",
    );
    broker.produce(
        &words("jobs -p 0"),
        &format!("{}\n", "x".repeat(500_000)).repeat(6),
    );
    fails(&broker, "group record g jobs 0", 2);
    letters(&broker, 1);
    assert_eq!(
        asked(&broker, "dlq list g --reason retention")[0]["source_offset"],
        0
    );
    let record = "group record g jobs 0 -p 0";
    eventually("its end", || {
        asked(&broker, record)["dead_letter"]["reason"] == "retention"
    });
    assert_shows(&ok(&broker, record), "kelda dlq retry g 0");
}

#[test]
fn commands_that_name_offsets_can_demand_a_topic_id() {
    let broker = with_jobs("a\n");
    ok(
        &broker,
        "consume jobs -g g --mode queue --attempts-max 1 --exec false",
    );
    letters(&broker, 1);
    broker.produce(&words("jobs --delay 1h"), "later\n");
    ok(&broker, "consume -g g");
    for (line, topic) in [
        ("dlq list g", "g.dlq"),
        ("dlq peek g 0", "g.dlq"),
        ("dlq redrive g", "g.dlq"),
        ("dlq retry g", "g.dlq"),
        ("dlq purge g", "g.dlq"),
        ("group record g jobs 0", "jobs"),
        ("group cancel g jobs 0 1", "jobs"),
        ("group reset g --topic jobs --to 1", "jobs"),
        ("topic trim jobs --before 1", "jobs"),
    ] {
        fails(&broker, &format!("{line} --topic-id 999999"), 1);
        let id = &asked(&broker, &format!("topic describe {topic}"))["id"];
        ok(&broker, &format!("{line} --topic-id {id}"));
    }
}
