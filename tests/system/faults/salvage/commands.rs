//! What the three commands print, keep and refuse.

use std::fs;

use kelda_proto::{
    batch,
    internal::v1::{
        BatchHeader, PartitionCommand, SessionStamp,
        partition_command::{Append, Command, Trim},
    },
};
use kelda_storage::{Config, Entry, EntryKind, Hooks, Part, Storage, read_marker};
use kelda_types::RaftGroupId;
use prost::Message as _;
use serde_json::{Value, json};
use support::{calls, cluster::Cluster, disk::SmallDisk, queue, record};

use super::{
    image::Image,
    site::{CHECK, DAMAGED, SALVAGE, Served, Site},
    workload::{self, Names, images, missing},
};

const DUMP: &str = "storage dump --data-dir data";

fn offsets(lines: &str) -> Vec<i64> {
    let offset = |line| serde_json::from_str::<Value>(line).expect("JSON")["offset"].as_i64();
    lines
        .lines()
        .map(|line| offset(line).expect("an offset"))
        .collect()
}

/// A topic's identity and settings, and the records of its trimmed partition.
fn contents(site: &Site, node: &Served) -> (Value, String) {
    let server = format!("--server {}", node.address);
    let mut topic = site.json(&format!("{server} topic describe orders -o json"), 0);
    topic["partitions"].take();
    (
        topic,
        site.run(&format!("{server} consume orders -p 2 -o json"), 0)
            .stdout,
    )
}

#[tokio::test]
async fn after_a_kill_the_commands_see_what_the_node_serves_and_change_no_byte() {
    let image = &images().await.killed;
    let site = Site::with(image);
    let report = site.json(CHECK, 0);
    assert_eq!(
        report["partitions"][2]["log_start_offset"],
        workload::LOG_STARTS[2]
    );
    assert_eq!(site.json(SALVAGE, 0), report);
    let dumped = site.run(&format!("{DUMP} orders -p 2"), 0).stdout;
    assert_eq!(report["partitions"][2]["records"], dumped.lines().count());
    let some = site.run(&format!("{DUMP} --from 94 --before 96 --max 5"), 0);
    assert_eq!(offsets(&some.stdout), [94, 95, 94, 95, 95]);
    assert_eq!(
        site.run(&format!("{DUMP} -n 1 -o text"), 0).stdout,
        "<b00000><b00000>0\n"
    );
    assert!(
        Image::of(&site.path("data")) == *image,
        "the original has changed"
    );

    let (topic, records) = contents(&site, &site.serve("data").await.expect("it starts"));
    assert!(records == dumped, "dump and consume differ");
    let saved = site.serve("saved").await.expect("it starts");
    let (saved_topic, saved_records) = contents(&site, &saved);
    assert_eq!(saved_topic, topic);
    assert!(saved_records == records, "the salvaged records differ");
    assert_eq!(missing(&saved).await.expect("it serves"), Names::new());
}

#[tokio::test]
async fn a_damaged_batch_is_named_and_keeps_its_offsets() {
    let image = &images().await.stopped;
    let (site, batch) = (Site::with(image), &workload::batches()[42]);
    for page in image.find(batch.name.as_bytes()) {
        page.flip(
            &site.path("data"),
            page.find(batch.name.as_bytes()).expect("found"),
            0,
        );
    }
    let (start, end) = (batch.offsets.start, batch.offsets.end);
    let line = format!(
        "topic orders, partition 0: offsets {start} to {} are lost",
        end - 1
    );
    let checked = site.run("storage check --data-dir data", DAMAGED);
    assert!(checked.stdout.contains(&line), "{checked:?}");
    let around = format!("{DUMP} orders -p 0 --from {} -n 2", start - 1);
    let dumped = site.run(&around, DAMAGED);
    assert!(dumped.stderr.contains(&line), "{}", dumped.stderr);
    assert_eq!(offsets(&dumped.stdout), [start - 1, end]);
    site.run(&format!("{DUMP} orders -p 0 --from {end} -n 1"), 0);

    let range = |cause| json!([{"start_offset": start, "end_offset": end, "cause": cause}]);
    assert_eq!(
        site.json(SALVAGE, DAMAGED)["partitions"][0]["ranges"],
        range("lost")
    );
    let again = site.json("storage check --data-dir saved -o json", 0);
    assert_eq!(again["partitions"][0]["ranges"], range("lost_before"));
    let saved = site.serve("saved").await.expect("it starts");
    assert_eq!(
        missing(&saved).await.expect("it serves"),
        [batch.name.clone()].into()
    );
}

/// Batch 51 begins in the front of its entry, and ends in the second chunk, before batch 52.
fn late(sequence: i64) -> String {
    format!("late-{sequence}").repeat(if sequence == 51 { 3100 } else { 1 })
}

