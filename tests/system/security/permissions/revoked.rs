//! A consumer group does nothing with a topic, and tells nothing of it, for a team that lacks the grant or has lost it.

use std::time::Duration;

use bytes::Bytes;
use kelda_proto::v1::{
    self, RecordState, produce_request::Payload, reset_offsets_request::Target,
    subscribe_response::Event,
};
use kelda_server::telemetry::clock::now_ms;
use prost::Message as _;
use support::{
    secure::{SecureChannel, SecureNode},
    wait::{eventually, eventually_after},
};

use super::{
    calls::{
        call, commit, fill, grant, holder, lacks, next, open, permission, produce, receive,
        subscribe, succeed, topics,
    },
    tenants::wire::schema_of,
};

const TEAM: &str = "manage topic shop.*, produce topic shop.*, consume topic shop.*, manage group shop.*, consume group shop.*";
/// It fails on every record.
const FILTER: &str = "value.salary > 0";

/// The team has made the queue `shop.jobs` on `secret` and `shop.own`, and has then lost its grant on `secret`.
async fn revoked() -> (SecureNode, SecureChannel) {
    let node =
        SecureNode::start_with(|it| it.retention_interval = Duration::from_millis(100)).await;
    for topic in ["secret", "shop.own"] {
        node.create_topic(topic, 1).await;
    }
    let grants = TEAM.split(", ").chain(["consume topic secret"]);
    let team = node.bearer(&node.token("shop", grants.map(permission).collect()).await);
    let create = v1::ReceiveRequest {
        filter: FILTER.to_owned(),
        ..receive("shop.jobs", "secret shop.own")
    };
    succeed(&team, "Group/Receive", create).await;
    let remove = message!(RemoveGrantsRequest, grants: grant("shop", "consume topic secret"));
    succeed(&node.admin(), "Auth/RemoveGrants", remove).await;
    (node, team)
}

fn produce_one(topic: &str, record: v1::LogRecord) -> v1::ProduceRequest {
    let records = Payload::RecordSet(message!(RecordSet, records: [record]));
    message!(ProduceRequest, topic: topic, payload: records)
}

async fn describe(caller: &SecureChannel) -> v1::DescribeGroupResponse {
    let request = message!(DescribeGroupRequest, group: "shop.jobs");
    call(caller, "Group/DescribeGroup", request)
        .await
        .expect("the call is allowed")
}

/// The topics that the dead letters came from.
async fn sources(caller: &SecureChannel) -> Vec<String> {
    let request = message!(ListDeadLettersRequest, group: "shop.jobs");
    let listed: v1::ListDeadLettersResponse = call(caller, "Group/ListDeadLetters", request)
        .await
        .expect("the call is allowed");
    Vec::from_iter(listed.dead_letters.into_iter().map(|it| it.source_topic))
}

/// Asks for records of these topics until there are so many dead letters.
async fn work_until(caller: &SecureChannel, words: &str, count: usize) -> Vec<String> {
    eventually("dead letters are written", || async {
        succeed(caller, "Group/Receive", receive("shop.jobs", words)).await;
        Some(sources(caller).await).filter(|it| it.len() >= count)
    })
    .await
}

#[tokio::test]
async fn a_queue_reads_a_topic_only_for_a_caller_that_may_consume_it() {
    let (node, team) = revoked().await;
    let admin = node.admin();
    for count in 1..=2 {
        succeed(&admin, "Produce/Produce", produce("secret")).await;
        succeed(&admin, "Produce/Produce", produce("shop.own")).await;
        let sources = work_until(&team, "shop.own", count).await;
        assert_eq!(sources, vec!["shop.own"; count]);
    }

    let hello = subscribe(message!(SubscribeHello, group: "shop.jobs", topics: topics("shop.own")));
    let first: v1::SubscribeResponse = call(&team, "Consume/Subscribe", hello).await.unwrap();
    assert!(matches!(first.event, Some(Event::Welcome(_))));
    let listed: v1::ListGroupsResponse = call(&team, "Group/ListGroups", ()).await.unwrap();
    let described = describe(&team).await;
    let told = format!("{first:?} {listed:?} {described:?}");
    assert!(
        !told.contains("salary") && !told.contains("secret"),
        "{told}"
    );
    assert_eq!(described.counts.unwrap().dead_letters, 0);
    assert!(described.has_hidden_topics && !describe(&admin).await.has_hidden_topics);
    assert_eq!(describe(&admin).await.group.unwrap().filter, FILTER);

    // No record was passed over meanwhile.
    let add = message!(AddGrantsRequest, grants: grant("shop", "consume topic secret"));
    succeed(&admin, "Auth/AddGrants", add).await;
    assert_eq!(work_until(&team, "secret", 4).await[2..], ["secret"; 2]);
}

