//! A volume that cannot be opened or read costs the groups that wrote to it, and no others.

use bytes::Bytes;
use futures::future::try_join;
use kelda_types::{CATALOG_GROUP, RaftGroupId};

use super::disk::{Disk, Image};
use super::support::*;
use crate::{Damage, Entry, Error, OpenError, Storage};

const BAD: RaftGroupId = RaftGroupId(1);
const GOOD: RaftGroupId = RaftGroupId(2);
const VOLUME_BYTES: u64 = 4 << 20;

fn written(group: RaftGroupId) -> Vec<Entry> {
    entries(1 + group.0, 0..4, &[20_000])
}

/// A storage whose first volume has one group, and whose active one has the other and was written beside the catalog.
async fn running(disk: &Disk) -> Storage {
    let storage = open_on(disk, VOLUME_BYTES);
    fill(&storage.group(GOOD), &written(GOOD)).await;
    storage.close().await.unwrap();
    let storage = open_on(disk, VOLUME_BYTES);
    fill(&storage.group(BAD), &written(BAD)).await;
    fill(&storage.group(CATALOG_GROUP), &written(CATALOG_GROUP)).await;
    storage.reclaimed().await;
    let vote = Bytes::from_static(b"acknowledged last");
    storage.group(BAD).save_vote(vote).await.unwrap();
    storage
}

/// Ways to ruin a file.
fn ruined(image: &Image, name: &str) -> Vec<Disk> {
    let with = |change: &dyn Fn(&mut Image)| {
        let mut image = image.clone();
        change(&mut image);
        Disk::new(image, None)
    };
    let unreadable = with(&|_| {});
    unreadable.spoil(name, 0..u64::MAX);
    vec![
        unreadable,
        with(&|image| drop(image.remove(name))),
        with(&|image| image.get_mut(name).unwrap().clear()),
        with(&|image| image.get_mut(name).unwrap()[..4096].fill(7)),
    ]
}

/// Asserts that the one group is damaged and can be replaced, and that the others are whole.
async fn assert_costs_one_group(disk: &Disk) -> Error {
    let before = disk.volumes();
    let storage = open_on(disk, VOLUME_BYTES);
    let error = storage.group(BAD).load().await.unwrap_err();
    assert!(storage.group(BAD).damage().is_some(), "{error}");
    storage.close().await.unwrap();
    // Also after another start.
    let storage = open_on(disk, VOLUME_BYTES);
    storage.group(BAD).load().await.unwrap_err();
    assert_eq!(storage.groups().unwrap(), [CATALOG_GROUP, BAD, GOOD]);
    storage.reclaimed().await;
    assert_eq!(disk.volumes(), before, "it may have the only copy");
    storage.empty_group(BAD, Bytes::new()).await.unwrap();
    fill(&storage.group(BAD), &written(BAD)).await;
    for group in [CATALOG_GROUP, BAD, GOOD] {
        assert_holds(&storage.group(group), &written(group)).await;
    }
    storage.reclaimed().await;
    assert!(!disk.volumes().contains(&"volume-00000002.redb".to_owned()));
    error
}

#[tokio::test]
async fn a_ruined_sealed_volume_costs_its_groups_alone() {
    let disk = Disk::default();
    running(&disk).await.close().await.unwrap();
    for disk in ruined(&disk.after_kill(), &disk.volumes()[1]) {
        assert_costs_one_group(&disk).await;
    }
}

#[tokio::test]
async fn an_active_volume_that_is_ruined_after_a_crash_costs_its_groups_alone() {
    let disk = Disk::default();
    let storage = running(&disk).await;
    let commit_sequence = storage.handles[0].shared.backend.commit_sequence();
    for disk in ruined(&disk.after_kill(), &disk.volumes()[1]) {
        let storage = open_on(&disk, VOLUME_BYTES);
        assert_eq!(
            storage.commit_sequence_at_start(),
            commit_sequence,
            "it is no old copy"
        );
        storage.close().await.unwrap();
        let error = assert_costs_one_group(&disk).await;
        assert!(matches!(error, Error::Lost(BAD)), "{error}");
    }
}

/// redb takes it for a commit that was torn, and goes back to the one before.
#[tokio::test]
async fn a_damaged_last_commit_is_not_forgotten_in_silence() {
    let disk = Disk::default();
    let _storage = running(&disk).await;
    let mut image = disk.after_kill();
    let active = image.get_mut(&disk.volumes()[1]).unwrap();
    let vote = b"acknowledged last";
    let at = active.windows(vote.len()).position(|it| it == vote);
    active[at.unwrap()] ^= 1;
    let error = assert_costs_one_group(&Disk::new(image, None)).await;
    assert!(matches!(error, Error::Lost(BAD)), "{error}");
}

/// The same for the commit of a checkpoint, which the commit marker does not record.
#[tokio::test]
async fn a_damaged_checkpoint_is_not_forgotten_in_silence() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    // So many that a checkpoint follows.
    let written = entries(1, 0..100, &[3000]);
    append(&storage.group(BAD), written.clone()).await.unwrap();
    storage.reclaimed().await;
    let mut image = disk.after_kill();
    let active = image.get_mut(&disk.volumes()[0]).unwrap();
    let key = [1u64.to_be_bytes(), 50u64.to_be_bytes()].concat();
    // In the table, and not in the journal, where the length of the value follows.
    let row = [&key[..], &[1, 3]].concat();
    let at = active.windows(row.len()).position(|it| it == row);
    active[at.unwrap() + 100] ^= 1;
    let storage = open_on(&Disk::new(image, None), VOLUME_BYTES);
    let loaded = storage.group(BAD).load().await;
    assert!(matches!(loaded, Err(Error::Lost(BAD))), "{loaded:?}");
}

