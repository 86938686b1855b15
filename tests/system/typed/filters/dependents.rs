//! A change of a schema knows the filters that depend on it, and can be taken back.

use futures::future::join_all;
use support::{cluster::Cluster, connect};

use super::*;
use crate::typed::fixtures::{ORDER_PROTO, compile, schemas};

const TOTAL: &str = "int64 total = 2 [(buf.validate.field).int64.gte = 0];";
const RETIRED: &str = "reserved 2; reserved 'total';";

fn retiring() -> v1::UpdateSchemaRequest {
    v1::UpdateSchemaRequest {
        topic: TOPIC.to_owned(),
        schema: Some(order_schema_with(TOTAL, RETIRED)),
        ..Default::default()
    }
}

async fn change(
    channel: &Channel,
    adjust: impl FnOnce(&mut v1::UpdateSchemaRequest),
) -> Result<v1::UpdateSchemaResponse, Status> {
    let mut request = retiring();
    adjust(&mut request);
    Ok(schemas(channel).update_schema(request).await?.into_inner())
}

async fn revert(channel: &Channel, version: i32) -> Result<v1::UpdateSchemaResponse, Status> {
    change(channel, |it| {
        (it.schema, it.revert_to_version) = (None, version);
    })
    .await
}

/// Creates a queue without members.
async fn idle(channel: &Channel, name: &str, topics: Option<v1::GroupTopics>, filter: &str) {
    let group = Group::new(channel, name);
    let creating = v1::ReceiveRequest {
        topics,
        filter: filter.to_owned(),
        wait_ms_max: 1,
        ..group.asking(1)
    };
    eventually("the queue is there", async || {
        group.receive(creating.clone()).await.ok()
    })
    .await;
}

fn names(dependents: Option<v1::SchemaDependents>) -> Vec<String> {
    Vec::from_iter(
        dependents
            .unwrap_or_default()
            .groups
            .into_iter()
            .map(|it| it.group),
    )
}

/// The count and the names in a refusal.
#[track_caller]
fn in_use(status: &Status) -> [String; 2] {
    let metadata = assert_refused(status, Code::FailedPrecondition, ErrorReason::SchemaInUse);
    ["count", "groups"].map(|it| metadata[it].clone())
}

async fn typed() -> TestNode {
    let node = TestNode::ephemeral().await;
    create_typed(&node.channel, TOPIC, 1, order_schema()).await;
    node
}

#[tokio::test]
async fn a_change_is_refused_for_each_filter_that_it_breaks_and_for_no_other() {
    let node = typed().await;
    let channel = &node.channel;
    node.create_topic("other", 1).await;
    let prefix = v1::GroupTopics {
        names: Vec::new(),
        prefix: "ord".to_owned(),
    };
    idle(channel, "by-name", named(&[TOPIC]), LARGE).await;
    idle(channel, "by-prefix", Some(prefix), LARGE).await;
    idle(channel, "elsewhere", named(&["other"]), LARGE).await;
    idle(channel, "other-field", named(&[TOPIC]), "value.id == 'a'").await;
    for topic in [TOPIC, "other"] {
        let group = Group::new(channel, &format!("offsets-{topic}"));
        let offset = v1::GroupOffset {
            topic: topic.to_owned(),
            ..Default::default()
        };
        group.commit(vec![offset]).await.unwrap();
        set_filter(&group, LARGE).await.unwrap();
    }
    let expected = ["by-name", "by-prefix", "offsets-orders"];
    for validate_only in [true, false] {
        let refused = change(channel, |it| it.validate_only = validate_only).await;
        assert_eq!(in_use(&refused.unwrap_err()), ["3", &*expected.join(",")]);
    }
    for validate_only in [true, false] {
        let forced = change(channel, |it| {
            (it.validate_only, it.force) = (validate_only, true);
        });
        let forced = forced.await.unwrap();
        assert_eq!(forced.current.unwrap().version, 2);
        assert_eq!(names(forced.dependents), expected);
    }
    // The broken ones are no fault of the next change.
    let source = ORDER_PROTO.replace(TOTAL, RETIRED);
    let source = source.replace("string note = 3;", "reserved 3; reserved 'note';");
    let next = update_schema(channel, TOPIC, compile(&source, "shop.v1.Order")).await;
    assert_eq!(next.unwrap().dependents, None);
}

#[tokio::test]
async fn a_first_schema_waits_for_the_backlog_and_a_deletion_for_the_members() {
    let (node, group) = start_with("+-").await;
    let channel = &node.channel;
    create(channel, GroupMode::Queue).await;
    let first = update_schema(channel, TOPIC, order_schema()).await;
    assert_eq!(in_use(&first.unwrap_err()), ["1", GROUP]);
    group.settle(&group.take(1).await, SettleAction::Ack).await;
    finishes(&group, 2).await;
    update_schema(channel, TOPIC, order_schema()).await.unwrap();

    let mut member = Member::join(channel, filtering(GroupMode::Queue)).await;
    let replaced = change(channel, |it| it.replace = true).await;
    assert_eq!(in_use(&replaced.unwrap_err()), ["1", GROUP]);
    let deletion = v1::DeleteSchemaRequest {
        topic: TOPIC.to_owned(),
        ..Default::default()
    };
    let refused = schemas(channel).delete_schema(deletion.clone()).await;
    assert_eq!(in_use(&refused.unwrap_err()), ["1", GROUP]);
    member.leave().await;
    group.until("it is idle", |it| it.members.is_empty()).await;
    let deleted = schemas(channel).delete_schema(deletion).await.unwrap();
    assert_eq!(names(deleted.into_inner().dependents), [GROUP]);
}