/// What a member of `shop.log` hears first of a failure of its filter.
async fn first_failure(caller: &SecureChannel) -> String {
    let hello = message!(SubscribeHello, group: "shop.log", topics: topics("shop.own"), instance_id: "only");
    let credit = message!(Credit, records: 10, bytes: 10_000);
    let credit =
        message!(SubscribeRequest, message: v1::subscribe_request::Message::Credit(credit));
    let requests = [subscribe(hello), credit].map(|it| it.encode_to_vec());
    let opened = open(caller, "Consume/Subscribe", requests.into(), true).await;
    let mut stream = opened.expect("it may join");
    loop {
        let event = next::<v1::SubscribeResponse>(&mut stream).await;
        let told = format!("{event:?}");
        if event.is_err() || told.contains("cannot be read") {
            return told;
        }
    }
}

#[tokio::test]
async fn no_failure_of_a_hidden_filter_quotes_it() {
    let (node, team) = revoked().await;
    let admin = node.admin();
    succeed(
        &admin,
        "Group/CommitOffsets",
        commit("shop.log", "shop.own"),
    )
    .await;
    let update = message!(UpdateGroupRequest, group: "shop.log", topics: topics("secret shop.own"), filter: FILTER.to_owned());
    succeed(&admin, "Group/UpdateGroup", update).await;
    let record = |value: &'static str| message!(LogRecord, value: Bytes::from(value));
    succeed(
        &team,
        "Produce/Produce",
        produce_one("shop.own", record("{}")),
    )
    .await;
    work_until(&team, "shop.own", 1).await;
    let peek = message!(PeekDeadLetterRequest, group: "shop.jobs");
    let peeked: v1::PeekDeadLetterResponse =
        call(&team, "Group/PeekDeadLetter", peek).await.unwrap();
    let mut told = vec![
        (peeked.dead_letter.unwrap().detail, "no such key"),
        (first_failure(&team).await, "no such key"),
    ];

    let schema =
        message!(UpdateSchemaRequest, topic: "shop.own", schema: schema_of("M", &[]), force: true);
    succeed(&team, "Schema/UpdateSchema", schema).await;
    succeed(
        &team,
        "Produce/Produce",
        produce_one("shop.own", record("")),
    )
    .await;
    let throttle = eventually("the queue stalls", || async {
        succeed(&team, "Group/Receive", receive("shop.jobs", "shop.own")).await;
        let throttle = describe(&team).await.throttles.pop()?;
        let whole = describe(&admin).await.throttles.pop()?;
        whole.message.contains("salary").then_some(throttle.message)
    })
    .await;
    let retry = message!(RetryDeadLettersRequest, group: "shop.jobs");
    let retried = call::<()>(&team, "Group/RetryDeadLetters", retry).await;
    let misfits = [throttle, format!("{retried:?}"), first_failure(&team).await];
    told.extend(misfits.map(|it| (it, "does not fit")));
    for (text, cause) in told {
        assert!(text.contains(cause) && !text.contains("salary"), "{text}");
    }
}

#[tokio::test]
async fn a_receive_with_a_short_wait_gets_a_record_that_was_left_unread() {
    let (node, _team) = revoked().await;
    let admin = node.admin();
    let unfiltered = message!(UpdateGroupRequest, group: "shop.jobs", filter: String::new());
    succeed(&admin, "Group/UpdateGroup", unfiltered).await;
    succeed(&admin, "Produce/Produce", produce("secret")).await;
    // Now the queue knows of the record, but has nobody to read it for.
    describe(&admin).await;
    let poll = receive("shop.jobs", "secret");
    let got: v1::ReceiveResponse = call(&admin, "Group/Receive", poll).await.unwrap();
    assert_eq!(got.leases.len(), 1);
}

