//! Commits, acks and dead letters in transactions.

use std::ops::Range;

use futures::future::join_all;
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{
        CoordinateRequest, GroupShare, GroupStage, TransactionId, coordinate_request::Call,
        coordinate_response::Answer,
    },
    partitioner::partition_for_key,
    v1::{
        self, ErrorReason,
        GroupMode::{Log, Queue},
        SettleAction::{Ack, Nack, Reject},
        TransactAck, TransactCommit, TransactRequest,
        transaction_service_client::TransactionServiceClient,
    },
};
use tonic::Status;

use super::{
    calls::*,
    dead_letters::{DEAD, list, raw},
    member::{Member, hello},
};
use support::{
    TestNode, assert_refused,
    cluster::Cluster,
    connect, consume_service,
    pages::metric,
    wait::{eventually, soon},
};

const RESULTS: &str = "results";

async fn pipeline(record_count: usize) -> (TestNode, Group) {
    let (node, group) = start(1, record_count).await;
    node.create_topic(RESULTS, 1).await;
    (node, group)
}

fn ack(lease: &v1::GroupRecords, offsets: Range<i64>, token: &str) -> TransactAck {
    TransactAck {
        group: GROUP.to_owned(),
        topic: TOPIC.to_owned(),
        partition: lease.partition,
        lease_id: lease.lease_id,
        ranges: part(lease, offsets, Ack).ranges,
        resume_token: token.to_owned(),
    }
}

fn commit(offsets: Range<i64>, epoch: u64, token: &str) -> TransactCommit {
    TransactCommit {
        group: GROUP.to_owned(),
        topic: TOPIC.to_owned(),
        from_offset: offsets.start,
        offset: offsets.end,
        epoch,
        resume_token: token.to_owned(),
        ..Default::default()
    }
}

/// With one result.
fn request(commits: &[TransactCommit], acks: &[TransactAck]) -> TransactRequest {
    TransactRequest {
        appends: vec![v1::TransactAppend {
            topic: RESULTS.to_owned(),
            records: numbered(1),
            ..Default::default()
        }],
        commits: commits.to_vec(),
        acks: acks.to_vec(),
        ..Default::default()
    }
}

/// The same with a condition that fails, so that it is aborted after its input was pinned.
fn doomed(commits: &[TransactCommit], acks: &[TransactAck]) -> TransactRequest {
    let condition = v1::TransactCondition {
        topic: RESULTS.to_owned(),
        partition: Some(0),
        condition: Some(v1::transact_condition::Condition::IfEndOffset(999)),
        ..Default::default()
    };
    TransactRequest {
        conditions: vec![condition],
        ..request(commits, acks)
    }
}

async fn transact(group: &Group, request: TransactRequest) -> Result<(), Status> {
    let mut service = TransactionServiceClient::new(group.channel.clone());
    service.transact(request).await.map(drop)
}

#[track_caller]
fn assert_item(response: Result<(), Status>, reason: ErrorReason, item: &str) {
    let status = response.expect_err("it is refused");
    assert_eq!(
        assert_refused(&status, reason.meaning().code, reason)["item"],
        item
    );
}

#[tokio::test]
async fn of_many_transactions_with_the_same_ack_one_commits() {
    let (node, group) = pipeline(2).await;
    group.create(Queue, patient()).await;
    let [first, second] = [group.take_one().await, group.take_one().await];
    let acks = [ack(&second, 1..2, ""), ack(&first, 0..1, "")];
    let mut responses = join_all((0..8).map(|_| transact(&group, request(&[], &acks[1..])))).await;
    responses.retain(Result::is_err);
    assert_eq!(responses.len(), 7);
    for response in responses {
        assert_item(response, ErrorReason::AlreadySettled, "acks[0]");
    }
    assert_item(
        transact(&group, request(&[], &acks)).await,
        ErrorReason::AlreadySettled,
        "acks[1]",
    );
    assert_eq!(raw(&node, RESULTS).await.len(), 1);
    assert_eq!(counts(&group.describe().await).acked, 1);
}

