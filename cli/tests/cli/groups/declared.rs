//! `group create`, and declared values against the options of members.

use serde_json::json;

use super::{asked, assert_shows, fails, notes, ok, with_jobs, words};

#[test]
fn a_created_consumer_group_takes_no_record_and_keeps_what_was_declared() {
    let broker = with_jobs("a\nb\nc\n");
    let error = fails(&broker, "group create g --topic jobs --lease 1m", 2);
    assert_shows(&error, "need --mode queue");
    let unjoined = broker.kelda(&words("consume jobs --group g --max 0"));
    assert_shows(&unjoined.stderr, "use kelda group create");

    let create = "group create g --topic jobs --mode queue --attempts-max 50 --filter offset>0";
    assert_eq!(
        ok(&broker, create),
        "created consumer group g in mode queue\n"
    );
    assert_shows(&fails(&broker, create, 1), "exists already");
    let again = asked(&broker, &format!("{create} --if-not-exists"));
    assert_eq!(again["declared"], json!(["attempts_max", "filter"]));
    assert_shows(
        &ok(&broker, "group describe g"),
        "declared: attempts-max, filter",
    );

    let error = fails(&broker, "consume -g g --filter offset>1", 1);
    assert_shows(&error, "`offset>0`, but this member asks for `offset>1`");
    assert_eq!(ok(&broker, "consume -g g --filter 0<offset --max 1"), "b\n");
    let wishing = "consume -g g --attempts-max 3 --filter offset>1 --follow-declared-filter";
    assert_eq!(
        notes(&broker, wishing),
        "note: consumer group g has declared attempts_max = 50, which holds; this member asked for 3\n\
         note: consumer group g has declared filter = offset>0, which holds; this member asked for offset>1\n"
    );
    let freed = asked(&broker, "group alter g --undeclare attempts-max");
    assert_eq!(freed["declared"], json!(["filter"]));
    assert_shows(&notes(&broker, wishing), "--attempts-max from 50 to 3");

    let mistyped = broker.kelda(&words("group create h --topic job"));
    assert_shows(&mistyped.stderr, "did you mean jobs?");
}
