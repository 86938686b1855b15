//! Damage to a volume costs the entries in the damaged page, and a volume that is gone costs nothing for good.

use bytes::Bytes;
use kelda_types::{CATALOG_GROUP, Offset, RaftGroupId};

use super::disk::{Disk, Image};
use super::support::*;
use crate::{Config, Damage, Entry, OpenError, Problem, Scrub, Scrubbed, Search, Storage};

const BAD: RaftGroupId = RaftGroupId(1);
const GOOD: RaftGroupId = RaftGroupId(2);
const VOLUME_BYTES: u64 = 4 << 20;
const SECOND: &str = "volume-00000002.redb";
const VOTE: Bytes = Bytes::from_static(b"acknowledged last");

/// Each goes straight to a volume.
fn written(group: RaftGroupId) -> Vec<Entry> {
    entries(1 + group.0, 0..4, &[40_000])
}

/// A storage whose first volume has one group, and whose active one has the other and was written beside the catalog.
async fn running(disk: &Disk) -> Storage {
    let storage = open_on(disk, VOLUME_BYTES);
    fill(&storage.group(GOOD), &written(GOOD)).await;
    storage.close().await.unwrap();
    let storage = open_on(disk, VOLUME_BYTES);
    fill(&storage.group(BAD), &written(BAD)).await;
    fill(&storage.group(CATALOG_GROUP), &written(CATALOG_GROUP)).await;
    storage.group(BAD).save_vote(VOTE).await.unwrap();
    storage.reclaimed().await;
    storage
}

async fn killed_and_stopped() -> [Image; 2] {
    let disk = Disk::default();
    let storage = running(&disk).await;
    let killed = disk.after_kill();
    storage.close().await.unwrap();
    [killed, disk.after_kill()]
}

fn open_damaged(disk: &Disk) -> Storage {
    let config = Config {
        allows_damage: true,
        volume_bytes: VOLUME_BYTES,
        ..config(None)
    };
    Storage::open_on(disk.clone(), config, hooks()).unwrap()
}

/// Ways in which the second volume is of no use.
async fn unusable(image: &Image) -> Vec<(Disk, Problem)> {
    let with = |file: Option<&Vec<u8>>| {
        let mut image = image.clone();
        image.remove(SECOND);
        image.extend(file.map(|file| (SECOND.to_owned(), file.clone())));
        Disk::new(image, None)
    };
    let [_, other] = killed_and_stopped().await;
    let mut unlabelled = other[SECOND].clone();
    unlabelled[320..4096].fill(0);
    let unreadable = with(image.get(SECOND));
    unreadable.spoil(SECOND, 0..u64::MAX);
    vec![
        (unreadable, Problem::Unreadable("injected".to_owned())),
        (with(None), Problem::Missing),
        (with(other.get(SECOND)), Problem::Foreign),
        (with(Some(&unlabelled)), Problem::Foreign),
        (with(image.get("volume-00000001.redb")), Problem::Foreign),
    ]
}

#[tokio::test]
async fn a_volume_that_is_unreadable_missing_or_foreign_stops_the_start_before_any_write() {
    for image in killed_and_stopped().await {
        for (disk, expected) in unusable(&image).await {
            let refusal = refusal_on(&disk);
            assert!(
                matches!(&refusal, OpenError::Unusable { path, problem } if path.ends_with(SECOND) && *problem == expected),
                "{refusal}"
            );
        }
    }
}

#[tokio::test]
async fn a_read_error_in_the_repair_of_a_volume_stops_the_start() {
    let [killed, _] = killed_and_stopped().await;
    let (name, at) = &find(&killed, &written(BAD)[3])[0];
    let disk = Disk::new(killed, None);
    disk.spoil(name, *at as u64..*at as u64 + 1);
    assert!(matches!(refusal_on(&disk), OpenError::Unusable { .. }));
}

#[tokio::test]
async fn a_start_without_a_volume_costs_its_entries_until_it_is_back() {
    for image in killed_and_stopped().await {
        for (disk, problem) in unusable(&image).await {
            let storage = open_damaged(&disk);
            storage.reclaimed().await;
            let bad = storage.group(BAD);
            // Before anybody has read it.
            assert!(bad.damage().is_some() && storage.group(GOOD).damage().is_none());
            assert_eq!(bad.load().await.unwrap().vote, Some(VOTE));
            assert!(
                bad.read(index(0), END, 1).await.unwrap_err().is_corrupt(),
                "{problem}"
            );
            let more = entries(2, 4..5, &[40_000]);
            fill(&bad, &more).await;
            for group in [CATALOG_GROUP, GOOD] {
                assert_holds(&storage.group(group), &written(group)).await;
            }
            storage.close().await.unwrap();

            let mut back = disk.after_kill();
            back.insert(SECOND.to_owned(), image[SECOND].clone());
            let storage = open_on(&Disk::new(back, None), VOLUME_BYTES);
            assert_holds(&storage.group(BAD), &[written(BAD), more].concat()).await;
        }
    }
}

