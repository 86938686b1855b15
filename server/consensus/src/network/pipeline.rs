//! Several appends on their way to one follower, so that a round trip does not bound its rate (ADR 0028).

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use futures::{
    Stream, StreamExt as _,
    future::{BoxFuture, OptionFuture},
    stream,
};
use kelda_types::{NodeId, lock::Locked as _};
use openraft::{
    EntryPayload,
    errors::{NetworkError, RPCError},
    raft::AppendError,
};

use super::{Append, LARGE_BYTES, RpcError, lane_of};
use crate::{LogId, peers::Lane, wire};

/// Appends of one group to one follower at a time: as many as the group has entries in flight.
const APPENDS_MAX: usize = 16;
/// With so many bytes on their way to a node, each group sends one append at a time. It is 800 MB/s at a round trip of 20 ms.
const NODE_BYTES_MAX: usize = 16 << 20;

pub(super) type Answer = Result<wire::Appended, RpcError>;

/// What a pipeline needs of the way to a follower.
pub(super) trait Link: Sync {
    /// Sends at once. The time for the answer counts from when it is first awaited.
    fn send(&self, append: &Append, lane: Lane) -> BoxFuture<'_, Answer>;

    /// Waits until the leader's log has an entry after this one. Safe to cancel.
    fn has_more(&self, sent: Option<LogId>) -> impl Future<Output = ()> + Send;

    fn in_flight(&self) -> &LaneBytes;
}

/// Bytes of all groups on their way to one node. Small appends have a count of their own, so that bulk leaves them room.
#[derive(Default)]
pub(super) struct LaneBytes([AtomicUsize; 2]);

impl LaneBytes {
    pub(super) fn of(&self, lane: Lane) -> &AtomicUsize {
        &self.0[usize::from(lane == Lane::Append)]
    }
}

/// Bytes on their way to each node. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct InFlight(Arc<Mutex<HashMap<NodeId, Arc<LaneBytes>>>>);

impl InFlight {
    pub(super) fn to(&self, node: NodeId) -> Arc<LaneBytes> {
        Arc::clone(self.0.locked().entry(node).or_default())
    }
}

/// Why appends are given up. openraft sends them again, beginning with one alone.
#[derive(Debug, thiserror::Error)]
enum Restart {
    /// openraft would take the conflict for a follower that has lost acknowledged entries, and panic.
    #[error("an append may have overtaken the one before it")]
    Overtaken,
    /// openraft would count the answer to the earlier one for both, and so give the leader a longer lease than it has.
    #[error("an append without entries came before the answer to an earlier one")]
    Heartbeat,
}

impl From<Restart> for RpcError {
    fn from(restart: Restart) -> Self {
        RPCError::Network(NetworkError::new(&restart))
    }
}

struct Sent<'l> {
    answer: BoxFuture<'l, Answer>,
    last: Option<LogId>,
    lane: Lane,
    /// Whether an earlier one had no answer when it was sent.
    follows: bool,
    bytes: usize,
    in_flight: &'l AtomicUsize,
}

impl Drop for Sent<'_> {
    fn drop(&mut self) {
        self.in_flight.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

struct Pipeline<'l, L, S> {
    link: &'l L,
    /// `None` after the last one.
    appends: Option<S>,
    sent: VecDeque<Sent<'l>>,
    /// An append for another lane. It waits for the answers to the earlier ones, which it might overtake.
    held: Option<Append>,
    /// It has asked for the next append. That read holds a lock for which openraft's purges wait, so it must go on.
    is_reading: bool,
}

/// Sends `appends`, and gives what becomes of each, in order. It ends after the first that is not stored whole.
pub(super) fn outcomes<'l>(
    link: &'l impl Link,
    appends: impl Stream<Item = Append> + Send + Unpin + 'l,
) -> impl Stream<Item = Answer> + Send + 'l {
    let pipeline = Pipeline {
        link,
        appends: Some(appends),
        sent: VecDeque::new(),
        held: None,
        is_reading: false,
    };
    stream::unfold(pipeline, async |mut pipeline| {
        Some((pipeline.next().await?, pipeline))
    })
}

impl<L: Link, S: Stream<Item = Append> + Unpin> Pipeline<'_, L, S> {
    async fn next(&mut self) -> Option<Answer> {
        loop {
            if let Some(held) = self.held.take_if(|_| self.sent.is_empty()) {
                self.send(held);
            }
            let (link, has_room) = (self.link, self.is_reading || self.has_room());
            let is_reading = &mut self.is_reading;
            let newest = self.sent.back().map(|sent| sent.last);
            let appends = self.appends.as_mut().filter(|_| has_room);
            let append = OptionFuture::from(appends.map(async |appends| {
                // Otherwise openraft gives one without entries for each commit.
                if let Some(sent) = newest.filter(|_| !*is_reading) {
                    link.has_more(sent).await;
                }
                *is_reading = true;
                let append = appends.next().await;
                *is_reading = false;
                append
            }));
            let answer = OptionFuture::from(self.sent.front_mut().map(|sent| &mut sent.answer));
            // Both go on from where they are dropped.
            tokio::select! {
                biased;
                Some(answer) = answer => return self.take(answer),
                Some(append) = append => match append {
                    None => self.appends = None,
                    Some(append) if append.entries.is_empty() && newest.is_some() => {
                        self.end();
                        return Some(Err(Restart::Heartbeat.into()));
                    }
                    Some(append) => self.send(append),
                },
                else => return None,
            }
        }
    }

    fn has_room(&self) -> bool {
        self.sent.back().is_none_or(|newest| {
            // Replicas that catch up would take all the room from those that producers wait for.
            newest.lane != Lane::Bulk
                && self.held.is_none()
                && self.sent.len() < APPENDS_MAX
                && newest.in_flight.load(Ordering::Relaxed) < NODE_BYTES_MAX
        })
    }

    fn send(&mut self, append: Append) {
        let has_large = || self.sent.iter().any(|it| it.bytes >= LARGE_BYTES);
        // Only one lane keeps the order.
        let lane = match (self.sent.back().map(|newest| newest.lane), lane_of(&append)) {
            (Some(Lane::Large), Lane::Append) if has_large() => Lane::Large,
            (Some(Lane::Append), Lane::Large) | (Some(Lane::Large), Lane::Append) => {
                self.held = Some(append);
                return;
            }
            (_, lane) => lane,
        };
        let (bytes, in_flight) = (bytes(&append), self.link.in_flight().of(lane));
        in_flight.fetch_add(bytes, Ordering::Relaxed);
        let (_, last) = wire::bounds(&append);
        self.sent.push_back(Sent {
            answer: self.link.send(&append, lane),
            last,
            lane,
            follows: !self.sent.is_empty(),
            bytes,
            in_flight,
        });
    }

    /// Takes the answer to the oldest append.
    fn take(&mut self, answer: Answer) -> Option<Answer> {
        let sent = self.sent.pop_front()?;
        let outcome = answer.and_then(|answer| match answer {
            Err(AppendError::Conflict { .. }) if sent.follows => Err(Restart::Overtaken.into()),
            answer => Ok(answer),
        });
        if !matches!(outcome, Ok(Ok(stored)) if stored == sent.last) {
            self.end();
        }
        Some(outcome)
    }

    fn end(&mut self) {
        (self.appends, self.held) = (None, None);
        self.sent.clear();
    }
}

pub(super) fn bytes(append: &Append) -> usize {
    let bytes = append.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(command) => command.header.len() + command.part_bytes(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    bytes.sum()
}