#[tokio::test]
async fn a_member_can_nack_right_after_an_abort_and_learns_the_outcome_after_it_has_left() {
    let (node, group) = pipeline(1).await;
    group.create(Queue, patient()).await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    let (lease, token) = (member.take_one().await, member.welcome.resume_token.clone());
    let aborted = transact(&group, doomed(&[], &[ack(&lease, 0..1, &token)])).await;
    assert_item(
        aborted,
        ErrorReason::ExpectedOffsetMismatch,
        "conditions[0]",
    );
    assert_eq!(member.settle(vec![whole(&lease, Nack)]).await, taken(1));
    let again = member.take_one().await;
    for lost in [ack(&lease, 0..1, &token), ack(&again, 0..1, "")] {
        assert_item(
            transact(&group, request(&[], &[lost])).await,
            ErrorReason::LeaseLost,
            "acks[0]",
        );
    }
    let done = request(&[], &[ack(&again, 0..1, &token)]);
    transact(&group, done.clone()).await.unwrap();
    member.leave().await;
    assert_item(
        transact(&group, done.clone()).await,
        ErrorReason::AlreadySettled,
        "acks[0]",
    );
    group.delete().await.unwrap();
    assert_item(
        transact(&group, done).await,
        ErrorReason::LeaseLost,
        "acks[0]",
    );
    assert_eq!(raw(&node, RESULTS).await.len(), 1);
}

#[tokio::test]
async fn a_reader_commits_without_a_member_also_records_that_were_trimmed_meanwhile() {
    let (node, group) = pipeline(5).await;
    let first = [commit(0..2, 0, "")];
    transact(&group, doomed(&first, &[])).await.unwrap_err();
    assert_fails(group.try_describe().await, ErrorReason::UnknownGroup);
    trim(&node, TOPIC, 4).await.unwrap();
    transact(&group, request(&first, &[])).await.unwrap();
    for (offsets, reason) in [
        (1..5, ErrorReason::AlreadySettled),
        (2..6, ErrorReason::OffsetOutOfRange),
    ] {
        assert_item(
            transact(&group, request(&[commit(offsets, 0, "")], &[])).await,
            reason,
            "commits[0]",
        );
    }
    let overlapping = transact(&group, request(&[commit(0..5, 0, "")], &[])).await;
    assert!(overlapping.unwrap_err().message().contains("from_offset 0"));
    assert_eq!(group.fetch("").await.unwrap(), [stored(0, 2)]);
    assert_eq!(raw(&node, RESULTS).await.len(), 1);
}

#[tokio::test]
async fn the_offset_passes_unmatched_records_after_a_transaction() {
    let (node, group) = pipeline(0).await;
    produce(&node.channel, TOPIC, 0, ["b", "a", "b"].map(keyed).into()).await;
    let filter = r#"key == "a""#.to_owned();
    let mut member = Member::join(
        &node.channel,
        v1::SubscribeHello {
            filter,
            ..hello(Log)
        },
    )
    .await;
    member.credit(9).await;
    let epoch = member.records().await.epoch;
    group
        .until("the stream has reported both", |it| {
            counts(it).filtered == 2
        })
        .await;
    let done = request(&[commit(1..2, epoch, &member.welcome.resume_token)], &[]);
    transact(&group, done.clone()).await.unwrap();
    group
        .until("it has no lag", |it| position(it) == (3, 3, 0))
        .await;
    delete_topic(&node, TOPIC).await.unwrap();
    assert_item(
        transact(&group, done).await,
        ErrorReason::StaleEpoch,
        "commits[0]",
    );
}

