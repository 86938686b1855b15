//! The upgrade of the first release's data loses nothing, whatever stops it.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
};

use kelda_proto::batch::crc32c;
use support::{
    calls,
    cluster::{Build, Cluster, Node},
    disk::SmallDisk,
    releases::{Answers, FIRST, archive, unpack},
    wait::eventually,
};

use super::start;

const UPGRADED: &str = "upgraded the storage format";

fn old_node() -> (Cluster, Answers) {
    unpack(&archive(FIRST, "killed"), Build::This)
}

/// The content of each file of a directory, which must have no subdirectory.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = directory
        .read_dir()
        .expect("readable")
        .map(|it| it.expect("readable").path());
    paths
        .map(|it| (it.clone(), fs::read(it).expect("readable")))
        .collect()
}

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The numbers of two tables of format 2.
const META: u8 = 4;
const PENDING: u8 = 5;

fn seal(table: u8, key: &[u8], body: &[u8]) -> u32 {
    crc32c(&[&[table], &(key.len() as u64).to_be_bytes()[..], key, body].concat())
}

/// Edits the tables `meta` and `pending` as the first release would have, for states that last too briefly to be recorded.
fn edit(node: &Node, change: impl FnOnce(&mut Rows, &mut Rows)) {
    let edit = || -> anyhow::Result<()> {
        let database = redb::Database::open(node.directory().join("kelda.redb"))?;
        let transaction = database.begin_write()?;
        let open = |name| transaction.open_table(redb::TableDefinition::<&[u8], &[u8]>::new(name));
        let (mut meta, mut pending) = (Rows::new(), Rows::new());
        while let Some((key, value)) = open("meta")?.pop_first()? {
            meta.insert(key.value().to_vec(), value.value().to_vec());
        }
        change(&mut meta, &mut pending);
        for (name, rows) in [("meta", &meta), ("pending", &pending)] {
            for (key, value) in rows {
                open(name)?.insert(key.as_slice(), value.as_slice())?;
            }
        }
        let marks = meta.keys().map(|key| seal(META, key, &[]));
        let marks = marks.chain(pending.iter().map(|(key, value)| seal(PENDING, key, value)));
        let count = (meta.len() + pending.len()) as u64;
        let combined = marks.fold(0, |all, mark| all ^ mark);
        let census = [&count.to_be_bytes()[..], &combined.to_be_bytes()].concat();
        open("format")?.insert(b"census".as_slice(), census.as_slice())?;
        Ok(transaction.commit()?)
    };
    edit().expect("the database is edited");
}