#[tokio::test]
async fn consumer_groups_beyond_the_first_pages_are_found_and_those_beyond_the_list_are_counted() {
    let node = typed().await;
    // Four of these fill a coordinator's page.
    let filter = format!("{LARGE} || key == '{}'", "k".repeat(8200));
    let all = Vec::from_iter((0..120).map(|it| format!("g{it:03}")));
    join_all(
        all.iter()
            .map(|it| idle(&node.channel, it, named(&[TOPIC]), &filter)),
    )
    .await;
    let found = eventually("all are checked in time", async || {
        let checked = change(&node.channel, |it| {
            (it.validate_only, it.force) = (true, true);
        });
        checked
            .await
            .unwrap()
            .dependents
            .filter(|it| !it.incomplete)
    })
    .await;
    assert_eq!(found.other_count, 20);
    assert_eq!(names(Some(found)), all[..100]);
}

#[tokio::test]
async fn after_a_revert_a_stalled_consumer_group_gets_every_record() {
    for mode in [GroupMode::Log, GroupMode::Queue] {
        let node = typed().await;
        let channel = &node.channel;
        let hello = v1::SubscribeHello {
            processing_timeout_ms: 4000,
            ..filtering(mode)
        };
        let mut member = Member::join(channel, hello).await;
        let renamed = order_schema_with(TOTAL, &format!("{RETIRED} bool gift = 4;"));
        change(channel, |it| (it.schema, it.force) = (Some(renamed), true))
            .await
            .unwrap();
        // It has the total 127 of an old producer, and the new field.
        let gift = || fixtures::raw("\x0a\x01a\x10\x7f\x20\x01");
        produce(channel, TOPIC, 0, vec![gift(), order("b", 5)]).await;
        member.credit(9).await;
        while !member.throttled().await.message.contains("total") {}

        let back = update_schema(channel, TOPIC, order_schema())
            .await
            .unwrap_err();
        assert!(
            back.message().contains("schema revert orders --to 1"),
            "{back:?}"
        );
        for created in [true, false] {
            let reverted = revert(channel, 1).await.unwrap();
            assert_eq!(
                (reverted.created, reverted.current.unwrap().version),
                (created, 3)
            );
        }
        assert_eq!(offsets(&[member.records().await]), [0]);
        produce(channel, TOPIC, 0, vec![gift()]).await;
        assert_eq!(offsets(&[member.records().await]), [2]);
    }
}

#[tokio::test]
async fn a_revert_is_checked_like_an_update_and_later_updates_against_it() {
    let node = typed().await;
    let channel = &node.channel;
    let with = |field: &str| order_schema_with(TOTAL, &format!("{TOTAL} {field}"));
    let bad = order_schema_with(TOTAL, &format!("{RETIRED} bool gift = 4;"));
    update_schema(channel, TOPIC, bad).await.unwrap();
    assert_fails(revert(channel, 3).await, ErrorReason::SchemaNotFound);
    assert_fails(revert(channel, -1).await, ErrorReason::InvalidField);
    let both = change(channel, |it| it.revert_to_version = 1).await;
    assert_fails(both, ErrorReason::InvalidField);
    assert!(!revert(channel, 2).await.unwrap().created);
    revert(channel, 1).await.unwrap();

    let first = change(channel, |it| {
        it.schema = Some(order_schema());
        (it.validate_only, it.list_incompatibilities) = (true, true);
    });
    assert_eq!(first.await.unwrap().earlier_version, 1);
    let reused = update_schema(channel, TOPIC, with("string gift = 4;")).await;
    assert_fails(reused, ErrorReason::IncompatibleSchema);
    let fixed = update_schema(channel, TOPIC, with("bool gift = 4; bool rush = 5;")).await;
    assert_eq!(fixed.unwrap().current.unwrap().version, 4);
    idle(channel, GROUP, named(&[TOPIC]), LARGE).await;
    assert_eq!(in_use(&revert(channel, 2).await.unwrap_err()), ["1", GROUP]);
}

#[tokio::test]
async fn other_coordinators_are_asked_and_a_silent_one_holds_up_only_a_risky_change() {
    let mut cluster = Cluster::start_with(&[["--rebalance-interval", "1h"]; 3]).await;
    let channel = &connect(cluster[0].address()).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let settled = async |schema: v1::Schema| {
        eventually("the schema is taken", async || {
            update_schema(channel, TOPIC, schema.clone()).await.ok()
        })
        .await
    };
    settled(order_schema()).await;
    idle(channel, GROUP, named(&[TOPIC]), LARGE).await;
    nodes::coordinate(&cluster, 1, &Group::new(channel, GROUP)).await;
    let refused = eventually("all coordinators answer", async || {
        change(channel, |_| {})
            .await
            .err()
            .filter(|it| it.code() != Code::Unavailable)
    })
    .await;
    assert_eq!(in_use(&refused), ["1", GROUP]);

    cluster[1].kill();
    // Whether or not the next coordinator is there in time, the change does not pass.
    let refused = change(channel, |_| {}).await.unwrap_err();
    assert!(refused.code() == Code::Unavailable || in_use(&refused) == ["1", GROUP]);
    settled(order_schema_with(TOTAL, &format!("{TOTAL} bool gift = 4;"))).await;
}
