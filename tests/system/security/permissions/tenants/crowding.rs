//! Whatever the team `shop` takes, the small calls of the team `hr` succeed.

use std::cell::Cell;

use futures::future::join_all;
use kelda_kafka::{ErrorCode, consumer::Subscription, messages::*};
use kelda_proto::partitioner::partition_for_key;
use serde_json::json;
use support::{
    kafka::{Kafka, batch},
    secure::SecureNode,
    wait::eventually,
};

use super::{team::Team, wire::base64};

/// About 800 keys.
const KEY_INDEX_BYTES: u64 = 800 * 48;

/// Names of consumer groups that share one partition of `__groups`.
fn neighbours(team: &str) -> impl Iterator<Item = String> {
    let names = (0..).map(move |number| format!("{team}.{number}"));
    names.filter(|it| partition_for_key(it.as_bytes(), 16) == 0)
}

/// Joins for half an hour, with a subscription of about this size.
async fn join(kafka: &mut Kafka, group_id: String, bytes: usize) -> bool {
    let subscription = Subscription {
        user_data: Some(vec![0; bytes].into()),
        ..Default::default()
    };
    let request = JoinGroupRequest {
        group_id,
        session_timeout_ms: 1_800_000,
        rebalance_timeout_ms: 1_800_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata: subscription.encode(0).unwrap(),
        }],
        ..Default::default()
    };
    kafka.call_in(3, request).await.error_code == ErrorCode::NONE
}

/// Joins on many connections at once, with ever smaller subscriptions. Returns the bytes that were taken.
async fn fill_coordinator(node: &SecureNode, team: &Team) -> usize {
    let mut connections = join_all((0..30).map(|_| team.kafka(node))).await;
    let (mut names, mut taken) = (neighbours("shop"), 0);
    for bytes in [1 << 20, 128 << 10, 16 << 10, 3 << 10] {
        let joins = connections.iter_mut().zip(&mut names);
        let joined = join_all(joins.map(|(kafka, name)| join(kafka, name, bytes))).await;
        taken += bytes * joined.into_iter().filter(|it| *it).count();
    }
    assert!(!join(&mut connections[0], names.next().unwrap(), 0).await);
    taken
}

/// Returns the number of keys that were taken.
async fn fill_key_index(team: &Team) -> u64 {
    team.create_table("shop.table").await;
    let mut count = 0;
    for step in [100, 10, 1] {
        loop {
            let keys = (count..count + step).map(|it: u64| base64(it.to_string()));
            let records = Vec::from_iter(keys.map(|key| json!({"key": key, "value": "eA=="})));
            let request = json!({"topic": "shop.table", "recordSet": {"records": records}});
            if let Err(status) = team.try_call("Produce/Produce", request).await {
                assert!(status.message().contains("key-index-bytes"), "{status:?}");
                break;
            }
            count += step;
            // It answers once the index has these keys.
            let get = json!({"topic": "shop.table", "key": base64("0")});
            team.call("Table/GetKey", get).await;
        }
    }
    count
}

