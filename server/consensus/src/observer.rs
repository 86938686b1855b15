//! Metrics and spans of one group. openraft reads entries back from storage to replicate and apply them, and no trace is
//! stored: so the traces of the newest entries are kept here.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
};

use kelda_proto::internal::v1::RaftRequest;
use kelda_telemetry::{Span, Trace};
use kelda_types::{NodeId, lock::Locked as _};
use openraft::EntryPayload;

use super::{LogId, RaftEntry, Vote};
use crate::peers::Peers;

/// Traces that are kept: twice the entries that a partition has in flight. A follower that is further behind is not traced.
const TRACES_MAX: usize = 32;

/// See the module. Clones share it.
#[derive(Clone)]
pub(super) struct Observer {
    peers: Peers,
    traces: Arc<Mutex<VecDeque<(LogId, Trace)>>>,
}

/// The traces that came with the entries of a leader, by index.
#[derive(Default)]
pub(super) struct Traces(BTreeMap<u64, Trace>);

impl Traces {
    pub(super) fn of(request: &RaftRequest, root: &Trace) -> Self {
        let sent = request.traceparents.iter().take(TRACES_MAX);
        let traces = sent.filter_map(|(index, it)| {
            let state = request.tracestates.get(index).map(String::as_bytes);
            Some((*index, root.adopt(it.as_bytes(), state)?))
        });
        Self(traces.collect())
    }

    pub(super) fn give_to(mut self, entries: &mut [RaftEntry]) {
        for entry in entries {
            if let EntryPayload::Normal(command) = &mut entry.payload {
                command.trace = self.0.remove(&entry.log_id.index).unwrap_or_default();
            }
        }
    }
}

impl Observer {
    pub(super) fn new(peers: Peers) -> Self {
        Self {
            peers,
            traces: Arc::default(),
        }
    }

    pub(super) fn node(&self) -> NodeId {
        self.peers.node()
    }

    /// A vote is stored.
    pub(super) fn voted(&self, vote: &Vote) {
        if vote.leader_id().node_id != self.peers.node() {
            return;
        }
        if vote.is_committed() {
            self.peers.metrics().log().elected();
        } else {
            self.peers.metrics().log().stood();
        }
    }

    /// An entry goes to the disk. Returns the span of that, if it is traced.
    pub(super) fn appended(&self, entry: &RaftEntry) -> Option<Span> {
        match &entry.payload {
            EntryPayload::Normal(command) if command.trace.is_sampled() => {
                let mut traces = self.traces.locked();
                traces.truncate(TRACES_MAX - 1);
                traces.push_front((entry.log_id, command.trace.clone()));
                let span = command.trace.span("storage commit");
                Some(span.with_number("kelda.raft.index", entry.log_id.index))
            }
            _ => None,
        }
    }

    /// The trace of an entry, if it has one.
    pub(super) fn trace(&self, entry: &LogId) -> Option<Trace> {
        let traces = self.traces.locked();
        let (_, trace) = traces.iter().find(|(id, _)| id == entry)?;
        Some(trace.clone())
    }
}
