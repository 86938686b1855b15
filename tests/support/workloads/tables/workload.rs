//! Clients that compete for a few hot keys through all nodes while passes run, and cold keys that live only in a base.

use std::{
    rc::Rc,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use futures::{StreamExt as _, future::join_all, stream};
use kelda_proto::v1;
use tokio::time::sleep;
use tonic::transport::Channel;

use super::{
    admin::{describe, request_pass},
    calls::{Call, Condition, Method, Outcome, TOPIC},
    history::History,
};
use crate::{wait::eventually, workloads::random};

/// Nothing follows the base of this topic. In a busy one, newer records stop the purge before it reaches the base.
pub(super) const QUIET_TOPIC: &str = "quiet";

const HOT_KEYS: usize = 3;
const COLD_KEYS: usize = 48;
/// Of each cold key, so that a pass has several carries, and faults fall between them.
const BALLAST_BYTES: usize = 4096;
const CALLS_AT_ONCE: usize = 8;
/// These pace the load.
const CLIENT_PAUSE: Duration = Duration::from_millis(10);
const PASS_PAUSE: Duration = Duration::from_millis(50);

/// How a client deals with a write that gets no answer.
#[derive(Clone, Copy)]
enum Retry {
    Never,
    ByIdempotencyKey,
    ByWriter,
}

pub(super) struct Workload {
    pub history: History,
    /// Each round has new hot keys, since each unknown write of a key doubles the checker's search.
    round: AtomicUsize,
    passes: AtomicUsize,
}

impl Workload {
    pub(super) fn new(nodes: Vec<Channel>) -> Self {
        Self {
            history: History::new(nodes),
            round: AtomicUsize::new(0),
            passes: AtomicUsize::new(0),
        }
    }

    /// Writes the cold keys, deletes some, and compacts the quiet topic.
    pub(super) async fn prepare(&self) {
        let put = |(topic, key): (&'static str, String)| {
            let ballast = (0..BALLAST_BYTES / 8).flat_map(|_| random().to_le_bytes());
            let mut call = Call::put(&key, &random().to_string()).on(topic);
            call.headers.push(v1::Header {
                key: "ballast".into(),
                value: ballast.collect::<bytes::Bytes>(),
                null_value: false,
            });
            call
        };
        self.send_all(cold_keys().map(put)).await;
        self.send_all(cold_keys().step_by(3).map(put)).await;
        let delete = |(topic, key): (&'static str, String)| Call::delete(&key).on(topic);
        self.send_all(cold_keys().step_by(7).map(delete)).await;
        let node = &self.history.nodes[0];
        eventually("the quiet topic has only a base", || async {
            let state = describe(node, QUIET_TOPIC).await?;
            let is_done = state.compacted_offset == state.end_offset;
            if !is_done && !state.compacting {
                request_pass(node, QUIET_TOPIC).await;
            }
            is_done.then_some(())
        })
        .await;
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self: Rc<Self>) {
        let nodes = || 0..self.history.nodes.len();
        let retries = [Retry::Never, Retry::ByIdempotencyKey, Retry::ByWriter];
        let writers = nodes().flat_map(|node| retries.map(|retry| self.write(node, retry)));
        let readers = nodes().map(|node| self.read(node));
        tokio::join!(join_all(writers), join_all(readers), self.compact());
    }

    pub(super) fn next_round(&self) {
        self.round.fetch_add(1, Relaxed);
    }

    pub(super) fn passes(&self) -> usize {
        self.passes.load(Relaxed)
    }

    /// Waits until each hot key has so many acknowledged writes that begin after now.
    pub(super) async fn progress(&self, writes: usize) {
        let since_ns = self.history.now_ns();
        for key in self.hot_keys() {
            eventually("writes are acknowledged", || async {
                let history = &self.history;
                let count =
                    history.count(since_ns, |it| it.call.key == key && it.outcome.is_written());
                (count >= writes).then_some(())
            })
            .await;
        }
    }

    /// Waits until a pass ends.
    pub(super) async fn pass(&self) {
        let before = self.passes();
        let has_ended = || async { (self.passes() > before).then_some(()) };
        eventually("a pass ends", has_ended).await;
    }

    /// Asks one node for the hot keys. A mismatch names the revision, so it is a read too.
    pub(super) async fn probe(self: Rc<Self>, node: usize) {
        let never = Condition::Revision(0);
        let both = |key: String| [Call::get(&key), Call::put(&key, "probe").only_if(never)];
        let calls: Vec<Call> = self.hot_keys().flat_map(both).collect();
        join_all(calls.iter().map(|call| self.history.once(call, node))).await;
    }

    /// Reads the cold keys, and the hot ones of all rounds.
    pub(super) async fn read_all(&self) {
        let hot = (0..=self.round.load(Relaxed)).flat_map(keys_of_round);
        let keys = cold_keys().chain(hot.map(|key| (TOPIC, key)));
        let gets = keys.map(|(topic, key)| Call::get(&key).on(topic));
        self.send_all(gets).await;
    }

    async fn send_all(&self, calls: impl Iterator<Item = Call>) {
        let send = |call| async move {
            let node = random() % self.history.nodes.len();
            self.history.repeated(&call, node).await;
        };
        stream::iter(calls)
            .for_each_concurrent(CALLS_AT_ONCE, send)
            .await;
    }

    fn hot_keys(&self) -> impl Iterator<Item = String> {
        keys_of_round(self.round.load(Relaxed))
    }

    fn hot_key(&self) -> String {
        Vec::from_iter(self.hot_keys()).swap_remove(random() % HOT_KEYS)
    }

    async fn read(&self, node: usize) {
        loop {
            for key in [self.hot_key(), cold_key(random() % COLD_KEYS)] {
                sleep(CLIENT_PAUSE).await;
                self.history.once(&Call::get(&key), node).await;
            }
        }
    }

    async fn write(&self, node: usize, retry: Retry) {
        let id = random().to_string();
        for sequence in 0..i32::MAX {
            sleep(CLIENT_PAUSE).await;
            let key = self.hot_key();
            let seen = self.history.once(&Call::get(&key), node).await;
            // Writes to a node that is down would all be unknown.
            if seen == Outcome::Unknown {
                continue;
            }
            let mut call = random_write(&key, seen.revision());
            match retry {
                Retry::Never => {
                    call.idempotency_key.clear();
                    self.history.once(&call, node).await;
                    continue;
                }
                Retry::ByWriter if call.method != Method::Produce => {
                    let id = id.clone();
                    call.idempotency_key.clear();
                    call.writer = Some(v1::KeyWriter { id, sequence });
                }
                Retry::ByWriter | Retry::ByIdempotencyKey => {}
            }
            self.history.repeated(&call, node).await;
        }
    }

    async fn compact(&self) {
        let mut compacted_offset = 0;
        for node in self.history.nodes.iter().cycle() {
            while let Some(state) = request_pass(node, TOPIC).await {
                if state.compacted_offset > compacted_offset {
                    compacted_offset = state.compacted_offset;
                    self.passes.fetch_add(1, Relaxed);
                }
                sleep(PASS_PAUSE).await;
            }
            sleep(PASS_PAUSE).await;
        }
    }
}

fn random_write(key: &str, seen: Option<i64>) -> Call {
    let (put, delete) = (Call::put(key, &random().to_string()), Call::delete(key));
    let method = Method::Produce;
    match random() % 16 {
        0 => put,
        1 => delete,
        2 | 3 => Call { method, ..put },
        4 => Call { method, ..delete },
        5 => put.only_if(Condition::Absent),
        6 => put.only_if(Condition::Present),
        7 => delete.only_if(Condition::Present),
        8 => delete.only_if(seen.map_or(Condition::Present, Condition::Revision)),
        _ => put.only_if(seen.map_or(Condition::Absent, Condition::Revision)),
    }
}

fn keys_of_round(round: usize) -> impl Iterator<Item = String> {
    (0..HOT_KEYS).map(move |number| format!("hot-{round}-{number}"))
}

fn cold_key(number: usize) -> String {
    format!("cold-{number}")
}

fn cold_keys() -> impl Iterator<Item = (&'static str, String)> {
    (0..COLD_KEYS).flat_map(|number| [TOPIC, QUIET_TOPIC].map(|topic| (topic, cold_key(number))))
}