#[tokio::test]
async fn retention_makes_no_dead_letters_for_a_team_that_has_lost_its_grant() {
    let (node, team) = revoked().await;
    let admin = node.admin();
    let scheduled =
        message!(LogRecord, value: Bytes::from("later"), deliver_at_ms: now_ms() + 3_600_000);
    succeed(&admin, "Produce/Produce", produce_one("secret", scheduled)).await;
    succeed(&admin, "Produce/Produce", produce("secret")).await;
    let config = message!(TopicConfig, retention_bytes: 100_i64);
    let limit = message!(UpdateTopicRequest, name: "secret", config: config);
    succeed(&admin, "Topic/UpdateTopic", limit).await;

    let owner = holder(&node, "manage topic secret").await;
    let hold = eventually("the owner sees the hold", || async {
        let first: v1::WatchClusterResponse =
            call(&owner, "Cluster/WatchCluster", ()).await.unwrap();
        let Some(v1::watch_cluster_response::Event::State(mut state)) = first.event else {
            panic!("the state comes first");
        };
        state.partitions.pop()?.retention_hold
    })
    .await;
    assert_eq!(hold, message!(RetentionHold, group: "(hidden)"));
    eventually_after(Duration::from_secs(9), "the record is lost", || async {
        describe(&admin).await.counts.filter(|it| it.skipped == 1)
    })
    .await;
    assert_eq!(sources(&team).await, [""; 0]);
}

#[tokio::test]
async fn the_creator_of_a_queue_does_not_answer_for_a_manager_that_has_lost_its_grant() {
    let node =
        SecureNode::start_with(|it| it.retention_interval = Duration::from_millis(100)).await;
    node.create_topic("secret", 1).await;
    node.create_topic("shop.own", 1).await;
    let lost = [
        "manage group shop.*",
        "consume group *",
        "consume topic secret",
    ];
    let grants = lost.into_iter().chain(["consume topic shop.*"]);
    let token = node.token("shop", grants.map(permission).collect()).await;
    let (team, admin) = (node.bearer(&token), node.admin());
    let create = message!(CreateGroupRequest, group: "shop.jobs", topics: topics("shop.own"), mode: v1::GroupMode::Queue);
    succeed(&admin, "Group/CreateGroup", create).await;
    // The queue stores the team with a list that lacks the topic which it then adds.
    succeed(&team, "Group/Receive", receive("shop.jobs", "shop.own")).await;
    let update =
        message!(UpdateGroupRequest, group: "shop.jobs", topics: topics("secret shop.own"));
    succeed(&team, "Group/UpdateGroup", update).await;
    for lost in lost {
        let remove = message!(RemoveGrantsRequest, grants: grant("shop", lost));
        succeed(&admin, "Auth/RemoveGrants", remove).await;
    }

    let scheduled =
        message!(LogRecord, value: Bytes::from("later"), deliver_at_ms: now_ms() + 3_600_000);
    succeed(&admin, "Produce/Produce", produce_one("secret", scheduled)).await;
    succeed(&admin, "Produce/Produce", produce("secret")).await;
    let config = message!(TopicConfig, retention_bytes: 100_i64);
    let limit = message!(UpdateTopicRequest, name: "secret", config: config);
    succeed(&admin, "Topic/UpdateTopic", limit).await;
    eventually_after(Duration::from_secs(9), "the record is lost", || async {
        describe(&admin).await.counts.filter(|it| it.skipped == 1)
    })
    .await;
    assert_eq!(sources(&admin).await, [""; 0]);
}