/// An entry with a batch of one record for each sequence.
fn append(sequences: &[i64]) -> (Command, Vec<Part>) {
    let (mut append, mut parts) = (Append::default(), Vec::new());
    for &sequence in sequences {
        let id = "producer".to_owned();
        append.batches.push(BatchHeader {
            record_count: 1,
            session: Some(SessionStamp {
                owner: 0,
                records: None,
                id,
                epoch: 0,
                sequence,
            }),
            ..BatchHeader::default()
        });
        let bytes = batch::encode_records(&[record(&late(sequence))]);
        parts.push(Part {
            crc32c: batch::crc32c(&bytes),
            bytes,
        });
    }
    (Command::Append(append), parts)
}

#[tokio::test]
async fn entries_that_were_not_applied_count_as_the_node_would_apply_them() {
    let site = Site::with(&images().await.stopped);
    let config = Config {
        data_dir: Some(site.path("data")),
        ..Config::in_memory()
    };
    let storage = Storage::open(config, Hooks::default()).expect("opened");
    let store = storage.group(RaftGroupId(1));
    let mut id = store.load().await.expect("loaded").last.expect("entries");
    let end = workload::visible(0).pop().expect("a batch").offsets.end;
    let trim = (
        Command::Trim(Trim {
            log_start_offset: end,
        }),
        Vec::new(),
    );
    // The session is at 49.
    for (command, parts) in [append(&[49, 50, 51, 52]), trim, append(&[52, 60, 53])] {
        id.index.0 += 1;
        let header = PartitionCommand {
            command: Some(command),
        }
        .encode_to_vec()
        .into();
        let entry = Entry {
            id,
            kind: EntryKind::Command,
            header,
            parts,
        };
        store
            .append(vec![entry], Box::new(drop))
            .await
            .expect("appended");
    }
    storage.close().await.expect("closed");
    let dump = format!("{DUMP} orders -p 0");
    let values = site.run(&format!("{dump} -o text"), 0).stdout;
    assert!(values.lines().eq((50..54).map(late)), "{values}");

    let first_chunk = [
        &[1, id.index.0 - 2].map(u64::to_be_bytes).concat()[..],
        &[0, 0],
    ]
    .concat();
    let image = Image::of(&site.path("data"));
    // In a leaf with one row, the key is at byte 12.
    for page in image
        .find(&first_chunk)
        .iter()
        .filter(|it| it.find(&first_chunk) == Some(12))
    {
        page.zero(&site.path("data"));
    }
    assert_eq!(
        offsets(&site.run(&dump, DAMAGED).stdout),
        [end, end + 2, end + 3]
    );
}

