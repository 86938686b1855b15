//! Salvage of large batches, which are in their volume before any checkpoint, after the write-ahead log is lost.

use std::{collections::BTreeMap, fs, path::Path};

use kelda_proto::{
    batch,
    internal::v1::{
        BatchHeader, PartitionCommand,
        partition_command::{Append, Command},
    },
    payload,
    v1::{self, produce_service_client::ProduceServiceClient},
};
use kelda_storage::{Config, Entry, EntryId, EntryKind, Hooks, Part, Storage};
use kelda_types::RaftGroupId;
use prost::Message as _;
use serde_json::Value;
use support::record;

use super::{
    image::Image,
    site::{DAMAGED, Site},
};

const BATCHES: u64 = 5;

/// With volumes of 16 MiB, such an entry is large.
fn value(topic: &str, offset: u64) -> String {
    format!("<{topic} {offset}>{}", "x".repeat(40_000))
}

/// A killed node without its log. The last checkpoint knows the topic `old`, and neither its records nor the topic `new`.
async fn without_log() -> Site {
    let site = Site::empty();
    let node = site.serve("data").await.expect("it starts");
    site.run(&format!("--server {} topic create old", node.address), 0);
    node.stop().await;
    // Its write-ahead log is so large that no checkpoint becomes due.
    let node = site.serve("data --volume-bytes 16MiB").await;
    let node = node.expect("it starts");
    site.run(&format!("--server {} topic create new", node.address), 0);
    for topic in ["old", "new"] {
        for offset in 0..BATCHES {
            let request = v1::ProduceRequest {
                topic: topic.to_owned(),
                partition: Some(0),
                payload: payload::records(vec![record(&value(topic, offset))]),
                session: Some(v1::ProducerSession {
                    id: "producer".to_owned(),
                    epoch: 0,
                    sequence: offset.cast_signed(),
                }),
                ..Default::default()
            };
            let mut client = ProduceServiceClient::new(node.channel.clone());
            client.produce(request).await.expect("produced");
        }
    }
    drop(node);
    fs::remove_file(site.path("data/kelda.wal")).expect("deleted");
    site
}

/// The topic and offset of each value.
fn dumped(site: &Site, directory: &str, code: i32) -> BTreeMap<String, (Value, Value)> {
    let lines = site.run(&format!("storage dump --data-dir {directory}"), code);
    let records = lines.stdout.lines().map(|line| {
        let record: Value = serde_json::from_str(line).expect("JSON");
        let value = record["value"].as_str().expect("text").to_owned();
        (value, (record["topic"].clone(), record["offset"].clone()))
    });
    records.collect()
}

#[tokio::test]
async fn the_batches_in_the_volumes_keep_their_offsets_and_the_loss_is_not_counted_as_zero() {
    let site = without_log().await;
    let report = site.run("storage salvage --data-dir data --to saved", DAMAGED);
    let summary = report.stdout.lines().last().expect("a summary");
    assert!(
        summary.starts_with("10 readable") && summary.ends_with("an unknown number may be lost"),
        "{summary}"
    );
    let saved = dumped(&site, "saved", 0);
    for offset in 0..BATCHES {
        assert_eq!(saved[&value("old", offset)], ("old".into(), offset.into()));
        assert_eq!(saved[&value("new", offset)].1, offset);
    }
}

/// Damages the head of the entry whose record begins with `mark`.
fn damage_head(directory: &Path, mark: &[u8]) {
    // The head of an entry is in front of its first record, and has the name of its session.
    for page in Image::of(directory).find(mark) {
        let record = page.find(mark).expect("found");
        let mut front = page.bytes[..record].windows(8);
        let session = front.rposition(|it| it == b"producer").expect("a head");
        page.flip(directory, session, 0);
    }
}

