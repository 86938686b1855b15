//! Records calls with their times, and lets `checker/` judge them.

use std::{fs, path::Path, process::Command, sync::Mutex, time::Instant};

use serde::Serialize;
use support::wait::eventually;
use tonic::transport::Channel;

use super::calls::{Call, Condition, Method, Outcome, is_transient};

#[derive(Serialize)]
pub(super) struct Operation {
    /// The place of the node that was asked last.
    pub node: usize,
    pub start_ns: u128,
    end_ns: u128,
    pub call: Call,
    pub outcome: Outcome,
}

pub(super) struct History {
    pub nodes: Vec<Channel>,
    started: Instant,
    operations: Mutex<Vec<Operation>>,
    /// Errors that no fault excuses.
    refusals: Mutex<Vec<String>>,
}

impl History {
    pub(super) fn new(nodes: Vec<Channel>) -> Self {
        Self {
            nodes,
            started: Instant::now(),
            operations: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    pub(super) fn now_ns(&self) -> u128 {
        self.started.elapsed().as_nanos()
    }

    /// Sends a call once. Safe to cancel: its outcome stays unknown.
    pub(super) async fn once(&self, call: &Call, node: usize) -> Outcome {
        let outcome = self.attempt(self.begin(call, node), call, node).await;
        outcome.unwrap_or(Outcome::Unknown)
    }

    /// Repeats a call through one node after the other. All attempts are one operation, which may take effect only once.
    pub(super) async fn repeated(&self, call: &Call, first: usize) -> Outcome {
        let place = self.begin(call, first);
        let mut attempts = 0;
        let what = format!("a node answers for {}/{}", call.topic, call.key);
        let outcome = eventually(&what, || {
            attempts += 1;
            self.attempt(place, call, (first + attempts - 1) % self.nodes.len())
        })
        .await;
        // An earlier attempt may still be on its way, and these conditions can hold again when it arrives.
        let may_hold = matches!(call.condition, Some(Condition::Absent | Condition::Present));
        if attempts > 1 && may_hold && !outcome.is_written() {
            self.operations.lock().unwrap()[place].outcome = Outcome::Unknown;
        }
        outcome
    }

    fn begin(&self, call: &Call, node: usize) -> usize {
        let mut operations = self.operations.lock().unwrap();
        operations.push(Operation {
            node,
            start_ns: self.now_ns(),
            end_ns: 0,
            call: call.clone(),
            outcome: Outcome::Unknown,
        });
        operations.len() - 1
    }

    async fn attempt(&self, place: usize, call: &Call, node: usize) -> Option<Outcome> {
        match call.attempt(&self.nodes[node]).await {
            Ok(outcome) => {
                let operation = &mut self.operations.lock().unwrap()[place];
                operation.node = node;
                operation.end_ns = self.now_ns();
                operation.outcome = outcome.clone();
                Some(outcome)
            }
            Err(status) => {
                if !is_transient(&status) {
                    let refusal = format!("{:?} of {}: {status}", call.method, call.key);
                    self.refusals.lock().unwrap().push(refusal);
                }
                None
            }
        }
    }

    /// Counts among the operations that have begun since a time.
    pub(super) fn count(&self, since_ns: u128, is_meant: impl Fn(&Operation) -> bool) -> usize {
        let operations = self.operations.lock().unwrap();
        let first = operations.partition_point(|it| it.start_ns < since_ns);
        operations[first..].iter().filter(|it| is_meant(it)).count()
    }

    /// Leaves the history in a directory, with a page that shows a violation.
    pub(super) fn assert_linearizable(&self, directory: &Path) {
        let file = directory.join("history.json");
        let json = serde_json::to_vec(&*self.operations.lock().unwrap()).unwrap();
        fs::write(&file, json).unwrap();
        let mut go = Command::new("go");
        go.current_dir(support::root().join("tests/system/tables/faults/checker"));
        let output = go.args(["run", "."]).arg(file).output();
        let output = output.expect("Go is installed: run `make linearizability`");
        let verdict = super::calls::text(&[output.stdout, output.stderr].concat());
        assert!(output.status.success(), "{verdict}");
        print!("{verdict}");
        assert_eq!(self.refusals.lock().unwrap().first(), None);
    }

    /// A history without answers would be linearizable too.
    pub(super) fn assert_varied(&self) {
        let enough = |what: &str, least: usize, is_meant: &dyn Fn(&Operation) -> bool| {
            let count = self.count(0, is_meant);
            println!("{what}: {count}");
            assert!(count >= least, "too few {what}");
        };
        for node in 0..self.nodes.len() {
            enough(&format!("values from node{}", node + 1), 100, &|it| {
                it.node == node && matches!(it.outcome, Outcome::Found { .. })
            });
            enough(&format!("writes through node{}", node + 1), 50, &|it| {
                it.node == node && it.outcome.is_written()
            });
        }
        for method in [Method::Put, Method::Delete, Method::Produce] {
            enough(&format!("writes by {method:?}"), 50, &|it| {
                it.call.method == method && it.outcome.is_written()
            });
        }
        enough("absent keys", 50, &|it| it.outcome == Outcome::Absent);
        enough("matching revisions", 30, &|it| {
            matches!(it.call.condition, Some(Condition::Revision(_))) && it.outcome.is_written()
        });
        enough("mismatches", 100, &|it| {
            matches!(it.outcome, Outcome::Mismatch { .. })
        });
        enough("unknown writes", 5, &|it| {
            it.call.method != Method::Get && it.outcome == Outcome::Unknown
        });
    }
}