#[tokio::test]
async fn a_running_node_a_used_target_and_wrong_names_are_refused() {
    let site = Site::with(&images().await.stopped);
    let refused = |line: &str, code, words: &str| {
        let ran = site.run(line, code);
        assert!(
            ran.stderr.contains(words) && ran.stdout.is_empty(),
            "{ran:?}"
        );
    };
    let node = site.serve("data").await.expect("it starts");
    for line in [CHECK, SALVAGE, DUMP] {
        refused(line, 1, "in use");
    }
    drop(node);
    fs::create_dir(site.path("saved")).expect("the refusal has made nothing");
    fs::write(site.path("saved/notes"), "mine").expect("written");
    refused(SALVAGE, 1, "not empty");
    refused(
        "storage salvage --data-dir data --to saved/../data/new",
        1,
        "inside",
    );
    refused("storage check --data-dir saved", 1, "no data");
    refused("storage check --data-dir nowhere", 1, "no data");
    refused(&format!("--server 127.0.0.1:1 {CHECK}"), 2, "local files");
    refused(&format!("{DUMP} other"), 4, "other");
    refused(&format!("{DUMP} orders -p 3"), 4, "partition 3");
    assert_eq!(fs::read_dir(site.path("saved")).expect("listed").count(), 1);
    assert!(!site.path("nowhere").exists() && !site.path("data/new").exists());
    if let Some(_disk) = SmallDisk::mount_on(&site.path("small"), 2 << 20) {
        refused(
            "storage salvage --data-dir data --to small",
            1,
            "larger disk",
        );
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn no_node_starts_on_an_interrupted_salvage() {
    let mut site = Site::with(&images().await.stopped);
    let library = ("LD_PRELOAD", calls::library(&site.path("")).into());
    site.environment = vec![library, ("SYNCS", site.path("syncs").into())];
    site.run(SALVAGE, 0);
    let steps = fs::read_to_string(site.path("syncs")).expect("read");
    let renames: Vec<_> = steps
        .lines()
        .filter(|it| it.starts_with("rename"))
        .collect();
    assert_eq!(renames.last(), Some(&"rename saved/kelda.marker"));
    // Storage makes more or fewer commits from run to run, but never as few as these.
    for step in [2, 10, 25] {
        fs::remove_dir_all(site.path("saved")).expect("deleted");
        site.environment[1] = ("KILLED_AFTER", step.to_string().into());
        assert_eq!(site.try_run(SALVAGE).code, None);
        let log = site.serve("saved").await.err().expect("it is refused");
        assert!(log.contains("did not finish"), "{log}");
    }
}

#[tokio::test]
async fn several_writers_are_read_even_without_a_label() {
    let site = Site::empty();
    drop(workload::run(&site, "data,more --storage-writers 3").await);
    site.run("storage check --data-dir data,more", 0);
    fs::remove_file(site.path("data/kelda.writer")).expect("deleted");
    site.run(
        "storage salvage --data-dir data --data-dir more --to saved",
        0,
    );
    let saved = site.serve("saved").await.expect("it starts");
    assert_eq!(missing(&saved).await.expect("it serves"), Names::new());
}

#[tokio::test]
async fn a_member_of_a_cluster_becomes_a_new_cluster_of_one() {
    let (site, mut cluster) = (Site::empty(), Cluster::start(3).await);
    cluster.create_topic("single", 3, 1).await;
    cluster.create_topic("orders", 1, 3).await;
    // With one node down, every commit needs the one that is salvaged.
    assert!(cluster.nodes()[2].terminate().await.success());
    let node = &mut cluster.nodes()[1];
    fs::write(site.path("lines"), "one\ntwo\n").expect("written");
    site.run(
        &format!(
            "--server {} --timeout 30s produce orders --file lines",
            node.address()
        ),
        0,
    );
    node.kill();
    std::os::unix::fs::symlink(node.directory(), site.path("data")).expect("linked");
    site.run(CHECK, 0);
    let report = site.json(SALVAGE, DAMAGED);
    assert!((1..4).any(|at| report["partitions"][at]["has_replica"] == false));
    assert_eq!(report["partitions"][0]["ranges"][0]["cause"], "unknown_end");
    let marker = read_marker(&site.path("saved"))
        .expect("read")
        .expect("a marker");
    assert_ne!(marker.cluster_id, node.cluster_id());
    let saved = site
        .serve(&format!("saved --node-id {}", node.options.name))
        .await
        .expect("it starts");
    let run = |line| {
        site.run(&format!("--server {} {line}", saved.address), 0)
            .stdout
    };
    assert_eq!(run("consume orders -n 2"), "one\ntwo\n");
    run("produce single --partition 0 --file lines");
    run("produce single --partition 1 --file lines");
    queue::commit(&saved.channel, "new", &[2])
        .await
        .expect("committed");
}

#[tokio::test]
async fn a_truncated_entry_does_not_come_back_without_metadata() {
    let site = Site::with(&images().await.stopped);
    let config = Config {
        data_dir: Some(site.path("data")),
        ..Config::in_memory()
    };
    let mut first = None;
    for (term, sequences) in [(100, 50..53), (101, 50..51)] {
        let storage = Storage::open(config.clone(), Hooks::default()).expect("opened");
        let store = storage.group(RaftGroupId(1));
        let mut id = store.load().await.expect("loaded").last.expect("entries");
        (id.term, id.index.0) = (term, *first.get_or_insert(id.index.0 + 1));
        store.truncate(id.index).await.expect("truncated");
        for (command, parts) in sequences.map(|it| append(&[it])) {
            let header = PartitionCommand {
                command: Some(command),
            }
            .encode_to_vec()
            .into();
            let entry = Entry {
                id,
                kind: EntryKind::Command,
                header,
                parts,
            };
            store
                .append(vec![entry], Box::new(drop))
                .await
                .expect("appended");
            id.index.0 += 1;
        }
        storage.close().await.expect("closed");
        // Storage deletes a volume that has only dead rows.
        let newest = support::files::volumes(&site.path("data"))
            .pop()
            .expect("a volume");
        fs::copy(newest, site.path(&format!("volume-{term}"))).expect("copied");
    }
    fs::rename(
        site.path("volume-100"),
        site.path("data/volume-00000100.redb"),
    )
    .expect("moved");
    for file in ["data/kelda.redb", "data/kelda.mirror.redb"] {
        fs::remove_file(site.path(file)).expect("deleted");
    }
    let dumped = site.run(&format!("{DUMP} salvaged-1 -o text"), DAMAGED);
    assert_eq!(dumped.stdout.lines().last(), Some("late-50"));
}
