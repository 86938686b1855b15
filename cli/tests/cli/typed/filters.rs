//! `--filter` of `consume` and `group alter`.

use super::{asked, shop, shows};
use crate::support::eventually;

#[test]
fn readers_and_members_get_only_the_records_that_match() {
    let (site, broker) = shop();
    let orders = r#"[{"total":0}, {"total":101}, {"total":100}]"#;
    broker.produce(&["orders"], orders);
    let large = "consume orders --filter value.total>100";
    assert_eq!(site.ok(large), "{\"total\":101}\n");
    site.fails("consume orders --filter value.totl>100", 1, "column");
    site.fails("consume orders --filter=", 2, "blank");
    site.fails("consume orders --filter 1/value.total>0", 1, "offset 0");
    for mode in ["log", "queue", "queue-by-key"] {
        assert_eq!(
            site.ok(&format!("{large} -g {mode} --mode {mode}")),
            "{\"total\":101}\n"
        );
        shows(
            &site,
            &format!("group describe {mode}"),
            "filter: value.total>100 total filtered: 2",
        );
    }
    shows(&site, "group record queue orders 0", "state: filtered");
    site.fails("consume -g queue --filter true", 1, "filter");

    site.ok("group alter queue --filter 100/value.total>0");
    site.ok("group alter log --no-filter");
    broker.produce(&["orders"], orders);
    assert_eq!(site.ok("consume -g log --format %o,"), "3,4,5,");
    assert_eq!(site.ok("consume -g queue --format %o,"), "5,");
    eventually("the dead letter", || {
        asked(&site, "dlq list queue --reason filter_failed")[0]["source_offset"] == 3
    });
}
