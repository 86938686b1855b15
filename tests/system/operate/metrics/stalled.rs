//! Metrics of a node whose disk stands still.

use std::fs;

use tokio::task::JoinSet;

use super::{SOME_SECONDS, budget, produce, shows, within};
use support::{
    calls,
    cluster::{Cluster, Options, Ports},
    connect, record,
};

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_stalled_disk_fills_the_budget_and_waits_count_even_if_their_callers_give_up() {
    let directory = tempfile::tempdir().expect("a directory");
    let (library, stalled) = (
        calls::library(directory.path()),
        directory.path().join("stalled"),
    );
    let variables = [("LD_PRELOAD", &library), ("STALLED", &stalled)];
    let mut cluster = Cluster::empty();
    cluster.add(Options {
        arguments: vec!["--in-flight-bytes=32MiB".to_owned()],
        environment: variables
            .map(|(name, path)| (name.to_owned(), path.display().to_string()))
            .to_vec(),
        ..Options::new("node1", &Ports::client())
    });
    cluster[0].start();
    cluster.ready().await;
    cluster.create_topic("orders", 1, 1).await;
    let at = cluster[0].address();
    let channel = connect(at).await;
    produce(&channel, vec![record("x")])
        .await
        .expect("produced");
    let used = budget("used_bytes", "in_flight");
    let waited = budget("wait_seconds_total", "in_flight");
    shows(at, &waited, 0.0).await;

    fs::write(&stalled, "").expect("written");
    let (mut producers, large) = (JoinSet::new(), record(&"x".repeat(1_000_000)));
    for _ in 0..36 {
        let (channel, records) = (channel.clone(), vec![large.clone()]);
        producers.spawn(async move { produce(&channel, records).await });
    }
    // The first call that waits takes the rest, but for the 64th that is reserved for small produces.
    shows(at, &used, f64::from((32 << 20) / 64 * 63)).await;
    shows(at, &budget("used_bytes", "forwarded"), 0.0).await;
    producers.shutdown().await;
    within(at, &waited, SOME_SECONDS).await;

    fs::remove_file(&stalled).expect("removed");
    shows(at, &used, 0.0).await;
    // It stood still from one page to the next, which is about a second.
    within(at, "kelda_storage_fsync_duration_seconds_sum", 0.2..100.0).await;
}