#[tokio::test]
async fn transactions_count_as_work_against_the_processing_timeout() {
    let (node, group) = pipeline(100).await;
    transact(&group, request(&[], &[])).await.unwrap();
    let hurried = v1::SubscribeHello {
        processing_timeout_ms: 4000,
        ..hello(Log)
    };
    let mut member = Member::join(&node.channel, hurried).await;
    let epoch = member.take(10).await[0].epoch;
    // Records wait for credit all the time, and four heartbeats take one timeout.
    for offset in 0..7 {
        member.heartbeat().await;
        let done = commit(offset..offset + 1, epoch, &member.welcome.resume_token);
        transact(&group, request(&[done], &[])).await.unwrap();
    }
}

#[tokio::test]
async fn wrong_fields_of_commits_and_acks_are_named() {
    let (_node, group) = pipeline(3).await;
    let acking = |offsets, token| ack(&v1::GroupRecords::default(), offsets, token);
    let unnamed = TransactAck {
        ranges: Vec::new(),
        ..acking(0..1, "")
    };
    let wordy = TransactCommit {
        metadata: "x".repeat(1025),
        ..commit(0..1, 0, "")
    };
    let cases = [
        (request(&[], &[unnamed]), "acks[0].ranges"),
        (request(&[], &[acking(-1..1, "")]), "acks[0].ranges[0]"),
        (
            request(&[], &[acking(1..2, ""), acking(0..3, "")]),
            "acks[1].ranges[0]",
        ),
        (
            request(&[], &[acking(0..1, "nonsense")]),
            "acks[0].resume_token",
        ),
        (
            request(&[], &[acking(0..1, "a:1:1"), acking(1..2, "")]),
            "acks[1].resume_token",
        ),
        (
            request(&[commit(0..1, 0, "")], &[acking(0..1, "")]),
            "acks[0].group",
        ),
        (
            request(&[commit(-1..1, 0, "")], &[]),
            "commits[0].from_offset",
        ),
        (request(&[commit(0..0, 0, "")], &[]), "commits[0].offset"),
        (
            request(&[commit(0..1, 7, "")], &[]),
            "commits[0].resume_token",
        ),
        (
            request(&[commit(0..1, 0, ""), commit(1..2, 0, "")], &[]),
            "commits[1].partition",
        ),
        (request(&[wordy], &[]), "commits[0].metadata"),
    ];
    for (request, field) in cases {
        let status = transact(&group, request).await.expect_err(field);
        let metadata = assert_refused(
            &status,
            tonic::Code::InvalidArgument,
            ErrorReason::InvalidField,
        );
        assert_eq!(metadata["fields"], field);
    }
}

async fn restart(cluster: &mut Cluster) -> Group {
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    let group = Group::new(&connect(cluster[0].address()).await, GROUP);
    eventually("it has a coordinator", async || {
        group
            .service()
            .list_groups(v1::ListGroupsRequest::default())
            .await
            .ok()
    })
    .await;
    group
}

/// Sends the coordinator a stage as it would arrive from a home that has crashed.
async fn stage_late(cluster: &Cluster, number: u64) {
    let stage = GroupStage {
        transaction: Some(TransactionId {
            home: 0,
            tenure: 0,
            number,
        }),
        share: Some(GroupShare {
            commits: [(0, commit(1..2, 0, ""))].into(),
            ..Default::default()
        }),
    };
    let call = CoordinateRequest {
        partition: partition_for_key(GROUP.as_bytes(), 16).cast_signed(),
        group: GROUP.to_owned(),
        call: Some(Call::Stage(stage)),
        ..Default::default()
    };
    let call = cluster[0].peer_request(cluster.ids().await[0], call);
    let answer = cluster[0]
        .peer_service()
        .coordinate(call)
        .await
        .expect("answered")
        .into_inner()
        .answer;
    assert!(
        matches!(answer, Some(Answer::Stage(it)) if it.number > 0),
        "{answer:?}"
    );
}

