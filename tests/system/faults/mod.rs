//! What can go wrong around a node: directories, ports, disks, overload, and peers that do not speak its language.

#[path = "../../../bench/src/attacks/mod.rs"]
mod attacks;

mod beside;
mod cancelled;
mod catching_up;
mod compression;
mod crashes;
mod damaged_reads;
mod directory;
mod disk;
mod full_cluster;
mod given_back;
mod group_requests;
mod idle_streams;
mod overload;
mod purge;
mod receiving;
mod requests;
mod retention;
mod salvage;
mod storage_files;
mod successors;
mod syncs;
mod transport;
mod unread;
mod unreadable;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a node in a process of its own, which the other tests start"]
async fn node_process() {
    support::process::serve().await;
}
