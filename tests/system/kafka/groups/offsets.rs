//! Committing, fetching and deleting offsets.

use kelda_kafka::{ErrorCode, messages::*};
use support::kafka::{self, Kafka};

use super::member::*;

#[tokio::test]
async fn a_client_without_membership_stores_any_offset_while_there_are_no_members() {
    let (node, mut tool) = start().await;
    assert_eq!(tool.committed().await, Ok(-1));
    assert_eq!(tool.delete_offset().await, ErrorCode::GROUP_ID_NOT_FOUND);
    for offset in [99, 0, -1, 5] {
        assert_eq!(tool.commit(offset).await, OK);
        assert_eq!(tool.committed().await, Ok(offset));
    }
    let mut member = Member::of(&node).await;
    member.lead().await;
    assert_eq!(tool.commit(6).await, ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(
        tool.delete_offset().await,
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
    );
    member.leave().await;
    assert_eq!(tool.delete_offset().await, OK);
    assert_eq!(tool.committed().await, Ok(-1));
}

#[tokio::test]
async fn each_offset_of_a_commit_has_its_own_outcome() {
    let (_node, mut tool) = start().await;
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    let cases = [
        ((TOPIC, 0, 1, 4097), ErrorCode::OFFSET_METADATA_TOO_LARGE),
        ((TOPIC, 0, i64::MAX, 0), ErrorCode::OFFSET_OUT_OF_RANGE),
        (("not valid", 0, 1, 0), unknown),
        ((TOPIC, 1, 3, 4096), OK),
        ((TOPIC, 2, 1, 0), unknown),
        ((TOPIC, -1, 1, 0), unknown),
        (("__groups", 0, 1, 0), unknown),
    ];
    assert_eq!(
        tool.commit_all(&cases.map(|it| it.0)).await,
        cases.map(|it| it.1)
    );
    let all = OffsetFetchRequest {
        group_id: GROUP.to_owned(),
        ..Default::default()
    };
    let stored = OffsetFetchResponsePartition {
        partition_index: 1,
        committed_offset: 3,
        metadata: Some("m".repeat(4096)),
        ..Default::default()
    };
    assert_eq!(tool.kafka.call(all).await.topics[0].partitions, [stored]);
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_that_were_given_up_at_a_frozen_node_do_not_move_the_offset_back() {
    let mut cluster = kafka::cluster(1, &[]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let address = kafka::addresses(&cluster)[0];
    let mut tool = Member::new(Kafka::connect(address).await);
    assert_eq!(tool.commit(9).await, OK);
    cluster.nodes()[0].pause();
    for offset in 1..4 {
        tool.kafka
            .send(tool.committing(&[(TOPIC, 0, offset, 0)]))
            .await;
    }
    tool.kafka = Kafka::connect(address).await;
    cluster.nodes()[0].resume();
    let is_refused = async || {
        cluster[0]
            .log()
            .contains("has a higher offset")
            .then_some(())
    };
    support::wait::eventually("the commit is refused", is_refused).await;
    assert_eq!(tool.committed().await, Ok(9));
}