#[tokio::test]
async fn a_recovery_keeps_each_sound_batch_once_even_if_its_offset_is_lost() {
    let site = without_log().await;
    Image::of(&site.path("data")).write(&site.path("other"));
    damage_head(&site.path("data"), b"<old 1>");
    damage_head(&site.path("other"), b"<old 3>");
    let line = "cluster recover data other --to saved --yes -o json";
    let plan = site.json(line, DAMAGED);
    let saved = dumped(&site, "saved", 0);
    let records = site.run("storage dump --data-dir saved", 0).stdout;
    assert_eq!(records.lines().count(), saved.len(), "one is there twice");
    assert!(saved.contains_key(&value("old", BATCHES - 1)), "{plan}");
    let partitions = plan["partitions"].as_array().expect("a list");
    let old = partitions.iter().find(|it| it["topic"] == "old");
    let old = old.expect("listed");
    let unplaced = saved.values().filter(|it| it.0 == old["unplaced_topic"]);
    assert_eq!(old["unplaced_records"], unplaced.count());
    site.serve("saved").await.expect("it starts");
}

#[tokio::test]
async fn sound_batches_whose_offsets_are_lost_too_get_a_topic_of_their_own() {
    let site = without_log().await;
    damage_head(&site.path("data"), b"<old 1>");
    site.run("storage salvage --data-dir data --to saved", DAMAGED);
    let saved = dumped(&site, "saved", 0);
    assert!(saved == dumped(&site, "data", DAMAGED));
    assert_eq!(saved[&value("old", 0)], ("old".into(), 0.into()));
    for offset in 2..BATCHES {
        let (topic, at) = &saved[&value("old", offset)];
        // On a slow machine, the node may have made a checkpoint.
        let is_in_place = topic == "old" && *at == offset;
        assert!(is_in_place || topic == "salvaged-1-unplaced", "{topic}");
    }
    let node = site.serve("saved").await.expect("it starts");
    let (topic, _) = &saved[&value("old", BATCHES - 1)];
    let topic = topic.as_str().expect("a name");
    site.run(
        &format!("--server {} topic describe {topic}", node.address),
        0,
    );
}

/// An entry with one large record.
fn large(id: EntryId, value: &str) -> Entry {
    let header = BatchHeader {
        record_count: 1,
        ..BatchHeader::default()
    };
    let command = Some(Command::Append(Append {
        batches: vec![header],
        ..Append::default()
    }));
    let bytes = batch::encode_records(&[record(value)]);
    let crc32c = batch::crc32c(&bytes);
    Entry {
        id,
        kind: EntryKind::Command,
        header: PartitionCommand { command }.encode_to_vec().into(),
        parts: vec![Part { bytes, crc32c }],
    }
}

#[tokio::test]
async fn a_batch_that_a_new_leader_has_replaced_shifts_no_offset() {
    let site = Site::empty();
    let node = site.serve("live").await.expect("it starts");
    site.run(&format!("--server {} topic create old", node.address), 0);
    node.stop().await;
    let config = Config {
        data_dir: Some(site.path("live")),
        volume_bytes: 16 << 20,
        ..Config::in_memory()
    };
    let storage = Storage::open(config, Hooks::default()).expect("opened");
    let store = storage.group(RaftGroupId(1));
    let append = async |entries: Vec<Entry>| {
        let (done, durable) = tokio::sync::oneshot::channel();
        let done = Box::new(move |result| drop(done.send(result)));
        store.append(entries, done).await.expect("queued");
        durable.await.expect("answered").expect("appended");
    };
    let (replaced, kept) = (value("replaced", 0), value("kept", 0));
    let mut id = store.load().await.expect("loaded").last.expect("entries");
    id.index.0 += 1;
    append(vec![large(id, &replaced)]).await;
    store.truncate(id.index).await.expect("truncated");
    id.term += 1;
    let blank = Entry {
        id,
        kind: EntryKind::Blank,
        header: Vec::new().into(),
        parts: Vec::new(),
    };
    append(vec![blank]).await;
    id.index.0 += 1;
    append(vec![large(id, &kept)]).await;
    Image::of(&site.path("live")).write(&site.path("data"));
    storage.close().await.expect("closed");
    fs::remove_file(site.path("data/kelda.wal")).expect("deleted");
    let dumped = dumped(&site, "data", DAMAGED);
    assert!(!dumped.contains_key(&replaced));
    assert_eq!(dumped[&kept].1, 0);
}
