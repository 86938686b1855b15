//! Records calls with their times, and lets `checker/` judge them.

use std::{cell::RefCell, fs, path::Path, process::Command, time::Instant};

use serde::Serialize;
use tonic::transport::Channel;

use super::calls::{Call, Condition, Method, Outcome};
use crate::{cluster::is_transient, faults, wait::eventually};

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
    operations: RefCell<Vec<Operation>>,
    /// Errors that no fault excuses.
    refusals: RefCell<Vec<String>>,
}

impl History {
    pub(super) fn new(nodes: Vec<Channel>) -> Self {
        Self {
            nodes,
            started: Instant::now(),
            operations: RefCell::default(),
            refusals: RefCell::default(),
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
            self.operations.borrow_mut()[place].outcome = Outcome::Unknown;
        }
        outcome
    }

    fn begin(&self, call: &Call, node: usize) -> usize {
        let mut operations = self.operations.borrow_mut();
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
                let operation = &mut self.operations.borrow_mut()[place];
                operation.node = node;
                operation.end_ns = self.now_ns();
                operation.outcome = outcome.clone();
                Some(outcome)
            }
            Err(status) => {
                if !is_transient(&status) {
                    let refusal = format!("{:?} of {}: {status}", call.method, call.key);
                    self.refusals.borrow_mut().push(refusal);
                }
                None
            }
        }
    }

    /// Counts among the operations that have begun since a time.
    pub(super) fn count(&self, since_ns: u128, is_meant: impl Fn(&Operation) -> bool) -> usize {
        let operations = self.operations.borrow_mut();
        let first = operations.partition_point(|it| it.start_ns < since_ns);
        operations[first..].iter().filter(|it| is_meant(it)).count()
    }

    /// Leaves the history in a directory, with a page that shows a violation.
    pub(super) fn assert_linearizable(&self, directory: &Path) {
        let file = directory.join("history.json");
        let json = serde_json::to_vec(&*self.operations.borrow_mut()).expect("plain data");
        fs::write(&file, json).expect("written");
        let mut go = Command::new("go");
        go.current_dir(crate::root().join("tests/support/workloads/tables/checker"));
        let output = go.args(["run", "."]).arg(file).output();
        let output = output.expect("Go is installed: run `make linearizability`");
        let verdict = super::calls::text(&[output.stdout, output.stderr].concat());
        assert!(output.status.success(), "{verdict}");
        print!("{verdict}");
        assert_eq!(self.refusals.borrow_mut().first(), None);
    }

    /// A history without answers would be linearizable too, so the test needs these counts.
    pub(super) fn tally(&self, counts: &mut faults::Outcome) {
        for it in self.operations.borrow().iter() {
            let mut add = |name: &str| counts.add(name, 1);
            match it.outcome {
                Outcome::Found { .. } => add(&format!("values.node{}", it.node + 1)),
                Outcome::Absent => add("absent_keys"),
                Outcome::Mismatch { .. } => add("mismatches"),
                Outcome::Unknown if it.call.method == Method::Get => {}
                Outcome::Unknown => add("unknown_writes"),
                Outcome::Written { .. } => {
                    add(&format!("writes.node{}", it.node + 1));
                    add(&format!("writes.{:?}", it.call.method));
                    if matches!(it.call.condition, Some(Condition::Revision(_))) {
                        add("matching_revisions");
                    }
                }
            }
        }
    }
}
