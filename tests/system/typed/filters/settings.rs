//! How a consumer group gets its filter, and the schemas of its topics.

use super::*;

#[tokio::test]
async fn a_filter_must_fit_every_topic_and_a_refusal_changes_nothing() {
    let (node, group) = start(1, 0).await;
    create_typed(&node.channel, "sums", 1, order_schema_with("total", "sum")).await;
    let joining = |topics: &[&str], filter: &str| v1::SubscribeHello {
        topics: named(topics),
        filter: filter.to_owned(),
        ..hello(GroupMode::Queue)
    };
    let status = Member::refusal(&node.channel, joining(&[TOPIC, "sums"], LARGE)).await;
    assert!(status.message().contains("topic sums"), "{status:?}");
    assert_reason(
        &Member::refusal(&node.channel, joining(&["absent"], "1 +")).await,
        ErrorReason::InvalidFilter,
    );
    assert_fails(group.try_describe().await, ErrorReason::UnknownGroup);
    create(&node.channel, GroupMode::Queue).await;
    assert_reason(
        &Member::refusal(&node.channel, joining(&["sums"], "")).await,
        ErrorReason::InvalidFilter,
    );
    assert_reason(
        &Member::refusal(&node.channel, joining(&[TOPIC], "true")).await,
        ErrorReason::GroupMismatch,
    );
    assert_fails(
        group.update(|it| it.topics = named(&["sums"])).await,
        ErrorReason::InvalidFilter,
    );
    assert_fails(set_filter(&group, "1 +").await, ErrorReason::InvalidFilter);
    let settings = group.describe().await.group.unwrap();
    assert_eq!(
        (&*settings.filter, settings.topics),
        (LARGE, named(&[TOPIC]))
    );
    group
        .update(|it| (it.topics, it.filter) = (named(&["sums"]), Some("value.sum > 1".to_owned())))
        .await
        .unwrap();
    assert_fails(set_filter(&group, LARGE).await, ErrorReason::InvalidFilter);
}

#[tokio::test]
async fn each_topic_is_filtered_by_its_own_schema_and_waits_while_that_does_not_fit() {
    for mode in [GroupMode::Log, GroupMode::Queue] {
        let (node, _) = start_with("-+").await;
        let channel = &node.channel;
        let topics = Some(v1::GroupTopics {
            names: Vec::new(),
            prefix: TOPIC.to_owned(),
        });
        let mut member = Member::join(
            channel,
            v1::SubscribeHello {
                topics,
                processing_timeout_ms: 4000,
                ..filtering(mode)
            },
        )
        .await;
        member.credit(9).await;
        assert_eq!(offsets(&[member.records().await]), [1]);
        create_typed(
            channel,
            "orders.eu",
            1,
            order_schema_with("int64 total", "// int64 total"),
        )
        .await;
        produce(channel, "orders.eu", 0, vec![order("a", 0)]).await;
        while !member.throttled().await.message.contains("total") {}
        for (topic, offset, version) in [(TOPIC, 3, 1), ("orders.eu", 2, 2)] {
            force_schema(channel, topic, order_schema()).await;
            produce(channel, topic, 0, vec![order("b", 5), order("c", 500)]).await;
            let message = member.records().await;
            assert_eq!(
                (
                    &*message.topic,
                    offsets_of(&message.records),
                    message.schema_version
                ),
                (topic, vec![offset], version)
            );
        }
    }
}
