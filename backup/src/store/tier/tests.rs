//! Tests of a tier in a directory.

use std::{
    fs::{self, File},
    path::Path,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use kelda_outbound::Proxies;
use kelda_tier::{Store, StoreError, names::LABEL};

use crate::{Error, Location, format::names::manifest, open_tier};

fn content() -> Bytes {
    Bytes::from_static(b"0123456789")
}

async fn store_with(root: &Path, names: &[&str]) -> Arc<dyn Store> {
    fs::create_dir_all(root).unwrap();
    let store = open_tier(&Location::Directory(root.to_owned()), &Proxies::default());
    for name in names {
        store.put(name, content()).await.unwrap();
    }
    store
}

#[tokio::test]
async fn ranges_and_listings_are_those_of_a_bucket() {
    let root = tempfile::tempdir().unwrap();
    let names = ["c/1-", "c/1/0/a", "c/1/0/b", "c/1/1/a", "c/10/0/a"];
    let store = store_with(root.path(), &names).await;
    for (range, expected) in [(2..4, "23"), (8..u64::MAX, "89"), (20..30, "")] {
        assert_eq!(store.get(names[1], range).await.unwrap(), expected);
    }
    assert_eq!(store.size(names[1]).await, Ok(10));
    assert_eq!(store.size("c/2/0/a").await, Err(StoreError::NotFound));
    assert_eq!(store.list("c/1", None, 9).await.unwrap().len(), 3);
    for (at, after) in names.into_iter().enumerate() {
        let listed = store.list("c", Some(after), 2).await.unwrap();
        let listed = Vec::from_iter(listed.iter().map(|it| it.name.as_str()));
        assert_eq!(listed, names[at + 1..names.len().min(at + 3)]);
    }
}

#[tokio::test]
async fn no_temporary_file_and_no_empty_folder_stays() {
    let root = tempfile::tempdir().unwrap();
    let abandoned = File::create(root.path().join(".kelda-put-1")).unwrap();
    abandoned.set_modified(UNIX_EPOCH).unwrap();
    File::create(root.path().join(".kelda-put-2")).unwrap();
    fs::create_dir_all(root.path().join("c/2/0")).unwrap();
    let store = store_with(root.path(), &["c/owner", "c/1/0/a"]).await;
    assert!(store.put("c/1/0", content()).await.is_err());
    assert!(store.list("c/2", None, 9).await.unwrap().is_empty());
    let names = ["c/1/0/a", "c/1/0/gone", "c/owner"].map(str::to_owned);
    store.delete(&names).await.unwrap();
    let left = fs::read_dir(root.path()).unwrap();
    let left = Vec::from_iter(left.map(|it| it.unwrap().file_name()));
    assert_eq!(left, [".kelda-put-2"]);
}

#[tokio::test]
async fn a_missing_mount_is_no_missing_object_and_gets_no_records() {
    let root = tempfile::tempdir().unwrap();
    for path in [root.path().to_owned(), root.path().join("absent")] {
        let (store, name) = (
            open_tier(&Location::Directory(path), &Proxies::default()),
            "c/1/0/a",
        );
        let errors = [
            store.put(name, content()).await.err(),
            store.get(name, 0..1).await.err(),
            store.size(name).await.err(),
            store.list("c/1", None, 1).await.err(),
            store.delete(&[name.to_owned()]).await.err(),
        ];
        for error in errors {
            assert!(matches!(error, Some(StoreError::Failed(text)) if text.contains("mount")));
        }
    }
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn backups_and_a_tier_find_each_other_unless_they_are_side_by_side() {
    for (tier, backups, is_shared) in [
        ("a", "a", true),
        ("a/b/c", "a", true),
        ("a", "a/b/c", true),
        ("a", "ab", false),
    ] {
        let root = tempfile::tempdir().unwrap();
        let store = store_with(&root.path().join(tier), &[LABEL]).await;
        assert_eq!(store.find_backups().await, Ok(None));
        let path = root.path().join(backups);
        let opened = crate::Store::open_or_create(
            &Location::Directory(path.clone()),
            Duration::ZERO,
            &Proxies::default(),
        );
        assert_eq!(
            matches!(opened, Err(Error::SharedWithTier { .. })),
            is_shared
        );
        store_with(&path, &[manifest("20260131T120000.000Z-00ff").as_str()]).await;
        assert_eq!(store.find_backups().await.unwrap().is_some(), is_shared);
    }
}
