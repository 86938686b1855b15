//! Consumer groups at damaged records that no replica has: they say so and wait, or skip exactly these.

use std::ops::Range;

use kelda_proto::v1::{
    self,
    GroupMode::{Log, Queue, QueueByKey},
    SettleAction::{Ack, Reject, Release},
};
use kelda_server::telemetry::clock::now_ms;
use tempfile::TempDir;

use super::{
    calls::*,
    member::{HOUR_MS, Member, hello},
};
use support::{
    TestNode, config, record,
    rot::{damaged_range, flip_payload},
    wait::eventually,
};

const MARK: &str = "<marked>";

/// Partition 0 has three batches: offset 0, the marked 1 and 2, and 3. The last two records share a key.
async fn stored(first: v1::LogRecord) -> (TempDir, TestNode, Group) {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic(TOPIC, 2).await;
    let marked = vec![record(&format!("{MARK}.")), keyed("key")];
    for batch in [vec![first], marked, vec![keyed("key")]] {
        produce(&node.channel, TOPIC, 0, batch).await;
    }
    let group = Group::new(&node.channel, GROUP);
    (directory, node, group)
}

/// Damages the marked batch, or mends it.
async fn flip(directory: &TempDir, node: TestNode) -> (TestNode, Group) {
    node.node.shutdown().await;
    flip_payload(directory.path(), MARK);
    let node = TestNode::start(config(Some(directory.path()))).await;
    let group = Group::new(&node.channel, GROUP);
    (node, group)
}

fn range(gap: &v1::GroupGap) -> Range<i64> {
    assert_eq!((&*gap.topic, gap.partition, gap.damaged), (TOPIC, 0, true));
    gap.from_offset..gap.to_offset
}

async fn skip(group: &Group) {
    let updated = group.update(|it| it.skip_damaged = Some(true)).await;
    assert!(updated.expect("updated").skip_damaged);
}

async fn stands_at_the_mark(group: &Group) {
    let described = group
        .until("it names the damage", |it| {
            it.throttles.first().is_some_and(|it| it.damage.is_some())
        })
        .await;
    let throttle = &described.throttles[0];
    assert_eq!(throttle.reason(), v1::ThrottleReason::Damaged);
    assert_eq!(throttle.damage.as_ref().map(range), Some(1..3));
    assert!(throttle.message.contains("offsets 1 to 2 "), "{throttle:?}");
    assert_eq!(counts(&described).damaged, 0);
}

async fn has_skipped(group: &Group, count: i64) -> v1::DescribeGroupResponse {
    let described = group
        .until("they are skipped", |it| counts(it).damaged >= count)
        .await;
    let counts = counts(&described);
    assert_eq!(
        (counts.damaged, counts.skipped, counts.dropped),
        (count, 0, 0)
    );
    assert_eq!(described.throttles, []);
    described
}

#[tokio::test]
async fn a_queue_waits_at_damage_in_one_partition_and_then_drops_only_that() {
    let scheduled = v1::LogRecord {
        deliver_at_ms: Some(now_ms() + i64::from(HOUR_MS)),
        ..record("later")
    };
    let (directory, node, _) = stored(scheduled).await;
    let (node, group) = flip(&directory, node).await;
    group.create(Queue, patient()).await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    assert_eq!(
        member.throttled().await.damage.as_ref().map(range),
        Some(1..3)
    );
    stands_at_the_mark(&group).await;
    assert_eq!(group.nothing().await, [v1::ThrottleReason::Damaged]);
    produce(&node.channel, TOPIC, 1, numbered(1)).await;
    assert_eq!(member.take_one().await.partition, 1);

    skip(&group).await;
    assert_eq!(offsets(&member.take(1).await), [3]);
    assert_eq!(range(&member.gap().await), 1..3);
    assert_eq!(
        has_skipped(&group, 2).await.partitions[0].scheduled_records,
        1
    );
    let request = v1::DescribeRecordRequest {
        group: GROUP.to_owned(),
        topic: TOPIC.to_owned(),
        offset: 2,
        ..Default::default()
    };
    let described = group
        .service()
        .describe_record(request)
        .await
        .expect("described");
    assert_eq!(described.get_ref().state(), v1::RecordState::Damaged);
    let series = format!("kelda_group_damaged_records_total{{group=\"{GROUP}\"}}");
    eventually("they are counted", async || {
        node.metric(&series).await.filter(|it| *it == 2.0)
    })
    .await;
}

