//! The calls that restore a topic, one by one.

use std::{ops::Range, time::Duration};

use kelda_proto::{
    batch::pack,
    payload,
    v1::{self, ErrorReason, backup_service_client::BackupServiceClient, restored_batch::Content},
};
use kelda_server::{config::Config, telemetry::clock::now_ms};
use support::{TestNode, config, wait::eventually};
use tonic::{Status, transport::Channel};

use super::state::{fetch, logs};
use crate::groups::calls::*;

pub(super) const RESTORE_ID: u64 = 7;
const DAY_MS: i64 = 86_400_000;

/// A restore of `TOPIC` with one partition, which had the id 1.
pub(super) struct Restore {
    pub(super) service: BackupServiceClient<Channel>,
    topic_id: u64,
}

fn beginning() -> v1::BeginRestoreRequest {
    let source = v1::Topic {
        id: 1,
        partition_count: 1,
        replication_factor: 3,
        create_time: Some(Default::default()),
        ..Default::default()
    };
    v1::BeginRestoreRequest {
        name: TOPIC.to_owned(),
        source: Some(source),
        replication_factor: 0,
        restore_id: RESTORE_ID,
        schema_versions: Vec::new(),
    }
}

impl Restore {
    pub(super) async fn begin(node: &TestNode) -> Self {
        let mut service = BackupServiceClient::new(node.channel.clone());
        let begun = service.begin_restore(beginning()).await.expect("begun");
        Self {
            service,
            topic_id: begun.into_inner().topic.expect("a topic").id,
        }
    }

    pub(super) async fn append(
        &self,
        log_start_offset: i64,
        batches: &[Content],
    ) -> Result<i64, Status> {
        let request = v1::RestoreRecordsRequest {
            topic: TOPIC.to_owned(),
            topic_id: self.topic_id,
            log_start_offset,
            batches: batches
                .iter()
                .map(|it| v1::RestoredBatch {
                    content: Some(it.clone()),
                })
                .collect(),
            ..Default::default()
        };
        Ok(self
            .service
            .clone()
            .restore_records(request)
            .await?
            .into_inner()
            .end_offset)
    }

    pub(super) async fn finish(&self, end: i64) -> Result<(), Status> {
        let request = v1::FinishRestoreRequest {
            topic: TOPIC.to_owned(),
            topic_id: self.topic_id,
            end_offsets: vec![end],
        };
        self.service.clone().finish_restore(request).await.map(drop)
    }

    pub(super) async fn release(&self) -> Result<bool, Status> {
        let request = v1::ReleaseTopicRequest {
            topic: TOPIC.to_owned(),
            topic_id: None,
        };
        Ok(self
            .service
            .clone()
            .release_topic(request)
            .await?
            .into_inner()
            .released)
    }
}

pub(super) fn batch(
    base_offset: i64,
    records: &[v1::LogRecord],
    append_time_ms: i64,
) -> v1::StoredBatch {
    v1::StoredBatch {
        base_offset,
        append_time_ms,
        batch: Some(pack(records, v1::Compression::Zstd).expect("packed")),
        ..Default::default()
    }
}

fn lost(offsets: Range<i64>) -> Content {
    Content::Lost(v1::OffsetRange {
        start_offset: offsets.start,
        end_offset: offsets.end,
    })
}

#[tokio::test]
async fn a_restore_resumes_after_a_restart_and_keeps_offsets_times_and_gaps() {
    const FAR: i64 = 1 << 33;
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    let restore = Restore::begin(&node).await;
    let batches = [(100, 1000), (103, 2000), (FAR, 3000)]
        .map(|(offset, time)| batch(offset, &numbered(3), time));
    let [a, b, c] = batches.clone().map(Content::Stored);
    let all = [a, b, lost(106..FAR), c];
    let (second, first) = tokio::join!(
        restore.append(101, &all[1..2]),
        restore.append(101, &all[..1])
    );
    assert!(first.unwrap() >= 103);
    assert_eq!(second.unwrap(), 106);
    assert_fails(
        restore.finish(FAR + 3).await,
        ErrorReason::ExpectedOffsetMismatch,
    );

    let topic_id = restore.topic_id;
    drop(restore);
    let node = node.restart(config(Some(directory.path()))).await;
    let restore = Restore::begin(&node).await;
    assert_eq!(
        (restore.topic_id, restore.append(101, &[]).await.unwrap()),
        (topic_id, 106)
    );
    let produce = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: payload::records(numbered(1)),
        ..Default::default()
    };
    assert_fails(
        node.produce().produce(produce).await,
        ErrorReason::TopicRestoring,
    );
    assert_fails(
        fetch(&node.channel, TOPIC, |_| {}).await,
        ErrorReason::TopicRestoring,
    );
    assert_fails(trim(&node, TOPIC, 102).await, ErrorReason::TopicRestoring);
    assert_fails(restore.release().await, ErrorReason::TopicRestoring);
    assert_eq!(restore.append(101, &all).await.unwrap(), FAR + 3);
    restore.finish(FAR + 3).await.unwrap();

    assert_eq!(
        logs(&node.channel, TOPIC).await,
        [(101, FAR + 3, batches.to_vec())]
    );
    let at = async |time| {
        fetch(&node.channel, TOPIC, |it| {
            it.start = Some(v1::StartPosition::at_time_ms(time));
        })
        .await
    };
    assert_eq!(at(1500).await.unwrap().batches[0].base_offset, 103);
    assert_fails(at(2500).await, ErrorReason::CorruptData);
    assert_eq!(node.produce_values(TOPIC, &["new"]).await, FAR + 3);
    restore.finish(FAR + 3).await.unwrap();
    assert_fails(
        restore.append(101, &[lost(FAR + 4..FAR + 9)]).await,
        ErrorReason::InvalidField,
    );
}

