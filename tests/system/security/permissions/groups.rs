//! A consumer group gives nobody the records of a topic that it may not consume.

use bytes::Bytes;
use kelda_proto::v1::{
    self, GroupMode, reset_offsets_request::Target, subscribe_request::Message,
    subscribe_response::Event,
};
use prost::Message as _;
use support::{
    secure::{SecureChannel, SecureNode},
    wait::{eventually, soon},
};
use tonic::Streaming;

use super::calls::{
    call, fill, holder, lacks, lease, missing, next, open, produce, receive, subscribe, succeed,
    topics,
};

async fn start() -> (SecureNode, SecureChannel) {
    let node = SecureNode::start().await;
    fill(&node, &["orders", "secret"]).await;
    let worker = holder(&node, "consume group *, consume topic orders").await;
    (node, worker)
}

fn hello(group: &str, words: &str, mode: GroupMode) -> v1::SubscribeHello {
    message!(SubscribeHello, group: group, topics: topics(words), mode: mode, session_timeout_ms: 600_000)
}

async fn join(channel: &SecureChannel, hello: v1::SubscribeHello) -> Streaming<Bytes> {
    let credit = Message::Credit(message!(Credit, records: 100, bytes: 1_000_000));
    let requests = [
        subscribe(hello),
        message!(SubscribeRequest, message: credit),
    ];
    let requests = requests.iter().map(|it| it.encode_to_vec()).collect();
    open(channel, "Consume/Subscribe", requests, true)
        .await
        .unwrap()
}

#[tokio::test]
async fn a_caller_that_names_no_topics_needs_all_of_its_consumer_group() {
    let (node, worker) = start().await;
    succeed(&node.admin(), "Group/Receive", receive("mail", "orders")).await;
    succeed(&worker, "Group/Receive", receive("mail", "")).await;
    // No topic has this prefix yet.
    succeed(&node.admin(), "Group/Receive", receive("mail", "later.*")).await;
    assert_eq!(
        lacks(&worker, "Group/Receive", receive("mail", "")).await,
        "consume topic *"
    );
    let unnamed = subscribe(hello("mail", "", GroupMode::Queue));
    assert_eq!(
        lacks(&worker, "Consume/Subscribe", unnamed).await,
        "consume topic *"
    );
    let informed = holder(
        &node,
        "consume group mail, consume topic orders, describe topic *",
    )
    .await;
    assert_eq!(
        lacks(&informed, "Group/Receive", receive("mail", "")).await,
        "consume topic later.*"
    );
    succeed(&worker, "Group/Receive", receive("mail", "orders")).await;

    let manager = holder(&node, "manage group mail, consume topic orders").await;
    let reset = message!(ResetOffsetsRequest, group: "mail", target: Target::AgoMs(0));
    assert_eq!(
        lacks(&manager, "Group/ResetOffsets", reset).await,
        "describe topic *"
    );
    let update = message!(UpdateGroupRequest, group: "mail", topics: topics("orders"));
    assert_eq!(
        lacks(&manager, "Group/UpdateGroup", update).await,
        "describe topic *"
    );
}

#[tokio::test]
async fn a_topic_that_is_added_later_ends_the_member_and_costs_no_attempt() {
    let (node, worker) = start().await;
    for (group, mode) in [("log", GroupMode::Log), ("queue", GroupMode::Queue)] {
        // A member that closes its side leaves.
        let first = vec![subscribe(hello(group, "orders", mode)).encode_to_vec()];
        let mut first = open(&worker, "Consume/Subscribe", first, false)
            .await
            .unwrap();
        while soon("the member leaves", first.message())
            .await
            .unwrap()
            .is_some()
        {}
        let mut member = join(&worker, hello(group, "", mode)).await;
        while !matches!(
            next::<v1::SubscribeResponse>(&mut member)
                .await
                .unwrap()
                .event,
            Some(Event::Records(_))
        ) {}
        let update = message!(UpdateGroupRequest, group: group, topics: topics("orders secret"));
        succeed(&node.admin(), "Group/UpdateGroup", update).await;
        let end = loop {
            let response = next::<v1::SubscribeResponse>(&mut member).await;
            assert!(!format!("{response:?}").contains("secret"), "{response:?}");
            if let Err(end) = response {
                break end;
            }
        };
        assert_eq!(missing(&end), "consume topic *");
    }
    assert_eq!(
        lease(&node.admin(), "queue", "secret").await.records[0].delivery_count,
        1
    );
}