#[tokio::test]
async fn a_forged_dead_letter_opens_no_topic() {
    let (node, team) = revoked().await;
    node.create_topic("shop.jobs.dlq", 1).await;
    for (offset, topic, reason, needed) in [
        (0_i64, "secret", "FILTER_FAILED", "consume"),
        (1, "secret", "REJECTED", "describe"),
        (2, "absent", "REJECTED", "describe"),
    ] {
        let time = now_ms().to_string();
        let keys = [
            "reason",
            "detail",
            "attempts",
            "topic",
            "partition",
            "offset",
            "due-time-ms",
            "dead-time-ms",
        ];
        let values = [reason, "", "1", topic, "0", "0", &time, &time];
        let headers = keys.into_iter().zip(values).map(|(key, value)| {
            message!(Header, key: format!("kelda-dlq-{key}"), value: value.to_owned())
        });
        let letter = message!(LogRecord, headers: Vec::from_iter(headers));
        succeed(
            &team,
            "Produce/Produce",
            produce_one("shop.jobs.dlq", letter),
        )
        .await;
        let retry = message!(RetryDeadLettersRequest, group: "shop.jobs", start_offset: offset);
        assert_eq!(
            lacks(&team, "Group/RetryDeadLetters", retry).await,
            format!("{needed} topic {topic}")
        );
    }
}

#[tokio::test]
async fn the_topics_of_a_consumer_group_that_has_only_offsets_need_their_grants() {
    let node = SecureNode::start().await;
    fill(&node, &["secret"]).await;
    let admin = node.admin();
    succeed(&admin, "Group/CommitOffsets", commit("own", "secret")).await;
    let blind = holder(&node, "manage group own").await;
    let viewer = holder(&node, "manage group own, describe topic secret").await;
    let filter = || message!(UpdateGroupRequest, group: "own", filter: "partition == 1".to_owned());
    let reset = || message!(ResetOffsetsRequest, group: "own", target: Target::AgoMs(0));
    assert_eq!(
        lacks(&blind, "Group/UpdateGroup", filter()).await,
        "consume topic *"
    );
    assert_eq!(
        lacks(&blind, "Group/ResetOffsets", reset()).await,
        "describe topic *"
    );
    assert_eq!(
        lacks(&viewer, "Group/UpdateGroup", filter()).await,
        "consume topic secret"
    );

    succeed(&admin, "Group/UpdateGroup", filter()).await;
    let offsets = [message!(GroupOffset, topic: "secret", offset: 1)];
    let past = message!(CommitOffsetsRequest, group: "own", offsets: offsets);
    succeed(&admin, "Group/CommitOffsets", past).await;
    for (caller, state) in [
        (&admin, RecordState::Filtered),
        (&viewer, RecordState::Passed),
    ] {
        let request = message!(DescribeRecordRequest, group: "own", topic: "secret");
        let described: v1::DescribeRecordResponse =
            call(caller, "Group/DescribeRecord", request).await.unwrap();
        assert_eq!(described.state(), state);
    }
    succeed(&viewer, "Group/ResetOffsets", reset()).await;
}

#[tokio::test]
async fn an_import_neither_filters_nor_finds_a_hidden_topic() {
    let node = SecureNode::start().await;
    fill(&node, &["secret", "shop.own"]).await;
    let (admin, team) = (node.admin(), holder(&node, TEAM).await);
    succeed(&admin, "Group/Receive", receive("shop.early", "later")).await;
    let page = |group: &str| message!(GroupExport, group: group, mode: v1::GroupMode::Queue, topics: topics("shop.own"));
    let filtered = v1::GroupExport {
        filter: FILTER.to_owned(),
        ..page("shop.early")
    };
    let import = message!(ImportGroupRequest, page: filtered, restore_id: 1_u64);
    assert_eq!(
        lacks(&team, "Backup/ImportGroup", import).await,
        "consume topic *"
    );

    let source = v1::Topic {
        create_time: Some(Default::default()),
        ..message!(Topic, id: 77_u64, partition_count: 1, replication_factor: 1)
    };
    let begin = message!(BeginRestoreRequest, name: "shop.copy", source: source, restore_id: 1_u64);
    succeed(&team, "Backup/BeginRestore", begin).await;
    for (group, original) in [("shop.a", "secret"), ("shop.b", "absent")] {
        succeed(&team, "Group/Receive", receive(group, "shop.own")).await;
        let page = v1::GroupExport {
            partitions: vec![message!(ExportedPartition, topic: original, topic_id: 77_u64)],
            ..page(group)
        };
        let import = message!(ImportGroupRequest, page: page, restore_id: 1_u64, renamed_from: original, renamed_to: "shop.copy");
        let imported: v1::ImportGroupResponse =
            call(&team, "Backup/ImportGroup", import).await.unwrap();
        assert_eq!(imported.partition_count, 1, "{original}");
    }
}
