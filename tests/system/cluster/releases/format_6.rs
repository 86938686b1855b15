//! The upgrade of the data of 0388e2d loses nothing, whatever stops it.

use std::{fs, os::unix::process::ExitStatusExt as _};

use support::{
    calls,
    cluster::{Build, Cluster},
    files,
    releases::{Answers, archive, unpack},
};

use super::{format_2::assert_refused, start};

fn old_node() -> (Cluster, Answers) {
    unpack(&archive("0388e2d", "killed"), Build::This)
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_kill_after_any_sync_of_the_conversion_loses_nothing() {
    let (mut cluster, answers) = old_node();
    let scratch = tempfile::tempdir().unwrap();
    let library = calls::library(scratch.path()).display().to_string();
    let old = cluster[0].copy();
    for calls in 1.. {
        let node = &mut cluster[0];
        node.options.environment = vec![
            ("LD_PRELOAD".to_owned(), library.clone()),
            ("KILLED_AFTER".to_owned(), calls.to_string()),
        ];
        node.start();
        assert_eq!(node.ended().await.signal(), Some(9), "{}", node.log());
        node.options.environment.clear();
        // The mirror is made last.
        let is_done = node.directory().join("kelda.mirror.redb").exists();
        start(&mut cluster).await;
        answers.assert_given_by(&mut cluster).await;
        if is_done {
            assert!(calls > 10, "only {calls} kills");
            break;
        }
        cluster[0].kill();
        cluster[0].put_back(&old);
    }
}

#[tokio::test]
async fn a_directory_whose_journal_is_missing_or_damaged_stays_as_its_release_left_it() {
    let (mut cluster, _) = old_node();
    let active = files::volumes(cluster[0].directory()).pop().unwrap();
    fs::write(&active, "ruined").unwrap();
    assert_refused(&mut cluster[0], "has lost at least").await;
    fs::remove_file(&active).unwrap();
    assert_refused(&mut cluster[0], "is missing. Nothing was changed").await;
}
