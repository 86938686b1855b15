//! Each test repeats what users have reported of another system's tiered storage.

use std::{cell::Cell, future::ready, time::Duration};

use futures::future::join_all;
use kelda_proto::v1::{self, TopicConfig};
use kelda_server::config::Config;
use support::{
    TestNode,
    cluster::Ports,
    objects::{covered, unchanged},
    panics,
    wait::{eventually, soon},
};
use tonic::Code;

use crate::tiering::fixtures::{
    Bucket, Fault, Operation, TOPIC, VALUE_BYTES, alter, append, assert_reads, assert_reads_sized,
    assert_values, batch, cold, create, delete, describe, fetch, produce, retried, sized_value,
    tiered, trim, uploaded,
};

async fn strikes(bucket: &Bucket, count: u64) {
    let look = || ready((bucket.struck() >= count).then_some(()));
    eventually("requests meet the fault", look).await;
}

async fn has_each_record_once(bucket: &Bucket, end: i64) {
    let look = || ready((covered(&bucket.names(), 0) == Some(0..end)).then_some(()));
    eventually("the segments have no gap and no overlap", look).await;
}

async fn becomes_empty(bucket: &Bucket) {
    let look = || ready(bucket.objects().is_empty().then_some(()));
    eventually("all objects are deleted", look).await;
}

/// rabbitmq-stream-s3 206: later uploads passed a failed one, whose records were then in neither tier.
#[tokio::test]
async fn one_failed_put_among_many_leaves_no_gap() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    let config = || bucket.config(Some(directory.path()));
    let node = TestNode::start(config()).await;
    let channel = &node.channel;
    create(channel, 1, tiered()).await;
    let mut end = 16;
    produce(channel, 0, 0..end).await;
    cold(channel, 0, end).await;
    // One segment makes no page, so the frozen put is that of the second segment.
    for (count, fault) in (1..).zip([Fault::Freeze, Fault::Fail, Fault::LoseAnswer]) {
        bucket.inject_once(Operation::Put, fault);
        produce(channel, 0, end..end + 512).await;
        strikes(&bucket, count).await;
        assert_reads(channel, 0, 0..end + 512).await;
        if fault == Fault::Freeze {
            let stuck = describe(channel, 0).await.tier.unwrap();
            assert_eq!(stuck.uploaded_end_offset, end);
            assert_eq!(stuck.local_start_offset, end);
        }
        bucket.heal();
        end += 512;
        cold(channel, 0, end).await;
    }
    has_each_record_once(&bucket, end).await;
    let node = node.restart(config()).await;
    cold(&node.channel, 0, end).await;
    assert_reads(&node.channel, 0, 0..end).await;
    panics::assert_none();
}

async fn three_replicas(bucket: &Bucket) -> ([(Ports, tempfile::TempDir); 3], Vec<TestNode>) {
    let places = [(); 3].map(|()| (Ports::cluster(), tempfile::tempdir().unwrap()));
    let (mut nodes, mut seeds) = (Vec::new(), Vec::new());
    for (number, (ports, directory)) in places.iter().enumerate() {
        let cluster_port = ports.cluster.unwrap();
        let config = Config {
            node_id: format!("node{number}"),
            cluster_port,
            seeds,
            rebalance_interval: Duration::from_secs(3600),
            ..bucket.config(Some(directory.path()))
        };
        nodes.push(TestNode::start(config).await);
        seeds = vec![format!("127.0.0.1:{cluster_port}").parse().unwrap()];
    }
    let node = &nodes[0];
    let topic = v1::CreateTopicRequest {
        name: TOPIC.into(),
        partition_count: 1,
        replication_factor: 3,
        config: Some(tiered()),
        ..Default::default()
    };
    let created = || async { node.topics().create_topic(topic.clone()).await.ok() };
    eventually("three nodes take the topic", created).await;
    (places, nodes)
}

async fn transfer(node: &TestNode, node_id: u64) {
    let request = v1::TransferLeadershipRequest {
        topic: TOPIC.into(),
        node_id,
        ..Default::default()
    };
    let leads = || async {
        node.cluster()
            .transfer_leadership(request.clone())
            .await
            .ok()
    };
    eventually("the next node leads", leads).await;
}

#[tokio::test]
async fn a_deposed_leader_deletes_an_object_that_it_puts_after_all_sweeps() {
    let bucket = Bucket::new();
    let (_places, nodes) = three_replicas(&bucket).await;
    let channel = &nodes[0].channel;
    produce(channel, 0, 0..16).await;
    let partition = cold(channel, 0, 16).await;
    unchanged("the probes end", || Some(bucket.requests())).await;
    bucket.inject_once(Operation::Put, Fault::Freeze);
    produce(channel, 0, 16..32).await;
    strikes(&bucket, 1).await;
    produce(channel, 0, 32..48).await;
    let mut ids = partition.replicas.iter().map(|it| it.node_id);
    let successor = ids.find(|id| Some(*id) != partition.leader_id).unwrap();
    transfer(&nodes[0], successor).await;
    cold(channel, 0, 48).await;
    unchanged("the sweeps end", || Some(bucket.requests())).await;
    let before = bucket.count(Operation::Delete);
    bucket.heal();
    let deletes = || async { (bucket.count(Operation::Delete) > before).then_some(()) };
    eventually("the late object is deleted", deletes).await;
    has_each_record_once(&bucket, 48).await;
}

