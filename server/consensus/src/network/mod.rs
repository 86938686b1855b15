//! openraft's way to the other members of a group: over the lanes of [`Peers`].

mod pipeline;
#[cfg(test)]
mod tests;

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _, Stream, StreamExt as _,
    future::{BoxFuture, ready},
    stream::BoxStream,
};
use kelda_proto::internal::v1::{RaftRequest, raft_request as request, raft_response as response};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::SnapshotOf,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};

use kelda_telemetry::{Span, SpanKind};
use kelda_types::{NodeId, RaftGroupId};
use tokio::time::sleep;

use super::{
    LogId, Member, TypeConfig, Vote, encode,
    inbox::Inbox,
    leadership::campaign::{self, Campaign},
    log_store::LogStore,
    machines::PartitionMachine,
    observer::Observer,
    timing::{HEARTBEAT_TIMEOUT, SLOW_MAX},
    wire::{self, Known},
};
use crate::peers::{self, Lane, PeerError, Peers};
pub(super) use pipeline::InFlight;
use pipeline::{Answer, LaneBytes, Link};

/// How long a follower may take to store the oldest append; a frozen one is given up, and asked again.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
/// An append of so many bytes takes about as long on the way as a sync does.
const LARGE_BYTES: usize = 64 << 10;
/// Pause before a follower is sent records again that has no room for them.
const ROOM_PAUSE: Duration = Duration::from_secs(2);
/// Pause before a snapshot is considered again that had to be held back.
const HELD_BACK_PAUSE: Duration = Duration::from_secs(5);
/// Pause before an entry is read again that is withheld, see `stand_ins.rs`.
const WITHHELD_PAUSE: Duration = Duration::from_secs(1);
/// Committed entries that a replica must lack for its appends to go by the bulk lane.
const FAR_BEHIND: u64 = 1000;

type RpcError = RPCError<TypeConfig>;
type Append = AppendEntriesRequest<TypeConfig>;

/// Makes the ways of one group.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) peers: Peers,
    pub(super) group: RaftGroupId,
    pub(super) inbox: Inbox,
    pub(super) observer: Observer,
    pub(super) log: LogStore,
    pub(super) partition: Option<Arc<PartitionMachine>>,
    pub(super) in_flight: InFlight,
}

/// The way to one member.
pub(super) struct Way {
    peers: Peers,
    group: RaftGroupId,
    inbox: Inbox,
    observer: Observer,
    log: LogStore,
    partition: Option<Arc<PartitionMachine>>,
    to: NodeId,
    in_flight: Arc<LaneBytes>,
    /// Entries before this index are not traced again: they have failed, and are retried for as long as the member is away.
    traced_from: AtomicU64,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Way;

    async fn new_client(&mut self, to: NodeId, _: &Member) -> Way {
        Way {
            peers: self.peers.clone(),
            group: self.group,
            inbox: self.inbox.clone(),
            observer: self.observer.clone(),
            log: self.log.clone(),
            partition: self.partition.clone(),
            to,
            in_flight: self.in_flight.to(to),
            traced_from: AtomicU64::new(0),
        }
    }
}

impl Way {
    async fn ask(
        &self,
        lane: Lane,
        message: request::Message,
        timeout: Duration,
    ) -> Result<response::Message, RpcError> {
        self.send_traced(lane, message, &[], timeout).await
    }

    /// Sends a snapshot, unless a purge has passed damage with it: see `purge/mod.rs`.
    async fn send_snapshot(
        &self,
        message: request::Message,
    ) -> Result<response::Message, RpcError> {
        let Some(offset) = self.partition.as_ref().and_then(|it| it.point_ahead()) else {
            return self.ask(Lane::Bulk, message, SNAPSHOT_TIMEOUT).await;
        };
        tracing::warn!(raft_group = %self.group, node = %self.to, node_name = %self.peers.name(self.to), %offset, "a new replica waits until the records before this offset are deleted, because the log was damaged: trim them, or wait for retention");
        sleep(HELD_BACK_PAUSE).await;
        Err(unreachable(&PeerError::Unreachable {
            node: self.to,
            detail: "its snapshot is held back".to_owned(),
        }))
    }

