//! A stalled consumer group in `consume`, `group list`, `group describe` and `cluster health`.

use super::{asked, shop, shows};
use crate::support::eventually;

#[test]
fn a_worker_delivers_what_it_can_then_says_why_it_ends_and_operators_see_the_same() {
    let (site, broker) = shop();
    broker.produce(&["orders"], r#"{"total":101}"#);
    site.write(
        "note.proto",
        "syntax = 'proto3'; message Note { string id = 1; }",
    );
    let worker = |mode| format!("consume --topic-prefix orders -g {mode} --mode {mode}");
    for mode in ["log", "queue"] {
        site.ok(&format!("{} --filter value.total>100", worker(mode)));
    }
    shows(&site, "cluster health", "stalled consumer groups: none");
    site.ok("topic create orders.notes --proto note.proto --message Note");
    broker.produce(&["orders.notes"], r#"{"id":"a"}"#);
    broker.produce(&["orders"], r#"{"total":102}"#);
    for mode in ["log", "queue"] {
        let ended = site.run(&worker(mode));
        assert_eq!(ended.stdout, "{\"total\":102}\n");
        assert_eq!(ended.stderr.matches("orders.notes").count(), 1, "{ended:?}");
        assert!(ended.expect_error(1).contains("is stalled: the filter"));
    }

    eventually("the figures have both", || {
        asked(&site, "cluster health")["stalled_group_count"] == 2
    });
    shows(&site, "cluster health", "healthy: yes");
    shows(
        &site,
        "cluster health",
        "groups: log (filter); queue (filter)",
    );
    shows(&site, "group list", "log log stalled 0 orders*");
    shows(
        &site,
        "group list",
        "the filter does not fit topic orders.notes",
    );
    shows(&site, "group describe queue", "state: stalled");
    let listed = asked(&site, "group list");
    assert_eq!(listed[1]["stalls"][0]["reason"], "filter");
    assert_eq!(listed[1]["paused"], false);

    site.ok("group alter queue --no-filter");
    assert_eq!(site.ok(&worker("queue")), "{\"id\":\"a\"}\n");
    shows(&site, "group describe queue", "state: no-members");
}

#[test]
fn a_worker_ends_when_the_breaker_pauses_its_queue() {
    let (site, broker) = shop();
    broker.produce(&["orders"], r#"[{"total":1}, {"total":2}]"#);
    let limits = "--attempts-max 1 --breaker-percent 0 --window-records 1";
    let worker = format!("consume orders -g g --mode queue {limits} --exec false");
    site.fails(&worker, 1, "is stalled: the consumer group is paused");
}
