//! The upgrade of the first release's data loses nothing, whatever stops it.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
};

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

/// Starts a node that must refuse its directory with these words, and leave it as it is.
async fn assert_refused(node: &mut Node, words: &str) {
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
async fn a_kill_after_any_sync_or_rename_of_the_upgrade_loses_nothing() {
    let (mut cluster, answers) = old_node();
    let scratch = tempfile::tempdir().unwrap();
    let library = calls::library(scratch.path()).display().to_string();
    let old = cluster[0].copy();
    let old_files = files(cluster[0].directory());
    let staging = cluster[0].directory().join("format-6.new");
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
    assert_refused(node, "number of storage writers is 1").await;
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
