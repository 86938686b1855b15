//! Reading in LOG mode: starts, credits, commits, heartbeats and gaps.

use kelda_proto::{
    batch, payload,
    v1::{
        self, ErrorReason,
        GroupMode::{Log, Queue, QueueByKey},
        SettleAction::Ack,
        StartPosition,
        subscribe_request::Message,
    },
};

use super::{
    calls::*,
    member::{Member, hello},
};
use support::record;

#[tokio::test]
async fn three_consumer_groups_read_one_topic_in_three_modes_at_once() {
    let (node, _) = start(1, 0).await;
    let mut members = Vec::new();
    for mode in [Log, Queue, QueueByKey] {
        let hello = v1::SubscribeHello {
            group: format!("{mode:?}"),
            ..hello(mode)
        };
        members.push((mode, Member::join(&node.channel, hello).await));
    }
    produce(&node.channel, TOPIC, 0, ["a", "b", "c"].map(keyed).to_vec()).await;
    for (mode, member) in &mut members {
        assert_eq!(member.welcome.mode(), *mode);
        let messages = member.take(3).await;
        assert_eq!(values(&messages), ["a", "b", "c"]);
        let count = i32::from(*mode != Log);
        assert_eq!(deliveries(&messages), [(0, count), (1, count), (2, count)]);
        if *mode != Log {
            assert_eq!(member.settle(all(&messages, Ack)).await, taken(3));
        }
    }
}

#[tokio::test]
async fn the_welcome_tells_the_member_its_id_its_times_and_the_limits() {
    let (node, _) = start(1, 0).await;
    let hello = v1::SubscribeHello {
        member_id: "host".to_owned(),
        ..hello(v1::GroupMode::Unspecified)
    };
    let first = Member::join(&node.channel, hello.clone()).await.welcome;
    let second = Member::join(&node.channel, hello).await.welcome;
    assert!(first.member_id.starts_with("host") && second.member_id.starts_with("host"));
    assert_ne!(first.member_id, second.member_id);
    assert!(first.epoch < second.epoch);
    assert_eq!(
        (first.mode(), first.resumed, first.config),
        (Log, false, None)
    );
    assert!((1..=4000).contains(&first.heartbeat_interval_ms));
    assert!((first.heartbeat_interval_ms * 2..=9000).contains(&first.silence_ms_max));
    let limits = v1::GroupLimits {
        members_max: 1000,
        partitions_max: 10_000,
        request_bytes_max: 1 << 20,
        request_items_max: 20_000,
    };
    assert_eq!(first.limits, Some(limits));
}

#[tokio::test]
async fn only_a_new_consumer_group_starts_where_the_hello_says() {
    let (node, _) = start(1, 0).await;
    node.produce_at(TOPIC, 0, &[100, 200, 300]).await;
    let mut cases = Vec::new();
    for mode in [Log, Queue] {
        let starts = [
            None,
            Some(StartPosition::at(1)),
            Some(StartPosition::at_time_ms(250)),
            Some(StartPosition::latest()),
        ];
        for (first, start) in (0..).zip(starts) {
            let hello = v1::SubscribeHello {
                group: format!("{mode:?}{first}"),
                start,
                ..hello(mode)
            };
            Member::join(&node.channel, hello.clone())
                .await
                .leave()
                .await;
            cases.push((hello, first));
        }
    }
    node.produce_at(TOPIC, 0, &[400, 500]).await;
    for (mut hello, first) in cases {
        hello.start = Some(StartPosition::at(4));
        let mut member = Member::join(&node.channel, hello).await;
        assert_eq!(offsets(&member.take(1).await), [first]);
    }
}

