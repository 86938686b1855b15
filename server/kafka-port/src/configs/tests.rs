//! Compares the stored settings with what Kafka would do after the same edits.

use kelda_machine::topic_config::{Effective, RETENTION_MS_DEFAULT, merge};
use kelda_proto::v1::TopicConfig;
use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    edit::{DELETE, Edit, SET, audited, edited, resets},
    mapped::{POLICY, Settings, TIERED, changed_fields},
};

const EDITS: &[(&str, Option<&str>)] = &[
    (POLICY, None),
    (POLICY, Some("delete")),
    (POLICY, Some("compact")),
    (POLICY, Some("compact,delete")),
    ("retention.ms", None),
    ("retention.ms", Some("-1")),
    ("retention.ms", Some("1000")),
    ("retention.ms", Some("99999999999")),
    ("retention.bytes", None),
    ("retention.bytes", Some("1000")),
];

proptest! {
    #[test]
    fn the_policy_reads_back_and_retention_never_deletes_more_than_in_kafka(
        requests in vec(vec(select(EDITS), 1..4), 1..8),
    ) {
        let mut stored = TopicConfig::default();
        let (mut policy, mut ms, mut bytes) = ("delete", RETENTION_MS_DEFAULT, None);
        let mut has_forgotten = false;
        for request in requests {
            let mut edits = Vec::new();
            for (name, value) in request {
                edits.push(Edit { name, value, operation: value.map_or(DELETE, |_| SET) });
                match name {
                    POLICY => policy = value.unwrap_or("delete"),
                    "retention.ms" => ms = value.map_or(RETENTION_MS_DEFAULT, |it| it.parse().unwrap()),
                    _ => bytes = value.map(|it| it.parse::<u64>().unwrap()),
                }
            }
            let new = edited(&stored, &edits).unwrap();
            stored = merge(&stored, &new, &changed_fields(&stored, &new)).unwrap();
            prop_assert_eq!(stored, new);

            let in_force = Effective::of(&stored);
            prop_assert_eq!(Settings::of(&stored).policy(), policy);
            // A backup has the settings in force.
            prop_assert_eq!(Settings::of(&in_force.into()).policy(), policy);
            let deletes = policy != "compact";
            has_forgotten |= !deletes;
            for (limit, in_kafka) in [
                (in_force.retention_ms.filter(|it| *it < i64::MAX).map(i64::cast_unsigned), u64::try_from(ms).ok()),
                (in_force.retention_bytes, bytes),
            ] {
                prop_assert!(limit == in_kafka.filter(|_| deletes) || (has_forgotten && limit.is_none()));
            }
        }
    }
}

#[test]
fn the_audit_log_gets_no_value_of_an_unknown_setting() {
    let edits = [
        Edit::set("ssl.key.password", Some("secret")),
        Edit::set(POLICY, Some("a\nb")),
    ];
    assert_eq!(audited(&edits), r#" cleanup.policy="a\nb""#);
}

#[test]
fn only_an_explicit_false_turns_tiering_off() {
    let edits = [
        Edit::set(TIERED, Some("TRUE")),
        Edit::set("local.retention.ms", Some("-2")),
        Edit::set("local.retention.bytes", Some("9")),
    ];
    let on = edited(&TopicConfig::default(), &edits).unwrap();
    assert_eq!(
        (on.tiered, on.local_retention_ms, on.local_retention_bytes),
        (Some(true), Some(-1), Some(9))
    );
    assert_eq!(edited(&on, &resets(&on)).unwrap(), on);
    let off = edited(&on, &[Edit::set(TIERED, Some("false"))]).unwrap();
    assert_eq!(changed_fields(&on, &off), ["tiered"]);
}