/// Kafka 15817, Pulsar 9962: the objects of deposed leaders and of deleted topics stayed for ever.
#[tokio::test]
async fn no_object_outlives_changes_of_leaders_and_the_deletion_of_its_topic() {
    let bucket = Bucket::new();
    let (_places, nodes) = three_replicas(&bucket).await;
    let (node, channel) = (&nodes[0], &nodes[0].channel);
    let mut end = 16;
    produce(channel, 0, 0..end).await;
    let replicas = uploaded(channel, 0, end).await.replicas;
    for replica in replicas {
        // The leader puts a short segment that it never commits. Its successor has more records, and cuts a longer one.
        bucket.inject(&[Operation::Put], Fault::LoseAnswer);
        let before = bucket.struck();
        produce(channel, 0, end..end + 16).await;
        strikes(&bucket, before + 1).await;
        produce(channel, 0, end + 16..end + 200).await;
        end += 200;
        transfer(node, replica.node_id).await;
        bucket.heal();
        cold(channel, 0, end).await;
    }
    has_each_record_once(&bucket, end).await;
    for node in &nodes {
        assert_reads(&node.channel, 0, 0..end).await;
    }
    produce(channel, 0, end..end + 200).await;
    bucket.inject_once(Operation::Delete, Fault::Fail);
    delete(channel).await;
    becomes_empty(&bucket).await;
    panics::assert_none();
}

/// Redpanda 12043: a read failed while the description of its segment moved into a page.
#[tokio::test]
async fn reads_are_right_while_descriptions_are_paged_and_trimmed() {
    const ROUNDS: i64 = 6;
    const STEP: i64 = 400;
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let channel = &node.channel;
    create(channel, 1, tiered()).await;
    produce(channel, 0, 0..STEP).await;
    let (start, end, is_done) = (Cell::new(0), Cell::new(STEP), Cell::new(false));
    let write = async {
        for round in 1..=ROUNDS {
            produce(channel, 0, end.get()..end.get() + STEP).await;
            end.set(end.get() + STEP);
            cold(channel, 0, round * STEP).await;
            // This is within a batch, a segment and a page.
            start.set(round * 211);
            trim(channel, 0, start.get()).await;
        }
        is_done.set(true);
    };
    let read = async |stride: i64| {
        for turn in (0_i64..).take_while(|_| !is_done.get()) {
            let offset = start.get() + turn * stride % (end.get() - start.get());
            match soon("a fetch ends", fetch(channel, 0, offset)).await {
                Ok(fetched) => {
                    assert!(assert_values(fetched.records, offset, VALUE_BYTES) > offset);
                }
                Err(status) => {
                    assert_eq!(status.code(), Code::OutOfRange, "{status:?}");
                    assert!(offset < start.get(), "{status:?}");
                }
            }
        }
    };
    tokio::join!(Box::pin(write), join_all([read(0), read(37), read(301)]));
    assert!(!bucket.pages().is_empty());
    assert_reads(channel, 0, start.get()..end.get()).await;
    trim(channel, 0, end.get()).await;
    becomes_empty(&bucket).await;
    panics::assert_none();
}

/// AutoMQ 471, Kafka 19336: cold reads held up live ones, or took turns.
#[tokio::test]
async fn a_hundred_cold_partitions_wait_side_by_side_and_hold_up_no_live_reader() {
    const COLD: i32 = 100;
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let channel = &node.channel;
    create(channel, COLD, tiered()).await;
    join_all((0..COLD).map(|partition| produce(channel, partition, 0..4))).await;
    for partition in 0..COLD {
        cold(channel, partition, 4).await;
    }
    // No put succeeds either, so new records stay local.
    bucket.inject(&Operation::ALL, Fault::Freeze);
    let before = bucket.count(Operation::Get);
    let history = join_all((0..COLD).map(|partition| async move {
        // They back off as a library does. Otherwise their retries would take this thread from the live reader.
        while fetch(channel, partition, 0)
            .await
            .is_err_and(|it| it.code() == Code::Unavailable)
        {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        assert_reads(channel, partition, 0..4).await;
    }));
    let history = soon("the cold readers are done", history);
    let live = async {
        let look = || ready((bucket.count(Operation::Get) >= before + 16).then_some(()));
        eventually("many gets are under way", look).await;
        for partition in 0..COLD {
            produce(channel, partition, 4..5).await;
            let fetched = fetch(channel, partition, 4).await.unwrap();
            assert_eq!(assert_values(fetched.records, 4, VALUE_BYTES), 5);
        }
        bucket.heal();
    };
    tokio::join!(history, soon("the live reader is done", Box::pin(live)));
    panics::assert_none();
}

/// Aiven's tiered storage 538: the requests cost more than the bytes.
#[tokio::test]
async fn a_gib_takes_at_most_400_gets_and_an_idle_node_makes_no_request() {
    const BYTES: usize = 64 << 10;
    const END: i64 = 1000;
    let bucket = Bucket::new();
    let (mut config, defaults) = (bucket.config(None), Config::default().tier);
    config.tier.segment_bytes = defaults.segment_bytes;
    config.tier.page_segments = defaults.page_segments;
    let node = TestNode::start(config).await;
    let channel = &node.channel;
    create(channel, 1, TopicConfig::default()).await;
    for offset in 0..END {
        let call = || append(channel, batch(0, [sized_value(offset, BYTES)]));
        assert_eq!(retried("a record is stored", call).await.unwrap(), offset);
    }
    alter(channel, tiered()).await.unwrap();
    cold(channel, 0, END).await;
    let before = bucket.count(Operation::Get);
    assert_reads_sized(channel, 0, 0..END, BYTES).await;
    let per_gib = ((bucket.count(Operation::Get) - before) << 30) / (END as u64 * BYTES as u64);
    assert!((1..=400).contains(&per_gib), "{per_gib} gets for a GiB");
    // With a delay of deletions, the node would still read one small object to notice a clone.
    unchanged("the requests end", || Some(bucket.requests())).await;
}
