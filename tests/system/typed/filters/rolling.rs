//! Filters during an upgrade to a version that brings them.

use kelda_proto::v1::subscribe_request::Message;
use support::cluster::{Build, Cluster, channel};

use super::*;

/// The outcome of each call that gives a filter, and of a dry run, which an older coordinator would carry out.
async fn codes(channel: &Channel) -> [Code; 7] {
    let group = Group::new(channel, GROUP);
    let consume = v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition::earliest()),
        filter: LARGE.to_owned(),
        ..Default::default()
    };
    let receive = v1::ReceiveRequest {
        topics: named(&[TOPIC]),
        filter: LARGE.to_owned(),
        ..group.asking(1)
    };
    let hello = Message::Hello(filtering(GroupMode::Queue));
    let create = v1::CreateGroupRequest {
        group: GROUP.to_owned(),
        topics: named(&[TOPIC]),
        if_not_exists: true,
        ..Default::default()
    };
    let errors = [
        fetch(channel, 0, |_| {}).await.err(),
        consume_service(channel).consume(consume).await.err(),
        group.receive(receive).await.err(),
        Member::open(channel, Some(hello)).await.err(),
        set_filter(&group, LARGE).await.err(),
        group.service().create_group(create).await.err(),
        group.update(|it| it.validate_only = true).await.err(),
    ];
    errors.map(|it| it.map_or(Code::Ok, |status| status.code()))
}

#[ignore = "needs the build of tomorrow: make rolling"]
#[tokio::test]
async fn filters_are_refused_until_all_nodes_have_the_version_that_brings_them() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    for (at, expected) in [(0, Code::Unimplemented), (1, Code::Ok)] {
        assert!(cluster[at].terminate().await.success());
        cluster[at].options.build = Build::Tomorrow;
        cluster[at].start();
        cluster.ready().await;
        let node = channel(cluster[at].address());
        eventually("the node answers as its cluster allows", async || {
            (Box::pin(codes(&node)).await == [expected; 7]).then_some(())
        })
        .await;
    }
}
