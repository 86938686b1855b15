//! Offsets of consumer groups in transactions.

use kelda_kafka::consumer::Subscription;

use super::*;

#[tokio::test]
async fn a_staged_offset_is_unstable_until_its_transaction_ends_and_may_be_lower() {
    let (node, mut writer) = start().await;
    assert_eq!(writer.offset(true).await, Ok(-1));
    for (before, staged, end, after) in [(-1, 5, COMMIT, 5), (5, 9, ABORT, 5), (5, 2, COMMIT, 2)] {
        writer.stage(staged - 1).await;
        writer.stage(staged).await;
        assert_eq!(writer.offset(true).await, Err(Code::UNSTABLE_OFFSET_COMMIT));
        assert_eq!(writer.offset(false).await, Ok(before));
        assert_eq!(writer.end(end).await, Code::NONE);
        assert_eq!(writer.offset(false).await, Ok(after));
        assert_eq!(stable_offset(&node, &writer).await, after);
    }
}

async fn join(writer: &mut Writer) -> JoinGroupResponse {
    let subscription = Subscription {
        topics: vec![TOPIC.to_owned()],
        ..Default::default()
    };
    let join = JoinGroupRequest {
        group_id: GROUP.to_owned(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata: subscription.encode(0).unwrap(),
        }],
        ..Default::default()
    };
    writer.kafka.call_in(3, join).await
}

#[tokio::test]
async fn a_new_owner_waits_for_staged_offsets_even_if_it_does_not_ask_for_stable_ones() {
    let (_node, mut writer) = start().await;
    writer.stage(5).await;
    let joined = join(&mut writer).await;
    let sync = SyncGroupRequest {
        group_id: GROUP.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id,
        ..Default::default()
    };
    assert_eq!(writer.kafka.call(sync).await.error_code, Code::NONE);
    assert_eq!(
        writer.offset(false).await,
        Err(Code::COORDINATOR_LOAD_IN_PROGRESS)
    );
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    writer.stage(9).await;
    assert_eq!(writer.offset(false).await, Ok(5));
}

#[tokio::test]
async fn only_a_member_of_the_present_generation_stages_offsets() {
    let (_node, mut writer) = start().await;
    let joined = join(&mut writer).await;
    let (member, generation) = (&*joined.member_id, joined.generation_id);
    assert_eq!(writer.add_group().await, Code::NONE);
    for (member, generation, offset, code) in [
        (member, generation, 1, Code::NONE),
        (member, generation + 1, 2, Code::ILLEGAL_GENERATION),
        ("stranger", generation, 3, Code::UNKNOWN_MEMBER_ID),
    ] {
        assert_eq!(writer.stage_as(member, generation, offset).await, code);
    }
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    assert_eq!(writer.offset(true).await, Ok(1));
}

#[tokio::test]
async fn the_timeout_frees_the_offsets_of_a_dead_producer_also_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let config = || kelda_server::config::Config {
        kafka_port: Some(0),
        ..support::config(Some(directory.path()))
    };
    let node = TestNode::start(config()).await;
    node.create_topic(TOPIC, 1).await;
    let mut writer = Writer::start(Kafka::to(&node).await).await;
    writer.stage(1).await;
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    assert_eq!(writer.init(5000).await, Code::NONE);
    writer.stage(2).await;
    let node = node.restart(config()).await;
    assert_eq!(stable_offset(&node, &writer).await, 1);
    writer.kafka = Kafka::to(&node).await;
    assert_eq!(writer.end(COMMIT).await, Code::INVALID_PRODUCER_EPOCH);
}

async fn stable_offset(node: &TestNode, writer: &Writer) -> i64 {
    let fetch = || async { writer.over(Kafka::to(node).await).offset(true).await.ok() };
    eventually("no offset is staged", fetch).await
}