#[tokio::test]
async fn a_stream_starts_without_credit_and_credits_add_up() {
    let (node, _) = start(1, 20).await;
    for mode in [Log, Queue] {
        let hello = v1::SubscribeHello {
            group: format!("{mode:?}"),
            ..hello(mode)
        };
        let mut member = Member::join(&node.channel, hello).await;
        assert_eq!(offsets(&member.take(1).await), [0]);
        member.credit(2).await;
        member.credit(3).await;
        let mut messages = Vec::new();
        while offsets(&messages).len() < 5 {
            let message = member.records().await;
            assert_eq!(message.first_offset, message.records[0].offset);
            assert_eq!(
                message.credit.unwrap().records,
                message.records.len() as i64
            );
            messages.push(message);
        }
        assert_eq!(offsets(&messages), [1, 2, 3, 4, 5]);
        assert_eq!(offsets(&member.take(2).await), [6, 7]);
        member.leave().await;
        member.assert_no_records();
    }
}

#[tokio::test]
async fn a_credit_of_bytes_is_overdrawn_by_one_record_at_most() {
    let (node, _) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, vec![record(&"x".repeat(1000)); 20]).await;
    for mode in [Log, Queue] {
        let hello = v1::SubscribeHello {
            group: format!("{mode:?}"),
            ..hello(mode)
        };
        let mut member = Member::join(&node.channel, hello).await;
        let mut credit = v1::Credit {
            records: 100,
            bytes: 1,
        };
        for offset in 0..3 {
            member.send(Message::Credit(credit)).await;
            let message = member.records().await;
            credit = message.credit.unwrap();
            assert!((1000..1100).contains(&credit.bytes), "{credit:?}");
            assert_eq!(offsets(&[message]), [offset]);
        }
        member.leave().await;
        member.assert_no_records();
    }
}

#[tokio::test]
async fn a_message_has_about_a_mebibyte_at_most() {
    let (node, group) = start(1, 0).await;
    for _ in 0..6 {
        produce(&node.channel, TOPIC, 0, vec![record(&"x".repeat(400_000))]).await;
    }
    for mode in [Log, Queue] {
        let hello = v1::SubscribeHello {
            group: format!("{mode:?}"),
            ..hello(mode)
        };
        let messages = Member::join(&node.channel, hello).await.take(6).await;
        assert!(messages.iter().all(|it| it.records.len() <= 3));
    }
    group.create(Queue, patient()).await;
    let request = v1::ReceiveRequest {
        wait_ms_max: 30_000,
        ..group.asking(6)
    };
    let leases = group.receive(request).await.unwrap().leases;
    assert!((1..=3).contains(&offsets(&leases).len()));
}

#[tokio::test]
async fn a_packed_batch_comes_whole_and_untouched_and_a_queue_unpacks_it() {
    let (node, _) = start(1, 0).await;
    let packed = batch::pack(&numbered(5), v1::Compression::Zstd).unwrap();
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: payload::batch(packed.clone()),
        ..Default::default()
    };
    for _ in 0..2 {
        node.produce().produce(request.clone()).await.unwrap();
    }
    let hello = v1::SubscribeHello {
        format: v1::RecordFormat::Batches.into(),
        start: Some(StartPosition::at(2)),
        ..hello(Log)
    };
    let mut member = Member::join(&node.channel, hello).await;
    member.credit(1).await;
    let message = member.records().await;
    assert_eq!((message.first_offset, message.next_offset), (2, 5));
    assert_eq!((message.records.len(), message.batches.len()), (0, 1));
    assert_eq!(message.batches[0].batch, Some(packed));
    member.send(message.credit.map(Message::Credit)).await;
    assert_eq!(member.records().await.batches[0].base_offset, 5);

    let queue = Group::new(&node.channel, "queue");
    queue.create(Queue, patient()).await;
    assert_eq!(values(&queue.take(3).await), ["0", "1", "2"]);
    assert_eq!(values(&queue.take(3).await), ["3", "4", "0"]);
}

