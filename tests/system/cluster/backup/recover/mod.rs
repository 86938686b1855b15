//! `kelda cluster recover`. The new directory is always `new`, in the operator's folder.

mod command;
mod disasters;
mod logs;
mod retries;

use std::fs;

use support::cluster::{Cluster, Node};

use super::operator::Operator;

impl Operator {
    fn kill_all(&mut self) {
        for node in self.cluster.nodes() {
            if node.runs() {
                node.kill();
            }
        }
    }

    /// The command for the directories of these nodes, without its options.
    fn recover(&self, nodes: &[usize]) -> String {
        let directories = nodes
            .iter()
            .map(|at| format!(" {}", self.cluster[*at].directory().display()));
        format!("cluster recover{}", String::from_iter(directories))
    }

    /// Recovers from these nodes, starts the first of them on the result, and returns the report.
    async fn recover_and_start(&mut self, nodes: &[usize], code: i32) -> serde_json::Value {
        let line = format!("{} --to new --yes -o json", self.recover(nodes));
        let report = self.says(&line, code, "topic release").json();
        self.start_recovered(nodes[0]).await;
        report
    }

    async fn start_recovered(&mut self, at: usize) {
        let new = self.path("new");
        let node = &mut self.cluster[at];
        node.wipe();
        fs::rename(new, node.directory()).expect("moved");
        node.options.arguments.clear();
        node.start();
        node.ready(1).await;
    }

    /// Starts the other nodes with empty directories.
    async fn grow_from(&mut self, seed: usize) {
        let address = self.cluster[seed].cluster_address().expect("of a cluster");
        for node in self.cluster.nodes() {
            if !node.runs() {
                node.wipe();
                node.options.seeds = vec![address.to_string()];
                node.start();
            }
        }
        self.cluster.ready().await;
        self.ok("cluster health --wait --timeout 80s");
    }
}

async fn three() -> Operator {
    Operator::of(Cluster::start(3).await)
}

async fn assert_refuses_to_run(node: &mut Node, words: &str) {
    let before = node.log().len();
    node.start();
    assert!(!node.ended().await.success());
    assert!(node.log()[before..].contains(words), "{}", node.log());
}
