//! Schemas and filters come back with their topics and consumer groups.

use support::cluster::Cluster;

use super::operator::Operator;

/// `orders` has a record from before its schema, two versions and a filtered consumer group. `trial` shares a descriptor set with it.
const SETUP: &str = r#"
    proto() { echo "syntax = 'proto3'; message Order { int32 total = 1; $1 } message Other {}" >order.proto; }
    kelda topic create orders
    echo untyped | kelda produce orders
    kelda consume orders -g large
    proto ''
    kelda schema update orders --proto order.proto --message Order
    kelda topic create trial --proto order.proto --message Other --validation count --allow-unknown-fields
    proto 'string note = 2;'
    kelda schema update orders --proto order.proto
    kelda group alter large --filter 'value.total > 100'
    printf '{"total":5}\n{"total":500,"note":"a"}\n' | kelda produce orders
    kelda backup create b"#;

/// The settings, and each version with its number, time and hash.
fn schema(operator: &Operator, topic: &str) -> String {
    let settings = operator.json(&format!("topic describe {topic}"))["schema"].clone();
    assert!(settings.is_object());
    let versions = operator.json(&format!("schema list {topic}"));
    format!("{settings} {versions}").replace(topic, "")
}

fn assert_works(operator: &Operator) {
    assert_eq!(operator.ok("consume orders --raw --max 1"), "untyped\n");
    assert!(!operator.ok("schema show orders 1").contains("note"));
    assert_eq!(
        operator.ok("consume orders -g large --follow --max 1"),
        "{\"total\":500,\"note\":\"a\"}\n"
    );
    operator.script(
        "echo untyped | kelda produce trial --raw; ! echo untyped | kelda produce orders --raw",
    );
}

#[tokio::test]
async fn all_versions_settings_and_filters_are_restored() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.script(SETUP);
    let before = ["orders", "trial"].map(|topic| schema(&operator, topic));
    operator.ok("backup restore b --topic orders --as copy");
    assert_eq!(schema(&operator, "copy"), before[0]);

    operator.cluster = Cluster::single().await;
    operator.ok("backup restore b");
    assert_eq!(
        ["orders", "trial"].map(|topic| schema(&operator, topic)),
        before
    );
    assert_works(&operator);
}

#[tokio::test]
async fn a_restored_topic_keeps_its_revert_and_takes_the_next_update() {
    let operator = Operator::of(Cluster::single().await);
    operator.script(
        r#"
        proto() { echo "syntax = 'proto3'; message Order { $1 }" >order.proto; }
        proto 'int32 total = 1;'
        kelda topic create orders --proto order.proto --message Order
        proto 'reserved 1; reserved "total"; string note = 2;'
        kelda schema update orders --proto order.proto
        kelda schema revert orders
        kelda backup create b
        proto 'int32 total = 1; string note = 2; bool gift = 3;'"#,
    );
    operator.ok("backup restore b --topic orders --as copy");
    assert_eq!(schema(&operator, "copy"), schema(&operator, "orders"));
    let again = operator.json("schema revert copy --to 1");
    assert_eq!(again["created"], false);
    assert_eq!(
        operator.json("schema update copy --proto order.proto")["version"],
        4
    );
}

/// The first version with schemas wrote the folder by [`SETUP`], and it never changes.
#[tokio::test]
async fn a_backup_of_format_3_is_verified_and_restored() {
    let operator = Operator::of(Cluster::single().await);
    let folder = support::root().join("tests/system/cluster/backup/format-3");
    operator.script(&format!("cp -r '{}' b", folder.display()));
    operator.ok("backup verify b");
    operator.ok("backup restore b");
    assert_works(&operator);
}