#[tokio::test]
async fn a_missing_volume_stops_no_start_once_its_group_is_replaced() {
    let [mut image, _] = killed_and_stopped().await;
    image.remove(SECOND);
    let disk = Disk::new(image, None);
    let storage = open_damaged(&disk);
    storage.empty_group(BAD, Bytes::new()).await.unwrap();
    fill(&storage.group(BAD), &written(BAD)).await;
    storage.close().await.unwrap();
    assert_holds(&open_on(&disk, VOLUME_BYTES).group(BAD), &written(BAD)).await;
}

/// redb takes that commit for a torn one, and goes back to the one before.
#[tokio::test]
async fn damage_to_the_last_commit_of_a_volume_spares_its_other_entries() {
    for earlier in [0, 1] {
        let disk = Disk::default();
        let storage = open_on(&disk, VOLUME_BYTES);
        let written = written(BAD);
        fill(&storage.group(BAD), &written[..earlier]).await;
        append(&storage.group(BAD), written[earlier..].to_vec())
            .await
            .unwrap();
        let mut image = disk.after_kill();
        let (name, at) = &find(&image, &written[2])[0];
        image.get_mut(name).unwrap()[*at] ^= 1;
        let storage = open_on(&Disk::new(image, None), VOLUME_BYTES);
        assert_eq!(unreadable_entries(&storage.group(BAD), &written).await, [2]);
    }
}

#[tokio::test]
async fn a_zeroed_page_of_a_volume_costs_at_most_the_entries_in_it() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    // No page has pieces of more than two.
    let written = [entries(1, 0..30, &[1500]), entries(1, 30..33, &[35_000])].concat();
    fill(&storage.group(BAD), &written).await;
    storage.reclaimed().await;
    let killed = disk.after_kill();
    storage.close().await.unwrap();
    let (name, mut harmless) = (&disk.volumes()[0], 0);
    for image in [killed, disk.after_kill()] {
        for page in used_pages(&image[name]) {
            let mut image = image.clone();
            let page = &mut image.get_mut(name).unwrap()[page];
            // The header, or a branch.
            let is_tree = page.starts_with(b"redb") || page.starts_with(&[2, 0]);
            page.fill(0);
            let storage = open_on(&Disk::new(image, None), VOLUME_BYTES);
            let lost = unreadable_entries(&storage.group(BAD), &written).await;
            assert!(lost.len() <= if is_tree { 0 } else { 2 }, "{lost:?}");
            harmless += usize::from(is_tree);
            storage.close().await.unwrap();
        }
    }
    assert!(harmless >= 6, "only {harmless} pages of trees");
}

#[tokio::test]
async fn a_volume_with_a_damaged_tree_is_rewritten_once_a_read_has_met_it() {
    let [_, mut image] = killed_and_stopped().await;
    image.get_mut(SECOND).unwrap()[..4096].fill(7);
    let disk = Disk::new(image, None);
    let storage = open_on(&disk, VOLUME_BYTES);
    for _ in 0..2 {
        assert_holds(&storage.group(BAD), &written(BAD)).await;
        storage.reclaimed().await;
    }
    assert!(!disk.volumes().contains(&SECOND.to_owned()));
    assert!(storage.group(BAD).damage().is_none());
}

#[tokio::test]
async fn an_old_leaf_never_brings_a_truncated_entry_back() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    let group = storage.group(BAD);
    // The large entry takes the small one to the volume with it.
    let of_term = |term| vec![entry(term, 0, &[200]), entry(term, 1, &[40_000])];
    append(&group, of_term(1)).await.unwrap();
    group.truncate(index(0)).await.unwrap();
    append(&group, of_term(2)).await.unwrap();
    let mut image = disk.after_kill();
    let (name, at) = &find(&image, &of_term(2)[0])[0];
    image.get_mut(name).unwrap()[at / 4096 * 4096..][..4096].fill(0);
    assert!(
        !find(&image, &of_term(1)[0]).is_empty(),
        "the old leaf is there"
    );
    let group = open_on(&Disk::new(image, None), VOLUME_BYTES).group(BAD);
    assert!(unreadable_entries(&group, &of_term(2)).await.contains(&0));
    // It was not applied, so its head has a copy.
    assert_eq!(
        group.read_heads(index(0), END, 1).await.unwrap()[0].id,
        id(2, 0)
    );
}