    /// A span for each entry that is traced, with its index.
    fn spans(&self, append: &Append) -> Vec<(u64, Span)> {
        let traced_from = self.traced_from.load(Ordering::Relaxed);
        let entries = append.entries.iter();
        let entries = entries.filter(|entry| entry.log_id.index >= traced_from);
        let spans = entries.filter_map(|entry| {
            let trace = self.observer.trace(&entry.log_id)?;
            let span = trace.span_of(SpanKind::Client, "replicate");
            Some((
                entry.log_id.index,
                span.with_number("kelda.peer.id", self.to.0),
            ))
        });
        spans.collect()
    }

    /// Sends at once, as [`Peers::raft`]. The timeout holds for a silent node, and a live one gets more time.
    fn send_traced<'w>(
        &'w self,
        lane: Lane,
        message: request::Message,
        spans: &[(u64, Span)],
        timeout: Duration,
    ) -> impl Future<Output = Result<response::Message, RpcError>> + use<'w> {
        let traceparent = |(index, span): &(u64, Span)| Some((*index, span.trace().traceparent()?));
        let tracestate = |(index, span): &(u64, Span)| Some((*index, self.inbox.tracestate(span)?));
        let request = RaftRequest {
            call: 0,
            group: self.group.0,
            message: Some(message),
            traceparents: spans.iter().filter_map(traceparent).collect(),
            tracestates: spans.iter().filter_map(tracestate).collect(),
            ..RaftRequest::default()
        };
        let is_slow = |waited| waited < SLOW_MAX && self.inbox.signs().lives(self.to);
        let answer = self
            .peers
            .raft_while(self.to, lane, request, timeout, is_slow);
        answer.then(|answer| self.judge(answer))
    }

    /// Asks for a vote or a pre-vote. The campaign waits for it, unless the voter is silent.
    async fn solicit(
        &self,
        vote: &VoteRequest<TypeConfig>,
        message: fn(request::VoteRequest) -> request::Message,
        count: impl FnOnce(&Campaign) -> campaign::Request,
        timeout: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut counted = self.inbox.seat(self.group).map(|it| count(&it.campaign));
        if let Some(request) = counted.take_if(|_| !self.inbox.signs().lives(self.to)) {
            request.ignore();
        }
        let answer = self
            .ask(Lane::Control, message(wire::vote_request(vote)), timeout)
            .await?;
        let answer = wire::from_vote_response(&answer, Known::of(&vote.vote)).map_err(malformed)?;
        if let Some(request) = &mut counted {
            request.is_granted = answer.vote_granted;
        }
        Ok(answer)
    }

    async fn judge(&self, answer: peers::Answer) -> Result<response::Message, RpcError> {
        match answer {
            Ok(response::Message::NoRoom(_)) => {
                // Or the same records would be read and sent over and over.
                sleep(ROOM_PAUSE).await;
                Err(unreachable(&PeerError::NoRoom(self.to)))
            }
            Ok(response::Message::Error(detail)) => Err(unreachable(&PeerError::Unreachable {
                node: self.to,
                detail,
            })),
            Ok(answer) => Ok(answer),
            Err(error @ PeerError::Timeout(_)) => Err(RPCError::Network(NetworkError::new(&error))),
            Err(error) => Err(unreachable(&error)),
        }
    }

    fn send_append(&self, append: &Append, lane: Lane) -> BoxFuture<'_, Answer> {
        let timeout = match lane {
            Lane::Pulse | Lane::Control => HEARTBEAT_TIMEOUT,
            Lane::Append | Lane::Large | Lane::Bulk => APPEND_TIMEOUT,
        };
        let view = self.partition.as_ref().map(|it| it.view());
        let message = request::Message::Append(request::AppendRequest {
            log_start_offset: view.map_or(0, |it| it.trimmed_before.0),
            local_start_offset: view.map_or(0, |it| it.tier.local_start.0),
            ..wire::append_request(append)
        });
        let (spans, known) = (self.spans(append), Known::of(&append.vote));
        let bounds = wire::bounds(append);
        let answer = self.send_traced(lane, message, &spans, timeout);
        let answer = answer.map(move |answer| {
            if let Err(error) = &answer {
                for (index, span) in spans {
                    self.traced_from.store(index + 1, Ordering::Relaxed);
                    span.fail(error);
                }
            }
            let answer = wire::from_append_response(&answer?, known, bounds).map_err(malformed)?;
            if matches!(answer, Err(AppendError::HigherVote(_))) {
                // This node leads no more, and maybe nobody does.
                self.inbox.stir().stir();
            }
            Ok(answer)
        });
        answer.boxed()
    }

    /// Asks whether the follower has an entry that cannot be sent. openraft also sends old entries, to find where two logs part.
    fn probe(&self, append: &Append, withheld: LogId) -> BoxFuture<'_, Answer> {
        let probe = Append {
            prev_log_id: Some(withheld),
            ..append.clone()
        };
        let answer = self.send_append(&probe, Lane::Control);
        Box::pin(async move {
            match answer.await? {
                Ok(stored) if stored == Some(withheld) => Ok(Ok(stored)),
                higher @ Err(AppendError::HigherVote(_)) => Ok(higher),
                Ok(_) | Err(AppendError::Conflict { .. }) => {
                    sleep(WITHHELD_PAUSE).await;
                    // It has to fail: openraft purges nothing while a replication is under way.
                    Err(unreachable(&PeerError::Unreachable {
                        node: self.to,
                        detail: "its next entry is damaged".to_owned(),
                    }))
                }
            }
        })
    }
}

