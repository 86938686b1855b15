//! Several writers, on one disk and on several.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use kelda_types::{CATALOG_GROUP, RaftGroupId, lock::Locked as _};
use tempfile::TempDir;

use super::support::{append, assert_holds, config, entries, fill, hooks, index};
use crate::salvage::Remains;
use crate::{Hooks, OpenError, Problem, Storage, Writers};

const GROUPS: u64 = 12;

fn open_with(dirs: &[PathBuf], count: Option<usize>, hooks: Hooks) -> Result<Storage, OpenError> {
    let more_dirs = dirs[1..].to_vec();
    Storage::open_with(config(Some(&dirs[0])), &Writers { count, more_dirs }, hooks)
}

fn open(dirs: &[PathBuf], count: Option<usize>) -> Result<Storage, OpenError> {
    open_with(dirs, count, hooks())
}

/// Two data directories with three writers, which have written.
async fn written(root: &Path) -> [PathBuf; 2] {
    let dirs = ["a", "b"].map(|name| root.join(name));
    let storage = open(&dirs, Some(3)).unwrap();
    for id in 0..GROUPS {
        fill(&storage.group(RaftGroupId(id)), &entries(id, 0..3, &[100])).await;
    }
    storage.close().await.unwrap();
    dirs
}

#[test]
fn groups_are_spread_evenly_whichever_a_node_has_and_never_move() {
    for count in 1..=8 {
        assert_eq!(CATALOG_GROUP.among(count), 0);
        for step in 1..=6 {
            let mut groups = vec![0; count];
            (0..100 * count as u64).for_each(|id| groups[RaftGroupId(id * step).among(count)] += 1);
            assert!(
                groups.iter().all(|it| (90..=110).contains(it)),
                "{groups:?}"
            );
        }
    }
    let stored = [1, 2, 3, 4, 1000].map(|id| RaftGroupId(id).among(4));
    assert_eq!(stored, [2, 0, 3, 1, 0]);
}

#[tokio::test]
async fn each_writer_has_its_groups_in_its_directory_and_they_come_back() {
    let root = TempDir::new().unwrap();
    let dirs = written(root.path()).await;
    for dir in ["a", "b/writer-1", "a/writer-2"] {
        let mut files = fs::read_dir(root.path().join(dir)).unwrap().flatten();
        let has_volume = files.any(|it| it.file_name().to_string_lossy().starts_with("volume-"));
        assert!(has_volume, "{dir}");
    }
    let storage = open(&dirs, None).unwrap();
    let all: Vec<_> = (0..GROUPS).map(RaftGroupId).collect();
    assert_eq!(storage.groups().unwrap(), all);
    for id in all {
        assert_holds(&storage.group(id), &entries(id.0, 0..3, &[100])).await;
        storage.delete_group(id).await.unwrap();
    }
    assert_eq!(storage.groups().unwrap(), []);
    storage.close().await.unwrap();
}

#[tokio::test]
async fn a_directory_that_is_missing_swapped_or_foreign_is_refused() {
    let (root, other) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let ([a, b], [_, foreign]) = (written(root.path()).await, written(other.path()).await);
    let refusal = |dirs: &[&PathBuf], count| {
        let dirs: Vec<PathBuf> = dirs.iter().map(|dir| (*dir).clone()).collect();
        open(&dirs, count).err().expect("it is refused")
    };
    let empty = root.path().join("empty");
    for dirs in [&[&a][..], &[&a, &empty], &[&empty, &b], &[&b, &a], &[&b]] {
        let found = refusal(dirs, None);
        assert!(matches!(found, OpenError::WriterMissing { .. }), "{found}");
    }
    assert!(!empty.exists(), "a refusal writes nothing there");
    let found = refusal(&[&a, &foreign], None);
    assert!(matches!(found, OpenError::ForeignWriter { .. }), "{found}");
    for count in [1, 2, 4] {
        let found = refusal(&[&a, &b], Some(count));
        assert!(
            matches!(found, OpenError::WriterCount { found: 3, .. }),
            "{found}"
        );
    }
    let first = fs::read(a.join("kelda.redb")).unwrap();
    fs::remove_file(b.join("writer-1/kelda.redb")).unwrap();
    let found = refusal(&[&a, &b], None);
    assert!(matches!(found, OpenError::Unusable { .. }), "{found}");
    assert!(fs::read(a.join("kelda.redb")).unwrap() == first);
    fs::remove_file(b.join("writer-1/kelda.mirror.redb")).unwrap();
    let found = refusal(&[&a, &b], None);
    assert!(matches!(found, OpenError::WriterMissing { .. }), "{found}");
    fs::remove_file(a.join("kelda.writer")).unwrap();
    fs::remove_file(a.join("kelda.mirror.writer")).unwrap();
    let found = refusal(&[&a], None);
    assert!(matches!(found, OpenError::WriterMissing { .. }), "{found}");
}

#[tokio::test]
async fn a_damaged_label_is_repaired_from_its_mirror_or_named() {
    let root = TempDir::new().unwrap();
    let dirs = written(root.path()).await;
    let label = dirs[0].join("kelda.writer");
    let sound = fs::read_to_string(&label).unwrap();
    let flipped = sound.replace("\"writers\": 3", "\"writers\": 1");
    fs::write(&label, &flipped).unwrap();
    let storage = open(&dirs, None).unwrap();
    assert_eq!(storage.groups().unwrap().len() as u64, GROUPS);
    storage.close().await.unwrap();
    assert_eq!(fs::read_to_string(&label).unwrap(), sound);

    fs::remove_file(dirs[0].join("kelda.mirror.writer")).unwrap();
    let of_earlier_release = format!("{}}}", flipped.rsplit_once(',').unwrap().0);
    for text in [flipped, of_earlier_release] {
        fs::write(&label, text).unwrap();
        // Without the second directory, only the database knows of the second writer.
        for dirs in [&dirs[..], &dirs[..1]] {
            let found = open(dirs, None).err().expect("it is refused");
            let is_named = matches!(&found, OpenError::Corrupt { path, .. } if *path == label);
            assert!(is_named, "{found}");
        }
    }
}