#[tokio::test]
async fn an_abandoned_stage_ends_also_in_a_consumer_group_that_nobody_calls() {
    let mut cluster = Cluster::start(1).await;
    let group = Group::new(&connect(cluster[0].address()).await, GROUP);
    for topic in [TOPIC, RESULTS] {
        cluster.create_topic(topic, 1, 1).await;
    }
    produce(&group.channel, TOPIC, 0, numbered(2)).await;
    transact(&group, request(&[commit(0..1, 0, "")], &[]))
        .await
        .unwrap();
    stage_late(&cluster, 1).await;
    let mut member = Member::join(&group.channel, hello(Log)).await;
    assert_eq!(member.owns(1).await[0].offset, Some(1));
    member.leave().await;
    stage_late(&cluster, 2).await;
    let group = restart(&mut cluster).await;
    eventually("the stage is dropped", async || {
        metric(cluster[0].address(), "kelda_coordinator_stages")
            .await
            .filter(|it| *it < 1.0)
    })
    .await;
    transact(&group, request(&[commit(1..2, 0, "")], &[]))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_crash_as_soon_as_a_dead_letter_is_visible_does_not_double_it() {
    let mut cluster = Cluster::single().await;
    cluster.create_topic(TOPIC, 1, 1).await;
    cluster.create_topic(DEAD, 1, 1).await;
    let mut group = Group::new(&connect(cluster[0].address()).await, GROUP);
    produce(&group.channel, TOPIC, 0, numbered(4)).await;
    group.create(Queue, patient()).await;
    for offset in 0..4 {
        let fetch = v1::FetchRequest {
            topic: DEAD.to_owned(),
            start: Some(v1::StartPosition::at(offset)),
            wait_ms_max: 25_000,
            ..Default::default()
        };
        let (leases, mut consume) = (group.take(1).await, consume_service(&group.channel));
        let (fetched, ()) = tokio::join!(
            soon("a dead letter", consume.fetch(fetch)),
            group.settle(&leases, Reject)
        );
        group = restart(&mut cluster).await;
        assert_eq!(fetched.unwrap().into_inner().records.len(), 1);
        group.dead_letters(offset + 1).await;
    }
    let letters = list(&group, |_| ()).await.unwrap().dead_letters;
    assert_eq!(
        Vec::from_iter(letters.iter().map(|it| it.source_offset)),
        [0, 1, 2, 3]
    );
}

#[tokio::test]
async fn dead_letters_are_written_while_the_cluster_takes_no_new_topic() {
    let mut cluster = Cluster::start_with(&[["--rebalance-interval", "1h"]; 2]).await;
    // The second node gets all that the queue needs, but never so much that the balancer moves some back.
    let place = async |topic: &str, at: usize| {
        cluster.create_topic(topic, 1, 1).await;
        let first = cluster.topic(at, topic).await.partitions[0].replicas[0].node_id;
        if first != cluster.ids().await[at] {
            let before = cluster[1 - at].replicas_deleted();
            cluster.move_partition(topic, 0, &[at]).await;
            // The plan of the cluster may not know of the move yet, so only this shows its end.
            cluster[1 - at].deletes_replica(before).await;
        }
    };
    place(TOPIC, 1).await;
    place(RESULTS, 0).await;
    let channel = connect(cluster[1].address()).await;
    Group::new(&channel, GROUP).create(Queue, patient()).await;
    let (second, table) = (cluster.ids().await[1], cluster.topic(1, GROUPS_TOPIC).await);
    let is_on_second = |name: &String| {
        let number = partition_for_key(name.as_bytes(), 16) as usize;
        table.partitions[number].replicas[0].node_id == second
    };
    let name = (0..99)
        .map(|it| format!("queue{it}"))
        .find(is_on_second)
        .unwrap();
    place(&format!("{name}.dlq"), 1).await;
    let group = Group::new(&channel, &name);
    produce(&channel, TOPIC, 0, numbered(2)).await;
    group.create(Queue, patient()).await;
    let leases = [group.take(1).await, group.take(1).await];
    // The catalog loses its majority.
    cluster[0].kill();
    for (count, lease) in (1..).zip(leases) {
        group.settle(&lease, Reject).await;
        group.dead_letters(count).await;
    }
}