#[tokio::test]
async fn the_next_owner_starts_at_the_highest_commit_and_gets_its_metadata() {
    let (node, group) = start(1, 10).await;
    let mut first = Member::join(&node.channel, hello(Log)).await;
    let message = first.take(6).await.pop().unwrap();
    assert!(
        !first.kept.is_empty(),
        "the assignment comes before the records"
    );
    let partition = first.owns(1).await.remove(0);
    assert_eq!(
        (&*message.topic, message.epoch, message.next_offset),
        (TOPIC, partition.epoch, 6)
    );
    let metadata = "m".repeat(1024);
    let noted = v1::GroupOffset {
        metadata: metadata.clone(),
        ..owned(&partition, 4)
    };
    // It waits for no answer.
    for (correlation_id, offset) in [
        (9, owned(&partition, 1)),
        (3, noted),
        (7, owned(&partition, 2)),
    ] {
        first
            .send(Message::Commit(v1::SubscribeCommit {
                correlation_id,
                offsets: vec![offset],
            }))
            .await;
    }
    first.leave().await;
    for correlation_id in [9, 3, 7] {
        assert_eq!(
            first.confirm().await,
            v1::SubscribeConfirm {
                correlation_id,
                outcome: Some(taken(1))
            }
        );
    }
    let mut second = Member::join(&node.channel, hello(Log)).await;
    let next = second.owns(1).await.remove(0);
    assert_eq!((next.offset, &next.metadata), (Some(4), &metadata));
    assert!(next.epoch > partition.epoch);
    assert_eq!(offsets(&second.take(2).await), [4, 5]);
    assert_eq!(
        group.fetch("").await.unwrap(),
        [v1::GroupOffset {
            metadata,
            ..stored(0, 4)
        }]
    );
}

#[tokio::test]
async fn each_offset_of_a_commit_is_taken_or_refused_by_itself() {
    let (node, group) = start(1, 10).await;
    trim(&node, TOPIC, 3).await.unwrap();
    let mut member = Member::join(&node.channel, hello(Log)).await;
    let partition = member.owns(1).await.remove(0);
    let outcome = member
        .commit([11, 2, 5].map(|it| owned(&partition, it)).to_vec())
        .await;
    assert_outcome(&outcome, 1, &[0, 1], ErrorReason::OffsetOutOfRange);
    let in_epoch = |epoch| v1::GroupOffset {
        epoch,
        ..stored(0, 9)
    };
    let mixed = vec![
        owned(&partition, 6),
        in_epoch(partition.epoch + 1),
        owned(&partition, 11),
        in_epoch(0),
    ];
    assert_outcome(
        &member.commit(mixed).await,
        1,
        &[1, 2, 3],
        ErrorReason::StaleEpoch,
    );
    let mut other = Member::join(&node.channel, hello(Log)).await;
    assert_outcome(
        &other.commit(vec![owned(&partition, 9)]).await,
        0,
        &[0],
        ErrorReason::StaleEpoch,
    );
    assert_eq!(group.fetch(TOPIC).await.unwrap(), [stored(0, 6)]);
    // The end is that of now, not the one that the stream has seen.
    produce(&node.channel, TOPIC, 0, numbered(1)).await;
    assert_eq!(member.commit(vec![owned(&partition, 11)]).await, taken(1));
}

#[tokio::test]
async fn an_owner_is_told_of_records_that_were_deleted_before_it_read_them() {
    let (node, group) = start(1, 10).await;
    group.commit(vec![stored(0, 2)]).await.unwrap();
    trim(&node, TOPIC, 7).await.unwrap();
    let mut member = Member::join(&node.channel, hello(Log)).await;
    assert_eq!(offsets(&member.take(3).await), [7, 8, 9]);
    assert_eq!(
        member.gap().await,
        v1::GroupGap {
            topic: TOPIC.to_owned(),
            partition: 0,
            from_offset: 2,
            to_offset: 7,
            damaged: false
        }
    );
}

#[tokio::test]
async fn partitions_with_a_backlog_share_a_large_credit() {
    let (node, _) = start(4, 0).await;
    for partition in 0..4 {
        produce(&node.channel, TOPIC, partition, numbered(4000)).await;
    }
    let mut member = Member::join(&node.channel, hello(Log)).await;
    // A heartbeat names the partitions that are open.
    while member.heartbeat().await.positions.len() < 4 {}
    let mut counts = [0; 4];
    for records in member.take(4000).await {
        counts[records.partition as usize] += records.records.len();
    }
    assert!(counts.iter().all(|count| *count >= 500), "{counts:?}");
}