/// Starts a node that must refuse its directory with these words, and leave it as it is.
pub(super) async fn assert_refused(node: &mut Node, words: &str) {
    let before = files(node.directory());
    node.start();
    assert_eq!(node.ended().await.code(), Some(1));
    assert!(node.log().contains(words), "{}", node.log());
    assert!(
        files(node.directory()) == before,
        "the directory has changed"
    );
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_kill_after_any_sync_or_rename_of_the_upgrade_loses_nothing() {
    let (mut cluster, answers) = old_node();
    let scratch = tempfile::tempdir().unwrap();
    let library = calls::library(scratch.path()).display().to_string();
    let old = cluster[0].copy();
    let old_files = files(cluster[0].directory());
    let staging = cluster[0].directory().join("format-7.new");
    let mut interrupted_moves = 0;
    for calls in 1.. {
        let node = &mut cluster[0];
        node.options.environment = vec![
            ("LD_PRELOAD".to_owned(), library.clone()),
            ("KILLED_AFTER".to_owned(), calls.to_string()),
        ];
        node.start();
        assert_eq!(node.ended().await.signal(), Some(9), "{}", node.log());
        node.options.environment.clear();
        let marker = fs::read_to_string(node.directory().join("kelda.marker")).unwrap();
        if marker.contains("\"format_version\": 2") {
            // The old release could go on here. The next start finds what this one has left.
            assert!(
                old_files
                    .iter()
                    .all(|(path, old)| fs::read(path).unwrap() == *old)
            );
            continue;
        }
        let is_done = !staging.exists();
        start(&mut cluster).await;
        answers.assert_given_by(&mut cluster).await;
        assert!(!staging.exists());
        if is_done {
            break;
        }
        interrupted_moves += 1;
        cluster[0].kill();
        cluster[0].put_back(&old);
    }
    assert!(
        interrupted_moves >= 4,
        "only {interrupted_moves} kills hit the moves"
    );
}

#[tokio::test]
async fn the_upgrade_is_logged_and_runs_once() {
    let (mut cluster, _) = old_node();
    for _ in 0..2 {
        start(&mut cluster).await;
        assert!(cluster[0].terminate().await.success());
    }
    let log = cluster[0].log();
    for said in [
        "upgrading the storage format",
        "upgrade: copying",
        "upgrade: verifying",
        UPGRADED,
    ] {
        assert_eq!(log.matches(said).count(), 1, "{said}: {log}");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn each_stage_of_the_upgrade_is_durable_before_the_next() {
    let (mut cluster, _) = old_node();
    let scratch = tempfile::tempdir().unwrap();
    let log = scratch.path().join("calls");
    cluster[0].options.environment = vec![
        (
            "LD_PRELOAD".to_owned(),
            calls::library(scratch.path()).display().to_string(),
        ),
        ("SYNCS".to_owned(), log.display().to_string()),
    ];
    start(&mut cluster).await;
    let directory = cluster[0].directory().display().to_string();
    let log = fs::read_to_string(log).unwrap().replace(&directory, ".");
    let calls: Vec<_> = log
        .lines()
        .skip_while(|it| !it.contains("kelda.marker"))
        .collect();
    assert_eq!(
        calls[..3],
        ["sync ./kelda.marker.new", "rename ./kelda.marker", "sync ."]
    );
    let last = calls
        .iter()
        .position(|it| *it == "rename ./kelda.redb")
        .unwrap();
    assert!(
        calls[..last].contains(&"rename ./volume-00000001.redb"),
        "{log}"
    );
    assert_eq!([calls[last - 1], calls[last + 1]], ["sync ."; 2], "{log}");
}

#[tokio::test]
async fn deletions_that_were_not_finished_stay_deleted() {
    let (mut cluster, answers) = old_node();
    let (live, deleted) = (3_u64.to_be_bytes(), 99_u64.to_be_bytes());
    edit(&cluster[0], |meta, pending| {
        // The id of its last entry, which is gone.
        let last = [deleted.as_slice(), &[2]].concat();
        let sealed = [
            seal(META, &last, &[1; 24]).to_be_bytes().as_slice(),
            &[1; 24],
        ]
        .concat();
        meta.insert(last, sealed);
        pending.extend([(live.to_vec(), vec![1]), (deleted.to_vec(), vec![2])]);
    });
    start(&mut cluster).await;
    answers.assert_given_by(&mut cluster).await;
}

#[tokio::test]
async fn a_node_that_never_joined_starts_anew() {
    let (mut cluster, _) = old_node();
    edit(&cluster[0], |meta, _| meta.clear());
    fs::remove_file(cluster[0].directory().join("kelda.marker")).unwrap();
    start(&mut cluster).await;
}

#[tokio::test]
async fn a_damaged_record_stops_the_upgrade_and_is_named() {
    let (mut cluster, _) = old_node();
    let path = cluster[0].directory().join("kelda.redb");
    let mut file = fs::read(&path).unwrap();
    let record = b"in the second topic of this name";
    // Dead pages may hold copies.
    while let Some(at) = file.windows(record.len()).position(|it| it == record) {
        file[at] ^= 1;
    }
    fs::write(&path, file).unwrap();
    assert_refused(&mut cluster[0], "is damaged: its checksum does not match").await;
}

#[tokio::test]
async fn old_data_without_their_marker_or_with_more_writers_are_refused() {
    let (mut cluster, _) = old_node();
    let node = &mut cluster[0];
    node.options.arguments = vec!["--storage-writers".to_owned(), "2".to_owned()];
    assert_refused(node, "it has one storage writer").await;
    node.options.arguments.clear();
    fs::remove_file(node.directory().join("kelda.marker")).unwrap();
    assert_refused(node, "has data but no file kelda.marker").await;
}

#[tokio::test]
async fn a_newer_format_is_refused_unchanged() {
    let (mut cluster, _) = old_node();
    let path = cluster[0].directory().join("kelda.marker");
    let marker = fs::read_to_string(&path).unwrap();
    fs::write(
        &path,
        marker.replace("\"format_version\": 2", "\"format_version\": 1000"),
    )
    .unwrap();
    assert_refused(&mut cluster[0], "use a newer kelda").await;
}

#[tokio::test]
#[ignore = "needs root: make test-all"]
async fn too_little_room_is_refused_beforehand_and_enough_is_enough() {
    let (mut cluster, answers) = old_node();
    let node = &mut cluster[0];
    let old = node.copy();
    node.wipe();
    let Some(_disk) = SmallDisk::mount_on(node.directory(), 64 << 20) else {
        return;
    };
    for (path, content) in files(old.path()) {
        fs::write(node.directory().join(path.file_name().unwrap()), content).unwrap();
    }
    // Room grows a MiB at a time, so the first start that is not refused has hardly more than it asked for.
    let filling = node.directory().join("filling");
    let free = rustix::fs::statvfs(node.directory()).unwrap();
    let mut filled = free.f_bavail * free.f_frsize;
    fs::write(&filling, vec![1; usize::try_from(filled).unwrap()]).unwrap();
    assert_refused(node, "MiB are free: free more").await;
    while !node.log().contains(UPGRADED) {
        filled -= 1 << 20;
        fs::File::options()
            .write(true)
            .open(&filling)
            .unwrap()
            .set_len(filled)
            .unwrap();
        let refusals = node.log().matches("Nothing was changed").count();
        node.start();
        let is_upgraded = eventually("it is upgraded or refused", async || {
            let log = node.log();
            let is_refused = log.matches("Nothing was changed").count() > refusals;
            (is_refused || log.contains(UPGRADED)).then_some(!is_refused)
        });
        match is_upgraded.await {
            true => node.kill(),
            false => drop(node.ended().await),
        }
    }
    fs::remove_file(filling).unwrap();
    start(&mut cluster).await;
    answers.assert_given_by(&mut cluster).await;
}