fn unreachable(error: &PeerError) -> RpcError {
    RPCError::Unreachable(Unreachable::new(error))
}

fn malformed(error: wire::Malformed) -> RpcError {
    RPCError::Unreachable(Unreachable::new(&error))
}

fn lane_of(append: &Append) -> Lane {
    let Some(last) = append.entries.last() else {
        return Lane::Control;
    };
    let commit = append.leader_commit.map_or(0, |id| id.index);
    if commit > last.log_id.index.saturating_add(FAR_BEHIND) {
        Lane::Bulk
    } else if pipeline::bytes(append) >= LARGE_BYTES {
        Lane::Large
    } else {
        Lane::Append
    }
}

impl Link for Way {
    fn send(&self, append: &Append, lane: Lane) -> BoxFuture<'_, Answer> {
        if append.entries.is_empty()
            && let Some(withheld) = self.log.take_withheld(append.prev_log_id)
        {
            return self.probe(append, withheld);
        }
        self.send_append(append, lane)
    }

    fn has_more(&self, sent: Option<LogId>) -> impl Future<Output = ()> + Send {
        self.log.grown_beyond(sent)
    }

    fn in_flight(&self) -> &LaneBytes {
        &self.in_flight
    }
}

impl RaftNetworkV2<TypeConfig> for Way {
    type SnapshotData = Bytes;

    async fn append_entries(&mut self, append: Append, _: RPCOption) -> Answer {
        self.send(&append, lane_of(&append)).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Answer>, RpcError>>
    where
        S: Stream<Item = Append> + OptionalSend + Unpin + 'static,
    {
        ready(Ok(pipeline::outcomes(&*self, appends).boxed())).boxed()
    }

    async fn vote(
        &mut self,
        vote: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let count = |campaign: &Campaign| campaign.vote(vote.vote);
        self.solicit(&vote, request::Message::Vote, count, option.hard_ttl())
            .await
    }

    async fn pre_vote(
        &mut self,
        vote: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.solicit(
            &vote,
            request::Message::PreVote,
            Campaign::pre_vote,
            option.hard_ttl(),
        )
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Bytes>,
        closed: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let message = request::Message::Snapshot(request::SnapshotRequest {
            vote: Some(encode::stored_vote(&vote)),
            snapshot: Some(encode::stored_snapshot(&snapshot.meta, &snapshot.snapshot)),
        });
        let answer = tokio::select! {
            answer = self.send_snapshot(message) => answer,
            // Dropping the call only stops the waiting.
            closed = closed => return Err(closed.into()),
        };
        let answer =
            answer.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
        let seen = match answer {
            response::Message::Snapshot(seen) => Known::of(&vote).vote(Some(seen)),
            _ => Err(wire::Malformed("answer to a snapshot")),
        };
        let seen = seen.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
        Ok(SnapshotResponse::new(seen))
    }

    async fn transfer_leader(
        &mut self,
        transfer: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let message = request::Message::Transfer(wire::transfer_request(&transfer));
        let answer = self.ask(Lane::Control, message, option.hard_ttl()).await?;
        match answer {
            response::Message::Transfer(answer) if answer.refusal.is_empty() => Ok(Ok(())),
            response::Message::Transfer(answer) => Err(unreachable(&PeerError::Unreachable {
                node: self.to,
                detail: answer.refusal,
            })),
            _ => Err(malformed(wire::Malformed("answer to a transfer"))),
        }
    }
}
