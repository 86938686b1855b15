//! The machine that counts is opened, told, purged and opened again as the others are.

use kelda_storage::{Config, Hooks, Storage};
use kelda_types::RaftGroupId;
use openraft::async_runtime::WatchReceiver as _;

use super::*;
use crate::{Groups, peers::Peers};

#[tokio::test]
async fn a_third_machine_comes_back_from_its_snapshot_its_state_and_its_log() {
    let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
    let groups = Groups::new(storage, Peers::alone());
    let founders = [groups.node()];
    for count in 0..4 {
        let opened = groups.open_counter(RaftGroupId(1), &founders).await;
        let (group, view) = opened.expect("opened");
        assert_eq!(*view.borrow(), count);
        let command = Command {
            header: Bytes::from_static(b"one more"),
            parts: Vec::new(),
            trace: Default::default(),
        };
        let proposal = group.propose(command).await.expect("proposed");
        proposal.wait().await.expect("applied");
        assert_eq!(*view.borrow(), count + 1);
        if count == 0 {
            // Its log is gone then, and what was saved is older.
            let applied = group.raft.data_metrics().borrow_watched().last_applied;
            let purged = group.purge(applied.expect("a command")).await;
            purged.expect("purged");
        }
        group.stop().await;
    }
}
