//! Requests that are malformed, out of place, or for another consumer group than there is.

use kelda_proto::v1::{
    self,
    ErrorReason::{BatchTooLarge, GroupMismatch, InvalidField, MalformedRecords, UnknownGroup},
    GroupMode::{Log, Queue, QueueByKey},
    SettleAction::{Ack, Extend, Nack},
    reset_offsets_request::Target,
    subscribe_request::Message,
};
use tonic::Status;

use super::{
    calls::*,
    member::{Member, hello},
};
use support::{panics, refusals::assert_invalid_fields};

/// A field, how to set it, and its lowest and highest value.
type Bounds<T> = (&'static str, fn(&mut T, i32), i32, i32);

#[rustfmt::skip]
const HELLO: [Bounds<v1::SubscribeHello>; 10] = [
    ("group", |it, bytes| it.group = text(bytes), 1, 200),
    ("member_id", |it, bytes| it.member_id = text(bytes), 0, 100),
    ("instance_id", |it, bytes| it.instance_id = text(bytes), 0, 100),
    ("rack", |it, bytes| it.rack = text(bytes), 0, 100),
    ("client_version", |it, bytes| it.client_version = text(bytes), 0, 100),
    ("session_timeout_ms", |it, value| it.session_timeout_ms = value, 1000, 3_600_000),
    ("processing_timeout_ms", |it, value| it.processing_timeout_ms = value, 1000, 86_400_000),
    ("revoke_timeout_ms", |it, value| it.revoke_timeout_ms = value, 100, 86_400_000),
    ("partitions_max", |it, value| it.partitions_max = value, 0, 10_000),
    ("format", |it, value| it.format = value, 0, 2),
];

#[rustfmt::skip]
const CONFIG: [Bounds<v1::QueueConfig>; 6] = [
    ("lease_ms", |it, value| it.lease_ms = Some(value), 100, 43_200_000),
    ("attempts_max", |it, value| it.attempts_max = Some(value), 1, 1_000_000),
    ("retry_delay_ms", |it, value| it.retry_delay_ms = Some(value), 0, i32::MAX),
    ("retry_delay_ms_max", |it, value| it.retry_delay_ms_max = Some(value), 0, i32::MAX),
    ("window_records", |it, value| it.window_records = Some(value), 1, 100_000),
    ("breaker_percent", |it, value| it.breaker_percent = Some(value), 0, 100),
];

/// So many letters, or far too many.
fn text(bytes: i32) -> String {
    "x".repeat(usize::try_from(bytes).unwrap_or(10_000))
}

fn with<T>(mut message: T, change: impl FnOnce(&mut T)) -> T {
    change(&mut message);
    message
}

fn assert_invalid<T>(answer: Result<T, Status>, field: &str) {
    assert_invalid_fields(&answer.map(drop).expect_err(field), &[field]);
}

fn any_lease() -> v1::GroupRecords {
    v1::GroupRecords {
        topic: TOPIC.to_owned(),
        lease_id: 1,
        ..Default::default()
    }
}

fn settle(settlements: Vec<v1::Settlement>) -> Message {
    Message::Settle(v1::SubscribeSettle {
        correlation_id: 0,
        settlements,
    })
}

fn commit(offsets: Vec<v1::GroupOffset>) -> Message {
    Message::Commit(v1::SubscribeCommit {
        correlation_id: 0,
        offsets,
    })
}

fn credit(records: i64, bytes: i64) -> Message {
    Message::Credit(v1::Credit { records, bytes })
}

#[tokio::test]
async fn each_field_of_a_hello_is_taken_at_its_bounds_and_named_beyond_them() {
    let (node, _) = start(1, 0).await;
    let open = async |hello| Member::open(&node.channel, Some(Message::Hello(hello))).await;
    for (field, set, low, high) in HELLO {
        for value in [low, high] {
            open(with(hello(Log), |it| set(it, value)))
                .await
                .expect(field);
        }
        for value in [low - 1, high + 1] {
            assert_invalid(
                open(with(hello(Log), |it| set(it, value))).await,
                &format!("hello.{field}"),
            );
        }
    }
    let new = || with(hello(Queue), |it| it.group = "new".to_owned());
    let topics = |count| {
        Some(v1::GroupTopics {
            names: (1..=count).map(text).collect(),
            prefix: String::new(),
        })
    };
    for (field, hello) in [
        ("group", with(new(), |it| it.group = "a b".to_owned())),
        (
            "member_id",
            with(new(), |it| it.member_id = "a/b".to_owned()),
        ),
        (
            "instance_id",
            with(new(), |it| it.instance_id = "é".to_owned()),
        ),
        ("mode", with(new(), |it| it.mode = 4)),
        (
            "format",
            with(new(), |it| it.set_format(v1::RecordFormat::Batches)),
        ),
        ("topics.names", with(new(), |it| it.topics = topics(101))),
        (
            "resume_token",
            with(new(), |it| it.resume_token = "?".to_owned()),
        ),
    ] {
        assert_invalid(open(hello).await, &format!("hello.{field}"));
    }
    assert_fails(
        Group::new(&node.channel, "new").try_describe().await,
        UnknownGroup,
    );
    open(with(new(), |it| it.topics = topics(100)))
        .await
        .unwrap();
}

#[tokio::test]
async fn each_field_of_a_configuration_is_taken_at_its_bounds_and_named_beyond_them() {
    let (node, group) = start(1, 0).await;
    group.create(Queue, patient()).await;
    for (field, set, low, high) in CONFIG {
        let config = |value| Some(with(v1::QueueConfig::default(), |it| set(it, value)));
        for value in [low, high] {
            let updated = group
                .update(|it| it.config = config(value))
                .await
                .expect(field)
                .config
                .unwrap();
            assert_eq!(updated, with(updated, |it| set(it, value)));
        }
        for config in [low - 1, high.wrapping_add(1)].map(config) {
            let field = format!("config.{field}");
            assert_invalid(group.update(|it| it.config = config).await, &field);
            assert_invalid(
                group
                    .receive(with(group.asking(1), |it| it.config = config))
                    .await,
                &field,
            );
            let status =
                Member::refusal(&node.channel, with(hello(Queue), |it| it.config = config)).await;
            assert_invalid_fields(&status, &[&format!("hello.{field}")]);
        }
    }
}

fn malformed_settlements() -> Vec<v1::Settlement> {
    let lease = any_lease();
    vec![
        whole(&lease, v1::SettleAction::Unspecified),
        with(whole(&lease, Ack), |it| it.action = 6),
        part(&lease, -1..1, Ack),
        with(part(&lease, 2..3, Ack), |it| it.ranges[0].end_offset = 1),
        lasting(&lease, Nack, -1),
        with(whole(&lease, Nack), |it| {
            it.duration_ms = Some(366 * 86_400_000 + 1);
        }),
        lasting(&lease, Extend, 99),
        lasting(&lease, Extend, 43_200_001),
    ]
}

#[tokio::test]
async fn a_message_that_is_malformed_or_out_of_place_ends_the_stream() {
    let (node, _) = start(1, 0).await;
    let first = Member::open(&node.channel, Some(credit(1, 0))).await;
    assert_fails(first.map(drop), InvalidField);
    let mut cases = vec![
        (Log, None),
        (Log, Some(Message::Hello(hello(Log)))),
        (Log, Some(credit(-1, 0))),
        (Queue, Some(credit(0, -1))),
        (Log, Some(settle(vec![whole(&any_lease(), Ack)]))),
        (
            Log,
            Some(commit(vec![with(stored(0, 0), |it| {
                it.metadata = text(1025);
            })])),
        ),
        (Queue, Some(commit(vec![stored(0, 0)]))),
        (
            Queue,
            Some(Message::RevokeDone(v1::SubscribeRevokeDone::default())),
        ),
    ];
    cases.extend(
        malformed_settlements()
            .into_iter()
            .map(|it| (Queue, Some(settle(vec![it])))),
    );
    for (number, (mode, message)) in cases.into_iter().enumerate() {
        println!("case {number}");
        let mut member = Member::join(
            &node.channel,
            with(hello(mode), |it| it.group = format!("{mode:?}")),
        )
        .await;
        member.send(message).await;
        assert_reason(&member.error().await, InvalidField);
    }
    panics::assert_none();
}

#[tokio::test]
async fn a_request_with_too_many_items_or_bytes_is_not_decoded() {
    let (node, group) = start(1, 0).await;
    let one = part(&any_lease(), 0..1, Ack);
    let ranges = |count| with(one.clone(), |it| it.ranges = it.ranges.repeat(count));
    let long = with(one.clone(), |it| it.detail = text(1 << 20));
    for (large, unary) in [(ranges(20_010), MalformedRecords), (long, BatchTooLarge)] {
        let mut member = Member::join(&node.channel, hello(Queue)).await;
        member.settle(vec![ranges(19_999)]).await;
        member.send(settle(vec![large.clone()])).await;
        assert_reason(&member.error().await, MalformedRecords);
        assert_fails(group.try_settle(vec![large]).await, unary);
    }
    assert_fails(
        group.commit(vec![stored(0, 0); 20_010]).await,
        MalformedRecords,
    );
}

#[tokio::test]
async fn credits_may_add_up_to_two_to_the_62_and_no_further() {
    let (node, _) = start(1, 0).await;
    for excess in [credit(1, 0), credit(0, 1), credit(i64::MAX, i64::MAX)] {
        let mut member = Member::join(&node.channel, hello(Queue)).await;
        member.send(credit(1 << 61, 1 << 61)).await;
        member.send(credit(1 << 61, 1 << 61)).await;
        member.settle(vec![whole(&any_lease(), Ack)]).await;
        member.send(excess).await;
        assert_reason(&member.error().await, InvalidField);
    }
}

#[tokio::test]
async fn a_malformed_unary_call_is_refused() {
    let (node, group) = start(1, 0).await;
    group.create(Queue, patient()).await;
    for settlement in malformed_settlements() {
        assert_fails(group.try_settle(vec![settlement]).await, InvalidField);
    }
    for (count, wait_ms) in [(-1, -1), (1001, 60_001)] {
        assert_invalid(group.receive(group.asking(count)).await, "records_max");
        assert_invalid(
            group
                .receive(with(group.asking(1), |it| it.wait_ms_max = wait_ms))
                .await,
            "wait_ms_max",
        );
        let request = v1::ListGroupsRequest {
            page_size: count,
            ..Default::default()
        };
        assert_invalid(group.service().list_groups(request).await, "page_size");
    }
    assert_invalid(
        group
            .receive(with(group.asking(1), |it| it.set_mode(Log)))
            .await,
        "mode",
    );
    assert_invalid(group.commit(vec![]).await, "offsets");
    assert_invalid(group.reset(|it| it.target = None).await, "target");
    assert_invalid(
        group.reset(|it| it.target = Some(Target::AgoMs(-1))).await,
        "ago_ms",
    );
    assert_fails(
        group.reset(|it| it.partitions = vec![0]).await,
        InvalidField,
    );
    for answer in calls_that_do_not_create(&Group::new(&node.channel, "")).await {
        assert_invalid(answer, "group");
    }
}

async fn calls_that_do_not_create(group: &Group) -> Vec<Result<(), Status>> {
    vec![
        group.receive(group.asking(1)).await.map(drop),
        group
            .try_settle(vec![whole(&any_lease(), Ack)])
            .await
            .map(drop),
        group.cancel(0).await,
        group
            .update(|it| it.topics = named(&[TOPIC]))
            .await
            .map(drop),
        group.fetch("").await.map(drop),
        group.reset(|_| {}).await.map(drop),
        group.delete().await,
        group.try_describe().await.map(drop),
    ]
}

#[tokio::test]
async fn a_consumer_group_that_does_not_exist_is_unknown_whether_others_exist_or_not() {
    let (node, group) = start(1, 1).await;
    for _ in 0..2 {
        for answer in calls_that_do_not_create(&group).await {
            assert_fails(answer, UnknownGroup);
        }
        let status = Member::refusal(&node.channel, with(hello(Log), |it| it.topics = None)).await;
        assert_reason(&status, UnknownGroup);
        Group::new(&node.channel, "other")
            .create(Queue, patient())
            .await;
    }
}

#[tokio::test]
async fn a_consumer_group_keeps_its_mode_and_gains_no_topic_from_a_refused_call() {
    let (node, queue) = start(1, 1).await;
    queue.create(Queue, patient()).await;
    let log = Group::new(&node.channel, "log");
    Member::join(
        &node.channel,
        with(hello(Log), |it| it.group = log.name.clone()),
    )
    .await
    .leave()
    .await;
    let before = queue.describe().await.group;
    for hello in [
        hello(Log),
        hello(QueueByKey),
        with(hello(Log), |it| it.topics = named(&[TOPIC, "other"])),
    ] {
        assert_reason(&Member::refusal(&node.channel, hello).await, GroupMismatch);
    }
    for answer in [
        queue
            .receive(with(queue.asking(1), |it| it.set_mode(QueueByKey)))
            .await
            .map(drop),
        log.receive(with(log.asking(1), |it| it.topics = named(&["other"])))
            .await
            .map(drop),
        queue.commit(vec![stored(0, 1)]).await,
        queue.fetch("").await.map(drop),
        log.receive(log.asking(1)).await.map(drop),
        log.try_settle(vec![whole(&any_lease(), Ack)])
            .await
            .map(drop),
        log.cancel(0).await,
        log.update(|it| it.paused = Some(true)).await.map(drop),
        log.update(|it| it.config = Some(patient())).await.map(drop),
    ] {
        assert_fails(answer, GroupMismatch);
    }
    assert_eq!(queue.describe().await.group, before);
}