#[tokio::test]
async fn searches_pass_a_missing_volume_unless_the_answer_may_be_in_it() {
    let disk = Disk::default();
    for first in [0, 3, 6] {
        let storage = open_on(&disk, VOLUME_BYTES);
        fill(&storage.group(BAD), &entries(1, first..first + 3, &[100])).await;
        storage.close().await.unwrap();
    }
    let mut image = disk.after_kill();
    image.remove(SECOND);
    let group = open_damaged(&Disk::new(image, None)).group(BAD);
    for (bytes, base) in [(0, Some(0)), (250, Some(20)), (750, Some(70)), (900, None)] {
        let found = group.find(Search::EndBytesAbove(bytes)).await.unwrap();
        assert_eq!(found.map(|row| row.base_offset.0), base);
    }
    for search in [Search::EndBytesAbove(450), Search::Contains(Offset(30))] {
        assert!(group.find(search).await.unwrap_err().is_corrupt());
        let around = group.bracket(search).await.unwrap();
        assert_eq!(
            [around.before, around.after].map(|row| row.unwrap().base_offset.0),
            [20, 60]
        );
    }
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
async fn writes_go_to_a_new_volume_when_the_active_one_cannot_be_read() {
    let disk = Disk::default();
    let storage = running(&disk).await;
    disk.spoil(&disk.volumes()[1], 0..u64::MAX);
    let more = entries(3, 4..6, &[40_000]);
    fill(&storage.group(GOOD), &more).await;
    assert_holds(&storage.group(GOOD), &[written(GOOD), more].concat()).await;
    let catalog = storage.group(CATALOG_GROUP);
    assert_holds(&catalog, &written(CATALOG_GROUP)).await;
    storage.reclaimed().await;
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
async fn a_read_error_in_a_volume_without_a_tree_costs_nothing_once_it_has_passed() {
    let [_, mut image] = killed_and_stopped().await;
    image.get_mut(SECOND).unwrap()[..4096].fill(0);
    let at = find(&image, &written(BAD)[1])[0].1 as u64;
    let disk = Disk::new(image, None);
    disk.spoil(SECOND, at..at + 1);
    let group = open_on(&disk, VOLUME_BYTES).group(BAD);
    assert_eq!(unreadable_entries(&group, &written(BAD)).await, [1]);
    disk.spoil(SECOND, 0..0);
    assert_holds(&group, &written(BAD)).await;
}

#[tokio::test]
async fn a_read_error_in_both_heads_of_an_unapplied_entry_is_not_taken_for_damage() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    append(&storage.group(BAD), written(BAD)).await.unwrap();
    storage.close().await.unwrap();
    let storage = open_on(&disk, VOLUME_BYTES);
    storage.reclaimed().await;
    let (bad, files) = (storage.group(BAD), disk.after_kill());
    files.keys().for_each(|name| disk.spoil(name, 0..u64::MAX));
    let error = bad.read_heads(index(0), END, 1).await.unwrap_err();
    assert!(!error.is_corrupt(), "{error}");
    files.keys().for_each(|name| disk.spoil(name, 0..0));
    let heads = bad.read_heads(index(0), END, 1).await.unwrap();
    assert_eq!(heads[0].id, written(BAD)[0].id);
}

#[tokio::test]
async fn damage_that_a_purge_takes_away_under_the_scrub_is_reported_and_does_not_stay() {
    let ([_, mut image], first) = (killed_and_stopped().await, written(BAD).remove(0));
    for (name, at) in find(&image, &first) {
        image.get_mut(&name).unwrap()[at] ^= 1;
    }
    let storage = open_on(&Disk::new(image, None), VOLUME_BYTES);
    let group = storage.group(BAD);
    group.load().await.unwrap();
    // The files keep the entry until the scrub has read it twice.
    let held = hold_writer(&storage).await;
    let step = async {
        let scrubbed = Scrub::begin(group.clone(), Offset(0)).step(Offset(0)).await;
        drop(held);
        scrubbed
    };
    let purge = group.purge(first.id, Bytes::new());
    let (scrubbed, purged) = futures::future::join(step, purge).await;
    purged.unwrap();
    assert!(matches!(scrubbed, Ok(Some(Scrubbed::Damaged(_)))));
    assert!(group.damage().is_none());
}