#[tokio::test]
async fn a_resume_token_and_a_prefix_open_no_other_topic() {
    let (node, worker) = start().await;
    let mut member = join(&node.admin(), hello("log", "secret", GroupMode::Log)).await;
    let Some(Event::Welcome(welcome)) = next::<v1::SubscribeResponse>(&mut member)
        .await
        .unwrap()
        .event
    else {
        panic!("the welcome comes first");
    };
    let resume =
        subscribe(message!(SubscribeHello, group: "log", resume_token: welcome.resume_token));
    assert_eq!(
        lacks(&worker, "Consume/Subscribe", resume).await,
        "consume topic secret"
    );
    assert_eq!(
        lacks(&worker, "Group/Receive", receive("new", "orders*")).await,
        "consume topic orders*"
    );
    let all = holder(&node, "consume group *, consume topic *").await;
    assert!(
        lacks(&all, "Group/Receive", receive("new", "__*"))
            .await
            .contains("audit")
    );
    let listed: v1::ListGroupsResponse = call(&all, "Group/ListGroups", ()).await.unwrap();
    assert_eq!(listed.groups.len(), 1, "a refused call creates nothing");
}

#[tokio::test]
async fn a_shared_consumer_group_tells_nothing_of_the_topics_of_others() {
    let (node, worker) = start().await;
    let admin = node.admin();
    succeed(&admin, "Produce/Produce", produce("secret")).await;
    let narrow = v1::SubscribeHello {
        config: Some(message!(QueueConfig, window_records: 1, lease_ms: 600_000)),
        ..hello("mail", "secret", GroupMode::Queue)
    };
    let mut member = join(&admin, narrow).await;
    next::<()>(&mut member).await.unwrap();
    for prefix in ["secret.a*", "secret.b*"] {
        succeed(&admin, "Group/Receive", receive("mail", prefix)).await;
    }
    let describe = || message!(DescribeGroupRequest, group: "mail");
    eventually("the window is full", || async {
        let described: v1::DescribeGroupResponse = call(&admin, "Group/DescribeGroup", describe())
            .await
            .unwrap();
        described
            .throttles
            .into_iter()
            .find(|it| it.message.contains("secret"))
    })
    .await;
    let other = holder(
        &node,
        "consume group mail, manage group mail, consume topic empty",
    )
    .await;
    let received: v1::ReceiveResponse = call(&other, "Group/Receive", receive("mail", "empty"))
        .await
        .unwrap();
    assert!(!received.throttles.is_empty());
    let described: v1::DescribeGroupResponse = call(&other, "Group/DescribeGroup", describe())
        .await
        .unwrap();
    let listed: v1::ListGroupsResponse = call(&other, "Group/ListGroups", ()).await.unwrap();
    let updated: v1::UpdateGroupResponse = call(
        &other,
        "Group/UpdateGroup",
        message!(UpdateGroupRequest, group: "mail"),
    )
    .await
    .unwrap();
    let mut stream = join(&other, hello("mail", "empty", GroupMode::Queue)).await;
    let throttle = loop {
        if let Some(Event::Throttled(it)) = next::<v1::SubscribeResponse>(&mut stream)
            .await
            .unwrap()
            .event
        {
            break it;
        }
    };
    let told = format!("{received:?} {described:?} {listed:?} {updated:?} {throttle:?}");
    assert!(told.contains("empty") && !told.contains("secret"), "{told}");
    assert_eq!(lease(&worker, "mail", "orders").await.topic, "orders");
}

#[tokio::test]
async fn a_change_of_the_filter_needs_the_right_to_consume_every_topic() {
    let (node, worker) = start().await;
    succeed(
        &node.admin(),
        "Group/Receive",
        receive("mail", "orders secret"),
    )
    .await;
    let manager = holder(
        &node,
        "manage group mail, consume topic orders, describe topic *",
    )
    .await;
    let reader = holder(
        &node,
        "manage group mail, consume topic orders, consume topic secret",
    )
    .await;
    for filter in ["true", ""] {
        let update = || message!(UpdateGroupRequest, group: "mail", filter: filter.to_owned());
        assert_eq!(
            lacks(&worker, "Group/UpdateGroup", update()).await,
            "manage group mail"
        );
        assert_eq!(
            lacks(&manager, "Group/UpdateGroup", update()).await,
            "consume topic secret"
        );
        succeed(&reader, "Group/UpdateGroup", update()).await;
    }
}
