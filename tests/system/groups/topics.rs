//! Topics that come, grow and go under a consumer group, and the broker's own topic.

use kelda_proto::{
    GROUPS_TOPIC, payload,
    v1::{
        self, ErrorReason,
        GroupMode::{Log, Queue},
        SettleAction::Ack,
    },
};

use super::{
    calls::*,
    member::{Member, hello},
};
use support::TestNode;

#[tokio::test]
async fn later_topics_and_partitions_are_read_from_their_first_record() {
    for mode in [Log, Queue] {
        let node = TestNode::ephemeral().await;
        let hello = v1::SubscribeHello {
            start: Some(v1::StartPosition::latest()),
            ..hello(mode)
        };
        let mut member = Member::join(&node.channel, hello.clone()).await;
        node.create_topic(TOPIC, 1).await;
        for partition in 0..3 {
            // The last one is added while there is no member.
            if partition == 2 {
                member.leave().await;
            }
            if partition > 0 {
                let request = v1::AddPartitionsRequest {
                    name: TOPIC.to_owned(),
                    partition_count: partition + 1,
                    topic_id: None,
                };
                node.topics().add_partitions(request).await.unwrap();
            }
            produce(&node.channel, TOPIC, partition, numbered(1)).await;
            if partition < 2 {
                let message = member.take_one().await;
                assert_eq!((message.partition, message.first_offset), (partition, 0));
            }
        }
        let messages = Member::join(&node.channel, hello).await.take(3).await;
        assert!(messages.iter().any(|it| it.partition == 2));
    }
}

#[tokio::test]
async fn a_deleted_topic_takes_its_offsets_along_and_its_successor_is_new() {
    let (node, group) = start(1, 3).await;
    let mut member = Member::join(&node.channel, hello(Log)).await;
    let old = member.owns(1).await.remove(0);
    member.take(3).await;
    member.commit(vec![owned(&old, 2)]).await;
    member.credit(1).await;
    delete_topic(&node, TOPIC).await.unwrap();
    member.owns(0).await;
    assert_eq!(group.fetch("").await.unwrap(), []);
    assert_outcome(
        &member.commit(vec![owned(&old, 3)]).await,
        0,
        &[0],
        ErrorReason::StaleEpoch,
    );
    let topic = node.create_topic(TOPIC, 1).await;
    node.produce_values(TOPIC, &["new", "b", "c"]).await;
    let new = member.owns(1).await.remove(0);
    assert_eq!((new.topic_id, new.offset), (topic.id, None));
    assert_eq!(values(&[member.records().await]), ["new"]);
    assert_outcome(
        &member.commit(vec![owned(&old, 3)]).await,
        0,
        &[0],
        ErrorReason::StaleEpoch,
    );
}

#[tokio::test]
async fn a_deleted_topic_takes_its_leases_along() {
    let (node, group) = start(1, 3).await;
    group.create(Queue, patient()).await;
    let old = group.take_one().await;
    delete_topic(&node, TOPIC).await.unwrap();
    assert_eq!(group.describe().await.partitions, []);
    node.create_topic(TOPIC, 1).await;
    node.produce_values(TOPIC, &["new"]).await;
    let new = group.take(1).await;
    assert_eq!(
        (values(&new), deliveries(&new)),
        (vec!["new".to_owned()], vec![(0, 1)])
    );
    assert_fails(
        group.try_settle(vec![part(&old, 0..1, Ack)]).await,
        ErrorReason::LeaseLost,
    );
    group.settle(&new, Ack).await;
    group.delete().await.unwrap();
}