#[tokio::test]
async fn a_skip_frees_the_key_of_a_damaged_record_and_spares_one_that_a_worker_has() {
    let (directory, node, group) = stored(record("first")).await;
    group.create(QueueByKey, patient()).await;
    let held = group.take(2).await;
    // The setting must outlast the restart.
    skip(&group).await;
    let (_node, group) = flip(&directory, node).await;
    let mut member = Member::join(&group.channel, hello(QueueByKey)).await;
    assert_eq!(offsets(&member.take(1).await), [3]);
    assert_eq!(range(&member.gap().await), 2..3);
    group.settle(&held, Ack).await;
    has_skipped(&group, 1).await;
}

#[tokio::test]
async fn sound_records_pass_damaged_ones_of_their_lease_which_come_once_the_disk_recovers() {
    let (directory, node, group) = stored(record("first")).await;
    group.create(Queue, patient()).await;
    group.settle(&group.take(1).await, Ack).await;
    group.settle(&group.take(3).await, Release).await;
    let (node, group) = flip(&directory, node).await;
    let leases = eventually("the sound record comes", async || {
        let received = group.receive(group.asking(10)).await.expect("received");
        Some(received.leases).filter(|it| !it.is_empty())
    });
    assert_eq!(offsets(&leases.await), [3]);
    stands_at_the_mark(&group).await;
    let (_node, group) = flip(&directory, node).await;
    assert_eq!(deliveries(&group.take(2).await), [(1, 1), (2, 1)]);
}

#[tokio::test]
async fn a_rejected_record_that_is_damaged_holds_up_no_other_dead_letter() {
    let (directory, node, group) = stored(record("first")).await;
    group.create(Queue, patient()).await;
    let leases = group.take(4).await;
    let (_node, group) = flip(&directory, node).await;
    group.settle(&leases, Reject).await;
    group.dead_letters(2).await;
    stands_at_the_mark(&group).await;
    skip(&group).await;
    assert_eq!(position(&has_skipped(&group, 2).await), (4, 4, 0));
}

#[tokio::test]
async fn members_of_a_log_hear_of_damage_and_its_skip_is_counted_once() {
    let (directory, node, _) = stored(record("first")).await;
    let (node, group) = flip(&directory, node).await;
    let mut member = Member::join(&node.channel, hello(Log)).await;
    member.credit(10).await;
    assert_eq!(offsets(&[member.records().await]), [0]);
    assert_eq!(
        member.throttled().await.damage.as_ref().map(range),
        Some(1..3)
    );
    stands_at_the_mark(&group).await;
    produce(&node.channel, TOPIC, 1, numbered(1)).await;
    assert_eq!(member.records().await.partition, 1);

    skip(&group).await;
    assert_eq!(range(&member.gap().await), 1..3);
    assert_eq!(offsets(&[member.records().await]), [3]);
    member.leave().await;
    // Nothing was committed, so the next owner gets it all again.
    let mut member = Member::join(&node.channel, hello(Log)).await;
    member.take(3).await;
    assert_eq!(range(&member.gap().await), 1..3);
    has_skipped(&group, 2).await;
}

#[tokio::test]
async fn a_list_of_dead_letters_stops_at_a_damaged_one_unless_the_queue_skips_it() {
    let (directory, node, group) = stored(record("first")).await;
    group.create(Queue, patient()).await;
    for count in 1..=3 {
        group.settle(&group.take(1).await, Reject).await;
        group.dead_letters(count).await;
    }
    let (_node, group) = flip(&directory, node).await;
    let list = async |start_offset| {
        let request = v1::ListDeadLettersRequest {
            group: GROUP.to_owned(),
            start_offset,
            ..Default::default()
        };
        let listed = group
            .service()
            .list_dead_letters(request)
            .await?
            .into_inner();
        let offsets = Vec::from_iter(listed.dead_letters.iter().map(|it| it.offset));
        Ok::<_, tonic::Status>((offsets, listed.next_offset))
    };
    assert_eq!(list(0).await.expect("listed"), (vec![0], Some(1)));
    assert_eq!(damaged_range(&list(1).await.expect_err("damaged")), 1..2);
    skip(&group).await;
    assert_eq!(list(1).await.expect("listed"), (vec![2], None));
    assert_eq!(list(0).await.expect("listed"), (vec![0, 2], None));
    has_skipped(&group, 1).await;
}
