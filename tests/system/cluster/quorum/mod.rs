//! Majorities: the catalog keeps its own when a rack fails, and a partition can be forced to go on without one.

mod forced;
mod racks;

use std::process::{Output, Stdio};

use serde_json::Value;
use support::{cluster::Cluster, wait::eventually};

/// Runs a command against one node, as a script would.
async fn run(cluster: &Cluster, at: usize, line: &str) -> Output {
    let mut command = cluster[at].options.command();
    command
        .args(line.split_whitespace())
        .args([
            "--timeout",
            "1m",
            "--server",
            &cluster[at].address().to_string(),
        ])
        .stdin(Stdio::null());
    let output = tokio::task::spawn_blocking(move || command.output());
    output.await.expect("no panic").expect("the binary starts")
}

/// The output of a command that must succeed, with single spaces between its words.
async fn ok(cluster: &Cluster, at: usize, line: &str) -> String {
    let output = run(cluster, at, line).await;
    assert!(output.status.success(), "{line}: {output:?}");
    Vec::from_iter(String::from_utf8_lossy(&output.stdout).split_whitespace()).join(" ")
}

/// The standard error of a command that must end with this code.
async fn fails(cluster: &Cluster, at: usize, line: &str, code: i32) -> String {
    let output = run(cluster, at, line).await;
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

async fn json(cluster: &Cluster, at: usize, line: &str) -> Value {
    let output = run(cluster, at, &format!("{line} -o json")).await;
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{line}: {output:?}"))
}

/// Waits until every node knows of voters of the catalog in these racks.
async fn voters_are_in(cluster: &Cluster, racks: &[&str]) {
    for at in 0..cluster.addresses().len() {
        eventually("the voters are spread", async || {
            let nodes = support::cluster::operator::nodes(cluster, at).await?;
            let mut found = Vec::from_iter(
                nodes
                    .iter()
                    .filter(|it| it.catalog_voter)
                    .map(|it| it.rack()),
            );
            found.sort_unstable();
            (found == racks).then_some(())
        })
        .await;
    }
}