#[tokio::test]
async fn one_directory_that_is_put_back_is_refused_whichever_it_is() {
    // Groups 2 and 1 have the first and the second writer.
    for (put_back, lost, other) in [(0, 2, 1), (1, 1, 2)] {
        let root = TempDir::new().unwrap();
        let dirs = ["a", "b"].map(|name| root.path().join(name));
        let write = async |groups: [u64; 2], index| {
            let storage = open(&dirs, None).unwrap();
            for group in groups.map(|id| storage.group(RaftGroupId(id))) {
                group.load().await.unwrap();
                append(&group, entries(1, index..index + 1, &[1]))
                    .await
                    .unwrap();
            }
            storage.close().await.unwrap();
        };
        write([lost, other], 0).await;
        let (dir, copy) = (&dirs[put_back], root.path().join("copy"));
        let copied = Command::new("cp").arg("-a").args([dir, &copy]).status();
        assert!(copied.unwrap().success());
        write([lost, other], 1).await;
        fs::remove_dir_all(dir).unwrap();
        fs::rename(copy, dir).unwrap();
        let found = open(&dirs, None).err().expect("it is refused");
        let is_named = matches!(&found, OpenError::WriterBehind { path } if path.starts_with(dir));
        assert!(is_named, "{found}");
    }
}

#[tokio::test]
async fn a_directory_that_vanishes_counts_as_full() {
    let root = TempDir::new().unwrap();
    let dirs = written(root.path()).await;
    let storage = open(&dirs, None).unwrap();
    let away = root.path().join("away");
    fs::rename(&dirs[1], &away).unwrap();
    assert!(!storage.free_space().unwrap().writable() && !storage.takes_records());
    fs::rename(away, &dirs[1]).unwrap();
    storage.close().await.unwrap();
}

#[tokio::test]
async fn a_directory_with_one_writer_gets_no_second() {
    let root = TempDir::new().unwrap();
    let dirs = ["a", "b"].map(|name| root.path().join(name));
    let storage = open(&dirs[..1], None).unwrap();
    fill(&storage.group(RaftGroupId(1)), &entries(1, 0..1, &[1])).await;
    storage.close().await.unwrap();
    let found = open(&dirs, None).err().expect("it is refused");
    assert!(
        matches!(found, OpenError::WriterCount { found: 1, .. }),
        "{found}"
    );
}

#[tokio::test]
async fn the_age_counts_all_writers_and_the_newest_notes_count_whoever_wrote_them() {
    let root = TempDir::new().unwrap();
    let dirs = [root.path().join("a")];
    let commit_sequences = Arc::new(Mutex::new(Vec::new()));
    let (reported, counted) = (Arc::clone(&commit_sequences), Arc::clone(&commit_sequences));
    let hooks = Hooks {
        on_commit: Arc::new(move |commit| reported.locked().push(commit.commit_sequence)),
        // Falling, so that the newest is not also the greatest.
        notes: Arc::new(move || Some(vec![100 - counted.locked().len() as u8])),
        ..hooks()
    };
    let storage = open_with(&dirs, Some(4), hooks).unwrap();
    for id in 1..=4 {
        let group = storage.group(RaftGroupId(id));
        // Entries would need a volume, which takes transactions of its own.
        group.save_vote("vote".into()).await.unwrap();
    }
    storage.close().await.unwrap();
    assert_eq!(*commit_sequences.locked(), [1, 2, 3, 4]);
    let storage = open(&dirs, None).unwrap();
    assert_eq!(
        (storage.commit_sequence_at_start(), storage.notes()),
        (4, vec![97])
    );
    storage.close().await.unwrap();
}

#[tokio::test]
async fn a_salvage_reads_the_other_writers_when_a_directory_is_gone() {
    for (gone, lost) in [("b", &[1][..]), ("a/writer-2", &[2]), ("a", &[0, 2])] {
        let root = TempDir::new().unwrap();
        let ([a, b], gone) = (written(root.path()).await, root.path().join(gone));
        let open = |more_dirs| {
            Remains::open(
                &a,
                &Writers {
                    count: None,
                    more_dirs,
                },
            )
        };
        let misplaced = open(vec![root.path().join("other"), b.clone()]);
        assert!(matches!(misplaced, Err(OpenError::WriterMissing { .. })));

        fs::remove_dir_all(&gone).unwrap();
        let remains = open(vec![b]).unwrap();
        let findings = remains.findings();
        assert!(findings.iter().all(|it| it.path.starts_with(&gone)));
        assert!(findings.iter().any(|it| it.problem == Problem::Missing));
        for id in (0..GROUPS).map(RaftGroupId) {
            let (log, is_kept) = (remains.log(id).unwrap(), !lost.contains(&id.among(3)));
            assert_eq!(log.end(), is_kept.then_some(index(3)));
            assert_eq!(log.entry_from(index(0)).unwrap().is_some(), is_kept);
            assert_eq!(remains.groups().unwrap().contains(&id), is_kept);
        }
        assert!(!gone.exists());
    }
}