#[tokio::test]
async fn bad_requests_are_refused_and_write_nothing() {
    let node = TestNode::ephemeral().await;
    let mut restore = Restore::begin(&node).await;
    let sound = |offset, time| Content::Stored(batch(offset, &numbered(2), time));
    let mut damaged = batch(2, &numbered(2), 1);
    damaged.batch.as_mut().unwrap().crc32c ^= 1;
    assert_fails(
        restore
            .append(0, &[sound(0, 1), Content::Stored(damaged)])
            .await,
        ErrorReason::ChecksumMismatch,
    );
    for (start, batches) in [
        (-1, vec![]),
        (0, vec![sound(0, 1), sound(3, 1)]),
        (0, vec![sound(-1, 1)]),
        (0, vec![sound(i64::MAX, 1)]),
        (0, vec![sound(0, -1)]),
        (0, vec![lost(0..0)]),
        (0, vec![lost(0..1 << 40)]),
    ] {
        assert_fails(
            restore.append(start, &batches).await,
            ErrorReason::InvalidField,
        );
    }
    let too_many = Vec::from_iter((0..5000).map(|it| lost(it..it + 1)));
    assert_fails(
        restore.append(0, &too_many).await,
        ErrorReason::MalformedRecords,
    );
    assert_eq!(restore.append(0, &[sound(0, 1)]).await.unwrap(), 2);
    assert_fails(
        restore.append(0, &[sound(1, 1)]).await,
        ErrorReason::ExpectedOffsetMismatch,
    );
    node.create_topic("living", 1).await;
    for (name, restore_id, reason) in [
        (TOPIC, RESTORE_ID + 1, ErrorReason::TopicExists),
        ("living", RESTORE_ID, ErrorReason::TopicExists),
        ("__groups", RESTORE_ID, ErrorReason::InvalidField),
        ("new", 0, ErrorReason::InvalidField),
    ] {
        let request = v1::BeginRestoreRequest {
            name: name.to_owned(),
            restore_id,
            ..beginning()
        };
        assert_fails(restore.service.begin_restore(request).await, reason);
    }
}

#[tokio::test]
async fn two_clusters_that_restore_one_backup_refuse_each_others_positions() {
    let nodes = [TestNode::ephemeral().await, TestNode::ephemeral().await];
    let first = Restore::begin(&nodes[0]).await;
    let begun_ms = now_ms();
    eventually("time passes", async || (now_ms() > begun_ms).then_some(())).await;
    let second = Restore::begin(&nodes[1]).await;
    for (node, own, other) in [(&nodes[0], &first, &second), (&nodes[1], &second, &first)] {
        own.finish(0).await.unwrap();
        assert_fails(
            fetch(&node.channel, TOPIC, |it| {
                it.topic_id = Some(other.topic_id);
            })
            .await,
            ErrorReason::TopicReplaced,
        );
    }
}

#[tokio::test]
async fn a_source_with_a_huge_id_is_restored_and_leaves_the_ids_of_later_topics_alone() {
    let node = TestNode::ephemeral().await;
    let mut service = BackupServiceClient::new(node.channel.clone());
    for id in [1 << 52, (1 << 52) + 2] {
        let mut request = beginning();
        request.name = format!("copy-of-{id}");
        request.source.as_mut().unwrap().id = id;
        service.begin_restore(request).await.unwrap();
    }
    node.create_topic("later", 1).await;
    let request = v1::GetTopicRequest {
        name: "later".to_owned(),
        ..Default::default()
    };
    let later = node.topics().get_topic(request).await.unwrap().into_inner();
    assert!(later.topic.unwrap().id <= now_ms().unsigned_abs() + 2);
}

#[tokio::test]
async fn released_records_age_from_their_old_times() {
    let node = TestNode::start(Config {
        retention_interval: Duration::from_millis(50),
        ..config(None)
    })
    .await;
    let restore = Restore::begin(&node).await;
    let batches = [(0, 8), (1, 6)].map(|(offset, days)| {
        Content::Stored(batch(offset, &numbered(1), now_ms() - days * DAY_MS))
    });
    restore.append(0, &batches).await.unwrap();
    restore.finish(2).await.unwrap();
    assert!(restore.release().await.unwrap());
    assert!(!restore.release().await.unwrap());
    let start = eventually("the old record is deleted", async || {
        Some(
            fetch(&node.channel, TOPIC, |_| {})
                .await
                .ok()?
                .log_start_offset,
        )
        .filter(|it| *it > 0)
    });
    assert_eq!(start.await, 1);
}
