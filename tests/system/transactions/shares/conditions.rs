//! Conditions on ends and keys, also while others write.

use futures::future::{join, join_all};

use super::*;

fn on_key(key: &str, condition: Condition) -> v1::TransactCondition {
    v1::TransactCondition {
        topic: TABLE.to_owned(),
        key: Some(bytes(key)),
        condition: Some(condition),
        ..Default::default()
    }
}

fn on_end(offset: i64) -> v1::TransactCondition {
    v1::TransactCondition {
        topic: "log".to_owned(),
        partition: Some(0),
        condition: Some(Condition::IfEndOffset(offset)),
        ..Default::default()
    }
}

fn guarded(
    conditions: impl Into<Vec<v1::TransactCondition>>,
    appends: impl IntoIterator<Item = v1::TransactAppend>,
) -> v1::TransactRequest {
    v1::TransactRequest {
        conditions: conditions.into(),
        ..appending(appends)
    }
}

#[tokio::test]
async fn a_condition_that_fails_is_named_and_nothing_is_appended() {
    use ErrorReason::{
        ExpectedOffsetMismatch, InvalidField, KeyIndexDisabled, RevisionMismatch, UnknownPartition,
    };
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create_table(channel, 2).await;
    node.create_topic("log", 2).await;
    let revision = put(channel, "a", "old", None).await.unwrap();
    let outputs = || [append("log", 1, &["out"]), write("a", "new")];
    let absent = || on_key("b", Condition::IfAbsent(true));
    for (condition, reason) in [
        (on_end(1), ExpectedOffsetMismatch),
        (
            on_key("a", Condition::IfRevision(revision + 1)),
            RevisionMismatch,
        ),
        (on_key("a", Condition::IfAbsent(true)), RevisionMismatch),
        (on_key("b", Condition::IfPresent(true)), RevisionMismatch),
        (on_end(-1), InvalidField),
        (on_key("a", Condition::IfAbsent(false)), InvalidField),
        (on_key("a", Condition::IfEndOffset(0)), InvalidField),
        (
            v1::TransactCondition {
                key: None,
                ..absent()
            },
            InvalidField,
        ),
        (
            v1::TransactCondition {
                partition: Some(2),
                ..on_end(0)
            },
            UnknownPartition,
        ),
        (
            v1::TransactCondition {
                topic: "log".to_owned(),
                ..absent()
            },
            KeyIndexDisabled,
        ),
    ] {
        let result = transact(channel, guarded([on_end(0), condition], outputs())).await;
        assert_eq!(refused(result, reason)["item"], "conditions[1]");
    }
    let holding = [
        on_end(0),
        absent(),
        on_key("a", Condition::IfRevision(revision)),
    ];
    transact(channel, guarded(holding.clone(), []))
        .await
        .unwrap();
    transact(channel, guarded(holding, outputs()))
        .await
        .unwrap();
    assert_eq!(node.values("log", 1, 0).await, ["out"]);
    assert_eq!(get(channel, "a").await, ("new".to_owned(), revision + 1));
    assert_eq!(node.metric("kelda_partition_stages").await, Some(0.0));
}

#[tokio::test]
async fn records_land_at_the_demanded_end_while_plain_produces_race_for_it() {
    let node = TestNode::ephemeral().await;
    node.create_topic("log", 1).await;
    let worker = async |_| {
        let mut commits = 0;
        while commits < 10 {
            let end = node.produce_values("log", &["plain"]).await + 1;
            match transact(
                &node.channel,
                guarded([on_end(end)], [append("log", 0, &["guarded"])]),
            )
            .await
            {
                Ok(done) => {
                    assert_eq!(done.appends[0].partitions[0].base_offset, Some(end));
                    commits += 1;
                }
                lost => drop(refused(lost, ErrorReason::ExpectedOffsetMismatch)),
            }
        }
    };
    soon("all have committed", join_all((0..2).map(worker))).await;
    let values = node.values("log", 0, 0).await;
    assert_eq!(values.iter().filter(|it| *it == "guarded").count(), 20);
}

#[tokio::test]
async fn ordered_transactions_have_one_order_in_all_partitions() {
    let node = TestNode::ephemeral().await;
    node.create_topic("log", 3).await;
    let commit = async |number: i32| {
        let appends = (0..3).map(|it| append("log", it, &[&number.to_string()]));
        let request = v1::TransactRequest {
            ordered: true,
            ..appending(appends)
        };
        transact(&node.channel, request).await.unwrap();
    };
    join_all((0..24).map(commit)).await;
    let first = node.values("log", 0, 0).await;
    assert_eq!(first.len(), 24);
    for partition in 1..3 {
        assert_eq!(node.values("log", partition, 0).await, first);
    }
}

/// Adds 1 to each of the counters, with a put if it is only one.
async fn increment(channel: &Channel, keys: &[&str]) {
    loop {
        let mut request = v1::TransactRequest::default();
        let (mut next, mut revision) = (String::new(), 0);
        for key in keys {
            let (value, read) = get(channel, key).await;
            (next, revision) = ((value.parse::<u32>().unwrap() + 1).to_string(), read);
            request
                .conditions
                .push(on_key(key, Condition::IfRevision(revision)));
            request.appends.push(write(key, &next));
        }
        let result = match keys {
            [key] => put(channel, key, &next, Some(revision)).await.map(drop),
            _ => transact(channel, request).await.map(drop),
        };
        if result.is_ok() {
            return;
        }
        refused(result, ErrorReason::RevisionMismatch);
    }
}

#[tokio::test]
async fn transactions_and_puts_through_three_nodes_lose_no_update() {
    let cluster = Cluster::start(3).await;
    let channels = join_all(cluster.addresses().into_iter().map(connect)).await;
    create_table(&channels[0], 3).await;
    let keys = ["a", "b", "c"];
    transact(&channels[0], appending(keys.map(|it| write(it, "0"))))
        .await
        .unwrap();
    let worker = async |at: usize| {
        let (pair, single) = ([keys[at], keys[(at + 1) % 3]], [keys[at]]);
        for _ in 0..8 {
            join(
                increment(&channels[at], &pair),
                increment(&channels[at], &single),
            )
            .await;
        }
    };
    join_all((0..3).map(worker)).await;
    for key in keys {
        assert_eq!(get(&channels[0], key).await.0, "24", "{key}");
    }
}
