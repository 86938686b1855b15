//! Reads while passes replace and purge the base, also through other nodes.

use std::{cell::Cell, collections::BTreeSet};

use futures::future::join_all;
use kelda_proto::v1::{ErrorReason, RecordFormat};
use support::{
    assert_refused,
    cluster::{Cluster, operator::transfer},
    config, connect,
    reader::follow,
    wait::eventually,
};
use tonic::Code;

use super::{groups::subscribe, *};
use crate::tables::fixtures::alter;

const KEYS: usize = 40;

/// Each round deletes the keys of the one before it, in the batch that writes its own.
async fn write_round(channel: &Channel, round: usize) {
    let value = "v".repeat(8 << 10);
    let old = (0..KEYS).map(|key| keyed(&format!("{round}/{key}"), None));
    let new = (0..KEYS).map(|key| keyed(&format!("{}/{key}", round + 1), Some(&value)));
    produce(channel, old.chain(new)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_beside_passes_gets_the_right_table_or_hears_that_it_has_missed_deletions() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    let (channel, is_over) = (&node.channel, &Cell::new(false));
    create(channel, 1, without_tombstones()).await;
    write_round(channel, 0).await;
    let writing = async {
        for round in 1..12 {
            write_round(channel, round).await;
            compact(channel).await;
            compact(channel).await;
        }
        is_over.set(true);
    };
    let readers = [(0, ""), (40_000, ""), (40_000, "true")].map(|(bytes_max, filter)| async move {
        let mut was_right = false;
        while !(is_over.get() && was_right) {
            let request = FetchRequest {
                bytes_max,
                filter: filter.into(),
                ..fetch_at(0)
            };
            match fetch(channel, request).await {
                Ok(records) => {
                    assert_eq!(present_keys(records), KEYS);
                    was_right = true;
                }
                Err(it) => _ = assert_refused(&it, Code::OutOfRange, ErrorReason::DeletionsMissed),
            }
        }
    });
    tokio::join!(writing, join_all(readers));
}

fn present_keys(records: Records) -> usize {
    let mut keys = BTreeSet::new();
    for (_, record) in records {
        match record.value {
            Some(_) => keys.insert(record.key),
            None => keys.remove(&record.key),
        };
    }
    keys.len()
}

async fn cluster_with_topic(replicas: i32) -> (Cluster, Vec<Channel>) {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, replicas).await;
    let channels = join_all(cluster.addresses().into_iter().map(connect)).await;
    for channel in &channels {
        eventually("the topic is compacted", async || {
            alter(channel, compacted()).await.ok()
        })
        .await;
    }
    (cluster, channels)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_node_serves_a_compacted_record_from_its_cache() {
    let (_cluster, channels) = cluster_with_topic(1).await;
    write(&channels[0], "abAc").await;
    for expected in [&[0, 1, 2, 3][..], &[1, 2, 3]] {
        for (index, channel) in channels.iter().enumerate() {
            let group = format!("group-{index}-{}", expected.len());
            assert_eq!(
                offsets(&subscribe(channel, &group, RecordFormat::Records, 4).await),
                expected
            );
            for filter in ["", "true"] {
                let request = FetchRequest {
                    filter: filter.into(),
                    format: RecordFormat::Batches.into(),
                    sparse_batches: true,
                    ..fetch_at(0)
                };
                assert_eq!(offsets(&fetch(channel, request).await.unwrap()), expected);
            }
        }
        compact(&channels[0]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_on_a_replica_that_misses_a_pass_sees_no_trim() {
    let (mut cluster, channels) = cluster_with_topic(3).await;
    write(&channels[0], "a").await;
    let behind = cluster.leader(TOPIC, 0, None).await;
    let (other, ids) = ((behind + 1) % 3, cluster.ids().await);
    let mut reader = Reader::open(&channels[behind], follow(TOPIC))
        .await
        .unwrap();
    let (mut next, mut seen) = (reader.records().await.next_offset, Vec::new());
    eventually("another node leads", async || {
        transfer(&cluster, other, TOPIC, ids[other]).await.ok()
    })
    .await;
    cluster[behind].pause();
    for round in 0..12 {
        write_round(&channels[other], round).await;
    }
    let table = compact(&channels[other]).await.remove(0);
    cluster[behind].resume();
    while next < table.end_offset {
        match reader.news().await {
            Ok(Some(Event::Records(got))) => {
                assert_eq!(got.log_start_offset, 0);
                next = got.next_offset;
                seen.extend(unpack(got.records, got.batches));
            }
            Err(status) if status.code() == Code::Unavailable => {
                let resume = async || {
                    Reader::open(&channels[behind], between(next, i64::MAX))
                        .await
                        .ok()
                };
                reader = eventually("the stream resumes", resume).await;
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(present_keys(seen), KEYS);
}
