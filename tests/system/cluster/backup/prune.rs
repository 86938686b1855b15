//! What a prune deletes, and when it must not.

use std::{fs, time::Duration};

use serde_json::json;

use super::operator::{Operator, assert_same};

#[tokio::test]
async fn a_prune_deletes_only_what_no_kept_backup_needs() {
    let operator = Operator::with_orders().await;
    operator.ok("consume orders -g audit --max 1");
    let first = operator.json("backup create b --segment-bytes 50kB");
    operator.ok("topic trim orders --before 300");
    let [second, _] = [(); 2].map(|()| operator.json("backup create b"));
    let unfinished = operator.files("b/segments")[0].with_extension("segment#1");
    fs::write(&unfinished, "").unwrap();
    operator.script("touch -t 202001010000 b/manifests/notes.json b/segments/notes b/groups/notes");
    let before = operator.files("b");
    let planned = operator.json("backup prune b --keep 2 --dry-run");
    assert_eq!(operator.files("b"), before);

    assert_eq!(operator.json("backup prune b --keep 2"), planned);
    assert_eq!(planned["deleted"], json!([first["id"]]));
    let sizes = operator
        .files("b/segments")
        .into_iter()
        .map(|it| fs::metadata(it).unwrap().len());
    assert_eq!(second["size_bytes"], sizes.sum::<u64>());
    assert!(!unfinished.exists());
    operator.script("rm b/manifests/notes.json b/segments/notes b/groups/notes");
    assert_eq!(operator.files("b/groups").len(), 2);
    operator.ok("backup verify b");
    assert_same(&operator.restored("b"), &operator.records("orders"));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn the_objects_of_an_unfinished_backup_stay_while_it_runs_and_for_a_day() {
    let operator = Operator::with_orders().await;
    operator.ok("topic create empty");
    operator.ok("backup create b --topic empty");
    operator.script("touch -d '3 days ago' b/manifests/*");
    let running = operator.begin_backup("").await;
    operator.says(
        "backup prune b --keep 1",
        1,
        "another kelda backup is running",
    );
    drop(running);
    assert_eq!(
        operator.json("backup prune b --keep 1")["deleted_objects"],
        0
    );
    operator.script("touch -d '25 hours ago' b/segments/*/*/*");
    operator.ok("backup prune b --keep 1");
    assert_eq!(operator.files("b"), operator.files("b/manifests"));
}

#[tokio::test]
async fn a_backup_waits_for_a_prune_on_another_machine_until_its_lock_expires() {
    let operator = Operator::with_orders().await;
    let lock = "b/locks/exclusive.elsewhere.99999999.0.lock";
    operator.script(&format!("mkdir -p b/locks; touch {lock}"));
    let running = operator.start("backup create b");
    running
        .until_it_says("waiting for kelda backup prune")
        .await;
    assert!(operator.files("b/segments").is_empty());
    let file = fs::File::open(operator.path(lock)).unwrap();
    let written = file.metadata().unwrap().modified().unwrap();
    let expired = written - Duration::from_secs(6 * 60);
    file.set_modified(expired).unwrap();
    running.wait().exited(0);
}