#[tokio::test]
async fn a_prefix_selects_present_and_later_topics_but_no_dead_letters_and_not_the_brokers_own() {
    let (node, _) = start(1, 0).await;
    for name in ["_a", "_a.dlq", "b_"] {
        node.create_topic(name, 1).await;
    }
    let topics = Some(v1::GroupTopics {
        names: vec![TOPIC.to_owned()],
        prefix: "_".to_owned(),
    });
    let mut member = Member::join(
        &node.channel,
        v1::SubscribeHello {
            topics,
            ..hello(Log)
        },
    )
    .await;
    assert_eq!(member.assign().await.partitions.len(), 2);
    node.create_topic("_b", 1).await;
    let names: Vec<_> = member
        .owns(3)
        .await
        .into_iter()
        .map(|it| it.topic)
        .collect();
    assert_eq!(names, ["_a", "_b", TOPIC]);
    node.produce_values("_b", &["x"]).await;
    assert_eq!(member.take_one().await.topic, "_b");
}

#[tokio::test]
async fn an_update_of_topics_reads_new_ones_from_their_start_and_forgets_those_it_drops() {
    let (node, group) = start(1, 3).await;
    node.create_topic("other", 1).await;
    node.produce_values("other", &["x"]).await;
    group.commit(vec![stored(0, 3)]).await.unwrap();
    Member::join(&node.channel, hello(Log)).await.leave().await;
    let following = v1::SubscribeHello {
        topics: None,
        ..hello(Log)
    };
    let mut member = Member::join(&node.channel, following).await;
    group
        .update(|it| it.topics = named(&[TOPIC, "other"]))
        .await
        .unwrap();
    assert_eq!(values(&member.take(1).await), ["x"]);
    assert_eq!(group.fetch(TOPIC).await.unwrap(), [stored(0, 3)]);
    for names in [&["other"][..], &[TOPIC, "other"]] {
        assert_eq!(
            group
                .update(|it| it.topics = named(names))
                .await
                .unwrap()
                .topics,
            named(names)
        );
    }
    assert_eq!(values(&member.take(1).await), ["0"]);
    // The order of names does not matter.
    Member::join(
        &node.channel,
        v1::SubscribeHello {
            topics: named(&["other", TOPIC]),
            ..hello(Log)
        },
    )
    .await;
}

#[tokio::test]
async fn clients_see_the_topic_of_consumer_groups_and_cannot_use_it() {
    let (node, group) = start(1, 1).await;
    let name = || GROUPS_TOPIC.to_owned();
    let create = v1::CreateTopicRequest {
        name: name(),
        ..Default::default()
    };
    assert_fails(
        node.topics().create_topic(create).await,
        ErrorReason::InvalidField,
    );
    group.commit(vec![stored(0, 1)]).await.unwrap();
    let listed = node
        .topics()
        .list_topics(v1::ListTopicsRequest::default())
        .await
        .unwrap();
    let own = listed.into_inner().topics.remove(0);
    assert_eq!((own.name, own.partition_count), (name(), 16));

    let produce = v1::ProduceRequest {
        topic: name(),
        payload: payload::records(numbered(1)),
        ..Default::default()
    };
    let fetch = v1::FetchRequest {
        topic: name(),
        ..Default::default()
    };
    let add = v1::AddPartitionsRequest {
        name: name(),
        partition_count: 17,
        topic_id: None,
    };
    let update = v1::UpdateTopicRequest {
        name: name(),
        partition_count: 17,
        ..Default::default()
    };
    let hello = v1::SubscribeHello {
        group: "spy".to_owned(),
        topics: named(&[GROUPS_TOPIC]),
        ..hello(Log)
    };
    for answer in [
        node.produce().produce(produce).await.map(drop),
        node.consume().fetch(fetch).await.map(drop),
        node.topics().add_partitions(add).await.map(drop),
        node.topics().update_topic(update).await.map(drop),
        trim(&node, GROUPS_TOPIC, 0).await,
        delete_topic(&node, GROUPS_TOPIC).await,
        group
            .commit(vec![v1::GroupOffset {
                topic: name(),
                ..stored(0, 0)
            }])
            .await,
        Err(Member::refusal(&node.channel, hello).await),
    ] {
        assert_fails(answer, ErrorReason::InvalidField);
    }
    assert_eq!(group.fetch("").await.unwrap(), [stored(0, 1)]);
}
