//! Sparse batches in `RestoreRecords`.

use kelda_proto::{
    batch::pack,
    limits::RESTORE_SPARSE_RECORDS_MAX,
    v1::{
        self, Compression, StoredBatch, backup_service_client::BackupServiceClient,
        restored_batch::Content,
    },
};
use support::TestNode;
use tonic::{Code, Status};

use crate::tables::fixtures::{TOPIC, keyed};

/// It has two records.
fn batch(base_offset: i64, holes: &[u64], deltas: &[i64]) -> StoredBatch {
    StoredBatch {
        base_offset,
        append_time_ms: 1000,
        batch: pack(&[keyed("a", None), keyed("b", None)], Compression::Lz4).ok(),
        holes: holes.into(),
        append_time_deltas_ms: deltas.into(),
    }
}

async fn restore(node: &TestNode, batches: Vec<StoredBatch>) -> Result<i64, Status> {
    let mut service = BackupServiceClient::new(node.channel.clone());
    let source = v1::Topic {
        id: 1,
        partition_count: 1,
        create_time: Some(Default::default()),
        ..Default::default()
    };
    let begin = v1::BeginRestoreRequest {
        name: TOPIC.into(),
        source: Some(source),
        restore_id: 7,
        ..Default::default()
    };
    let topic = service
        .begin_restore(begin)
        .await
        .expect("begun")
        .into_inner()
        .topic;
    let restored = |it| v1::RestoredBatch {
        content: Some(Content::Stored(it)),
    };
    let request = v1::RestoreRecordsRequest {
        topic: TOPIC.into(),
        topic_id: topic.expect("a topic").id,
        batches: batches.into_iter().map(restored).collect(),
        ..Default::default()
    };
    Ok(service.restore_records(request).await?.get_ref().end_offset)
}

#[tokio::test]
async fn a_bad_sparse_batch_is_refused_and_a_repeated_one_is_skipped() {
    let node = TestNode::ephemeral().await;
    let sparse = |offset| batch(offset, &[1, 2], &[0, 5]);
    let (mut rotten, mut plain) = (sparse(0), sparse(0));
    rotten.batch.as_mut().unwrap().crc32c ^= 1;
    plain
        .batch
        .as_mut()
        .unwrap()
        .set_compression(Compression::None);
    let too_many = RESTORE_SPARSE_RECORDS_MAX + 1;
    for (batches, words) in [
        (vec![batch(0, &[1], &[0])], "for each"),
        (vec![batch(0, &[], &[0, 0])], "for each"),
        (vec![batch(0, &[u64::MAX, 1], &[0, 0])], "below 2^53"),
        (vec![batch(0, &[0, 0], &[0, i64::MAX])], "append times"),
        (vec![batch(0, &vec![0; too_many], &[])], "too many"),
        (vec![batch(0, &[], &vec![0; too_many])], "too many"),
        (vec![batch(0, &[], &[]), sparse(2)], "after a dense"),
        (vec![rotten], "checksum"),
        (vec![plain], "LZ4"),
    ] {
        let status = restore(&node, batches).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
        assert!(status.message().contains(words), "{words}: {status}");
    }
    for _ in 0..2 {
        let batches = vec![sparse(0), sparse(5), batch(10, &[], &[])];
        assert_eq!(restore(&node, batches).await.unwrap(), 12);
    }
    let status = restore(&node, vec![sparse(12)]).await.unwrap_err();
    assert!(status.message().contains("after a dense"), "{status}");
}