#[tokio::test]
async fn a_rewrite_goes_on_in_a_new_volume_when_the_cold_one_cannot_be_read() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    let short = |serial: u64| storage.group(RaftGroupId(100 + serial));
    for (group, serial) in [(BAD, 0), (GOOD, 1)] {
        fill(&storage.group(group), &written(group)).await;
        fill(&short(serial), &entries(9, 0..4, &[1 << 20])).await;
    }
    storage.delete_group(short(0).id()).await.unwrap();
    storage.reclaimed().await;
    let (cold, _) = &find(&disk.after_kill(), &written(BAD)[0])[0];
    assert_ne!(cold, "volume-00000001.redb");
    disk.spoil(cold, 0..u64::MAX);
    storage.delete_group(short(1).id()).await.unwrap();
    storage.reclaimed().await;
    assert_holds(&storage.group(GOOD), &written(GOOD)).await;
    assert!(!disk.volumes().contains(&"volume-00000002.redb".to_owned()));
    storage.close().await.unwrap();
}

#[tokio::test]
async fn a_group_that_came_back_in_a_lost_journal_is_lost_once() {
    let disk = Disk::default();
    let storage = running(&disk).await;
    storage.reclaimed().await;
    let image = disk.after_kill();
    storage.empty_group(BAD, Bytes::new()).await.unwrap();
    // Whether or not the checkpoint after the deletion was made.
    for mut image in [image, disk.after_kill()] {
        image.remove("volume-00000002.redb");
        assert_costs_one_group(&Disk::new(image, None)).await;
    }
}

/// That transaction has no row in the journal.
#[tokio::test]
async fn a_group_that_came_back_beside_a_change_of_the_catalog_is_lost_once() {
    let disk = Disk::default();
    let storage = running(&disk).await;
    let catalog = storage.group(CATALOG_GROUP);
    let both = try_join(
        storage.empty_group(BAD, Bytes::new()),
        catalog.save_vote(Bytes::new()),
    );
    in_one_transaction(&storage, both).await.unwrap();
    let mut image = disk.after_kill();
    image.remove("volume-00000002.redb");
    assert_costs_one_group(&Disk::new(image, None)).await;
}

#[tokio::test]
async fn writes_go_to_a_new_volume_when_the_active_one_cannot_be_read() {
    let disk = Disk::default();
    let storage = running(&disk).await;
    disk.spoil(&disk.volumes()[1], 0..u64::MAX);
    let more = entries(3, 4..6, &[20_000]);
    fill(&storage.group(GOOD), &more).await;
    assert_holds(&storage.group(GOOD), &[written(GOOD), more].concat()).await;
    let catalog = storage.group(CATALOG_GROUP);
    assert_holds(&catalog, &written(CATALOG_GROUP)).await;
    // Before anybody has read it.
    assert!(storage.group(BAD).damage().is_some() && storage.group(GOOD).damage().is_none());
    storage.group(BAD).forget();
    let read = storage.group(BAD).read(index(0), END, 1).await;
    assert_eq!(read.unwrap_err().damage(), Some(Damage::Unreadable));
    storage.close().await.unwrap();
}

#[tokio::test]
async fn a_volume_that_cannot_be_rewritten_stays_until_its_damaged_group_is_replaced() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    for group in [BAD, GOOD] {
        fill(&storage.group(group), &written(group)).await;
    }
    fill(&storage.group(GROUP), &entries(9, 0..5, &[1 << 20])).await;
    let (volume, at) = &find(&disk.after_kill(), &written(BAD)[2])[0];
    disk.spoil(volume, *at as u64..*at as u64 + 1);
    storage.delete_group(GROUP).await.unwrap();
    storage.reclaimed().await;
    assert!(disk.volumes().contains(volume));
    assert!(storage.group(BAD).damage().is_some() && storage.group(GOOD).damage().is_none());
    storage.group(BAD).forget();
    let before = storage.group(BAD).read(index(0), END, usize::MAX).await;
    assert_eq!(before.unwrap(), written(BAD)[..2]);
    storage.empty_group(BAD, Bytes::new()).await.unwrap();
    storage.reclaimed().await;
    assert!(!disk.volumes().contains(volume));
    assert_holds(&storage.group(GOOD), &written(GOOD)).await;
}

#[tokio::test]
async fn a_ruined_witness_costs_nothing() {
    let disk = Disk::default();
    let _storage = running(&disk).await;
    let image = disk.after_kill();
    for bytes in [vec![], vec![0xff; 20], vec![1; 5000]] {
        let mut image = image.clone();
        image.insert("kelda.age".to_owned(), bytes);
        let storage = open_on(&Disk::new(image, None), VOLUME_BYTES);
        assert_holds(&storage.group(BAD), &written(BAD)).await;
    }
}

#[tokio::test]
async fn a_metadata_database_that_is_older_than_the_volumes_is_refused() {
    let disk = Disk::default();
    let storage = running(&disk).await;
    let old = disk.after_kill().remove("kelda.redb").unwrap();
    storage.group(GOOD).save_vote(Bytes::new()).await.unwrap();
    let mut image = disk.after_kill();
    image.insert("kelda.redb".to_owned(), old);
    let opened = Storage::open_on(Disk::new(image, None), config(None), hooks());
    assert!(matches!(opened, Err(OpenError::Corrupt { detail, .. }) if detail.contains("older")));
}