async fn make_small_calls(node: &SecureNode, team: &Team) {
    let names = Vec::from_iter(neighbours("hr").take(6));
    let (record, topics) = (
        json!({"key": "eA==", "value": "eA=="}),
        json!({"names": ["hr.jobs"]}),
    );
    team.create_table("hr.table").await;
    #[rustfmt::skip]
    let calls = [
        ("Topic/CreateTopic", json!({"name": "hr.jobs", "partitionCount": 1})),
        ("Produce/Produce", json!({"topic": "hr.jobs", "recordSet": {"records": [record]}})),
        ("Consume/Fetch", json!({"topic": "hr.jobs"})),
        ("Table/PutKey", json!({"topic": "hr.table", "key": "eQ==", "value": "eA=="})),
        ("Table/GetKey", json!({"topic": "hr.table", "key": "eQ=="})),
        ("Table/ListKeys", json!({"topic": "hr.table"})),
        ("Table/WatchKeys", json!({"topic": "hr.table"})),
        ("Table/CompactTopic", json!({"topic": "hr.table"})),
        ("Group/CreateGroup", json!({"group": names[0], "topics": topics, "mode": "GROUP_MODE_QUEUE"})),
        ("Group/Receive", json!({"group": names[1], "topics": topics, "waitMsMax": 10})),
        ("Group/CommitOffsets", json!({"group": names[2], "offsets": [{"topic": "hr.jobs", "offset": 1}]})),
        ("Consume/Subscribe", json!({"hello": {"group": names[3], "topics": topics}})),
        ("Transaction/Transact", json!({
            "appends": [{"topic": "hr.table", "records": [record]}],
            "commits": [{"group": names[4], "topic": "hr.jobs", "offset": 1}],
            "idempotencyKey": "once",
        })),
        ("Job/PutSchedule", json!({"topic": "hr.jobs", "name": "x", "config": {"cron": "@yearly", "record": record}})),
    ];
    for (method, request) in calls {
        team.call(method, request).await;
    }
    // More than the smallest budget of a queue has room for.
    let jobs = (0..60).map(|it| {
        let job = json!({"topic": "hr.jobs", "group": names[0], "uniqueKey": it.to_string(), "record": record});
        team.call("Job/AddJob", job)
    });
    join_all(jobs).await;
    let mut kafka = team.kafka(node).await;
    assert!(join(&mut kafka, names[5].clone(), 0).await);
    let produced = kafka.produce("hr.jobs", 0, batch(&["a"])).await;
    assert_eq!(produced.error_code, ErrorCode::NONE);
}

#[tokio::test]
async fn a_tenant_that_takes_all_it_can_get_leaves_room_for_the_small_calls_of_another() {
    let node = SecureNode::start_with(|it| {
        it.kafka_port = Some(0);
        it.key_index_bytes = KEY_INDEX_BYTES;
    })
    .await;
    let (greedy, admin) = (Team::new(&node, "shop", &[]).await, Team::admin(&node));
    // It is alone so far, and gets nearly all there is.
    assert!(fill_key_index(&greedy).await >= 700);
    assert!(Box::pin(fill_coordinator(&node, &greedy)).await > 20 << 20);
    let other = Team::new(&node, "hr", &[]).await;
    Box::pin(make_small_calls(&node, &other)).await;

    admin
        .call("Auth/RevokeTokens", json!({"principal": "shop"}))
        .await;
    let has_members = async |prefix| {
        let listed = admin.call("Group/ListGroups", json!({"prefix": prefix}));
        listed.await.to_string().contains("memberCount")
    };
    eventually("its members are removed", || async {
        (!has_members("shop.").await).then_some(())
    })
    .await;
    assert!(has_members("hr.").await);
}

#[tokio::test]
async fn a_writer_goes_before_the_readers_that_keep_testing_its_key() {
    const WRITES: usize = 20;
    let node = SecureNode::start().await;
    let owner = Team::new(&node, "hr", &[]).await;
    let reader = Team::new(&node, "shop", &["consume topic hr.table"]).await;
    owner.create_table("hr.table").await;
    let write =
        json!({"appends": [{"topic": "hr.table", "records": [{"key": "eA==", "value": "eA=="}]}]});
    let test = json!({"conditions": [{"topic": "hr.table", "key": "eA==", "ifPresent": true}]});
    owner.call("Transaction/Transact", write.clone()).await;

    let passed = Cell::new(0);
    let testing = join_all((0..16).map(async |_| {
        loop {
            let tested = reader.try_call("Transaction/Transact", test.clone()).await;
            passed.set(passed.get() + usize::from(tested.is_ok()));
        }
    }));
    let writing = async {
        let mut overtaken = 0;
        for _ in 0..WRITES {
            let before = passed.get();
            eventually("the readers get a turn too", || async {
                (passed.get() > before).then_some(())
            })
            .await;
            let before = passed.get();
            owner.call("Transaction/Transact", write.clone()).await;
            overtaken += passed.get() - before;
        }
        overtaken
    };
    let overtaken = tokio::select! {
        _ = testing => unreachable!("the readers never stop"),
        overtaken = writing => overtaken,
    };
    assert!(overtaken <= 3 * WRITES, "{overtaken}");
}
