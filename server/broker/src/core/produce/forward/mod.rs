//! Forwards batches to the nodes that lead their partitions.
//!
//! A partition's batches wait in one queue, and one request of them is under way at a time: so they arrive in order, and
//! while a leader is looked for none overtakes another. A queue exists only while it holds something. When leadership
//! comes to this node, the whole queue goes to the group here; what the group refuses comes back as a queue. So a
//! partition's batches are either here or there, never in both.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use futures::FutureExt as _;
use kelda_consensus::{Groups, ProposeError, peers::CallError};
use kelda_machine::{catalog::Topic, partition::Rejection};
use kelda_proto::{
    internal::v1::{ForwardRequest, ForwardResponse, forward_response::outcome::Outcome},
    payload,
    v1::{self, ErrorReason},
};
use kelda_telemetry::{Metrics, Span, SpanKind};
use kelda_types::{NodeId, Offset, PartitionNumber, lock::Shared as _};
use tokio::{
    runtime::Handle,
    time::{Instant, sleep, timeout_at},
};

use crate::{
    Error,
    directory::lookup::TopicLookup,
    log::{
        Log,
        accumulator::Fallback,
        pending::{Failure, Key, Pending, Placed},
        wide::Pace,
    },
    peer::{is_passing, not_leader, peer_client},
    route::{Place, Router},
    timing::{POLL_INTERVAL, ROUTE_TIMEOUT},
};

/// A request is closed when it has this many bytes.
const REQUEST_BYTES: usize = 4 << 20;
/// Most batches of a request.
const REQUEST_BATCHES_MAX: usize = 4096;

/// The queues of all partitions.
#[derive(Default)]
struct Forwarding(RwLock<Queues>);

type Queues = HashMap<Key, VecDeque<Pending>>;

impl Forwarding {
    /// Held while a batch goes to a group here: meanwhile no queue comes into being.
    fn read(&self) -> RwLockReadGuard<'_, Queues> {
        self.0.reading()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Queues> {
        self.0.writing()
    }
}

/// Sends each batch towards the leader of its partition: to the accumulator here, or to another node.
pub(crate) struct Forwarder {
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    raft_groups: Groups,
    metrics: Arc<Metrics>,
    runtime: Handle,
    forwarding: Forwarding,
}

impl Forwarder {
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        raft_groups: Groups,
        metrics: Arc<Metrics>,
        runtime: Handle,
    ) -> Self {
        Self {
            forwarding: Forwarding::default(),
            lookup,
            router,
            raft_groups,
            metrics,
            runtime,
        }
    }

    /// Queues a batch behind those before it: in front of the partition's group if that is `here` and led here, or else
    /// among those that are forwarded. Either queue is bounded by the permits that its batches hold.
    pub(crate) fn enqueue(
        self: &Arc<Self>,
        (topic, number): (&Topic, PartitionNumber),
        here: Option<&Log>,
        pending: Pending,
        pace: Pace<'_>,
    ) {
        // The term first: if the lead is lost and won again in between, what came in the old one is refused.
        let led = here.map(|it| (it, it.raft_group.group().term(), it.may_lead()));
        // To the group also if it is not led any more while batches wait there: they are refused and forwarded together.
        let led = || led.filter(|(it, _, may_lead)| *may_lead || it.accumulator.is_busy());
        let queues = self.forwarding.read();
        let is_forwarded = !queues.is_empty() && queues.contains_key(&Key::new(topic, number));
        if !is_forwarded && let Some((log, term, _)) = led() {
            let wake = log.accumulator.push([pending], term);
            drop(queues);
            log.accumulator.wake(wake, pace, self);
            return;
        }
        drop(queues);
        let key = Key::new(topic, number);
        let mut queues = self.forwarding.write();
        if let Some(queue) = queues.get_mut(&key) {
            queue.push_back(pending);
        } else if let Some((log, term, _)) = led() {
            let wake = log.accumulator.push([pending], term);
            drop(queues);
            log.accumulator.wake(wake, pace, self);
        } else {
            queues.insert(key.clone(), VecDeque::from([pending]));
            drop(queues);
            let forwarder = Arc::clone(self);
            pace.spawn(&self.runtime, || forwarder.forward_queue(key));
        }
    }

    async fn forward_queue(self: Arc<Self>, key: Key) {
        // What was taken from the queue and is to be tried again, before the rest of it.
        let mut batches: VecDeque<Pending> = VecDeque::new();
        loop {
            if batches.is_empty() {
                batches = match self.forwarding.take(&key) {
                    Some(batches) => batches,
                    None => return,
                };
            }
            give_up_late_ones(&mut batches);
            let place = self
                .router
                .place_of(&key.topic, Some(key.topic_id), key.number);
            match place.await {
                Err(error) => fail_all(&mut batches, error),
                Ok(Place::Here(partition)) => match partition.log() {
                    Ok(log) => return self.take_back(&key, log, batches),
                    Err(error) => fail_all(&mut batches, error),
                },
                Ok(Place::There(node)) if !batches.is_empty() => {
                    self.send(&key, node, &mut batches).await;
                }
                Ok(_) => {}
            }
            if !batches.is_empty() {
                self.give_up_out_of_reach(&key, &mut batches);
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Gives `batches` and the rest of their queue to the log here. Its lead must have been confirmed just now.
    fn take_back(self: &Arc<Self>, key: &Key, log: &Log, mut batches: VecDeque<Pending>) {
        let term = log.raft_group.group().term();
        let mut queues = self.forwarding.write();
        batches.extend(queues.remove(key).unwrap_or_default());
        let wake = log.accumulator.push(batches, term);
        drop(queues);
        log.accumulator.wake(wake, Pace::AtOnce, self);
    }

    /// Fails what no leader can be found for from here, so that its clients go to another node at once.
    fn give_up_out_of_reach(&self, key: &Key, batches: &mut VecDeque<Pending>) {
        let directory = self.lookup.directory();
        let topic = directory.topic_of(&key.topic, Some(key.topic_id));
        if topic.is_ok_and(|topic| self.router.is_out_of_reach(topic, key.number)) {
            let failure = Failure::Propose(ProposeError::Indefinite);
            batches.drain(..).for_each(|it| it.fail(failure.clone()));
        }
    }

    /// Sends what it can to `node`; what is to be tried again stays in `batches`.
    async fn send(&self, key: &Key, node: NodeId, batches: &mut VecDeque<Pending>) {
        let span = |it: &Pending| {
            it.trace
                .span_of(SpanKind::Client, "forward")
                .with_number("kelda.peer.id", node.0)
        };
        let (spans, began): (Vec<Span>, _) = (batches.iter().map(span).collect(), Instant::now());
        let traceparent = |(at, span): (u64, &Span)| Some((at, span.trace().traceparent()?));
        let tracestate = |(at, span): (u64, &Span)| Some((at, self.raft_groups.tracestate(span)?));
        let owner = |(at, it): (u64, &Pending)| Some((at, it.session.as_ref()?.owner));
        let owners = (0..).zip(batches.iter()).filter_map(owner);
        let stamp = |(at, it): (u64, &Pending)| Some((at, it.idempotency?));
        let revisions = (0..).zip(batches.iter().map(|it| it.schema_revision));
        let condition = |(at, it): (u64, &Pending)| Some((at, it.key_condition?));
        let records = |(at, it): (u64, &Pending)| Some((at, it.session.as_ref()?.records?));
        let transaction = |(at, it): (u64, &Pending)| Some((at, it.transaction?));
        let request = ForwardRequest {
            transactions: (0..).zip(batches.iter()).filter_map(transaction).collect(),
            record_sequences: (0..).zip(batches.iter()).filter_map(records).collect(),
            key_conditions: (0..).zip(batches.iter()).filter_map(condition).collect(),
            schema_revisions: revisions.filter(|(_, it)| *it != 0).collect(),
            idempotency: (0..).zip(batches.iter()).filter_map(stamp).collect(),
            session_owners: owners.filter(|(_, owner)| *owner != 0).collect(),
            traceparents: (0..).zip(&spans).filter_map(traceparent).collect(),
            tracestates: (0..).zip(&spans).filter_map(tracestate).collect(),
            appends: batches.iter().map(|it| append(key, it)).collect(),
        };
        let deadline = request_deadline(batches);
        let response = match peer_client(&self.raft_groups, node) {
            // Either may be dropped: what becomes of the request is not known then, as after any lost answer.
            Ok(mut client) => tokio::select! {
                response = timeout_at(deadline, client.forward(request)) => match response {
                    Ok(response) => response.map_err(|status| CallError::from(&status)),
                    Err(_) => Err(CallError::Lost("no answer in time".to_owned())),
                },
                // One that is frozen or cut off closes no connection.
                () = self.router.succeeded(&key.topic, key.number, node) => {
                    Err(CallError::Lost("another node leads now".to_owned()))
                }
                () = self.raft_groups.lose(node) => {
                    Err(CallError::Lost("the node is silent".to_owned()))
                }
            },
            Err(error) => Err(error),
        };
        self.metrics.log().forwarded(began.elapsed());
        for span in spans {
            if response.is_err() {
                span.fail(&"the leader did not answer");
            }
        }
        match response {
            Ok(response) => {
                self.forwarding.note_lock(key, batches, response.get_ref());
                if let Some(leader) = settle(batches, response.into_inner()) {
                    self.router.not_led_by(&key.topic, key.number, node, leader);
                }
            }
            Err(CallError::NotSent) => self.router.not_led_by(&key.topic, key.number, node, None),
            Err(CallError::Lost(detail)) => {
                tracing::debug!(%node, topic = key.topic, partition = key.number.0, detail, "leader does not answer");
                self.router.not_led_by(&key.topic, key.number, node, None);
                give_up_unknown_ones(batches);
            }
        }
    }
}

impl Fallback for Forwarder {
    fn forward_refused(
        self: &Arc<Self>,
        key: &Key,
        refused: Vec<Pending>,
        behind: impl FnOnce() -> Vec<Pending>,
    ) {
        let mut queues = self.forwarding.write();
        let batches = refused.into_iter().chain(behind());
        if let Some(queue) = queues.get_mut(key) {
            // The partition was moved away and came back, as another one. Later batches may be gone by now, behind which
            // only a session keeps its order.
            let (kept, failed): (Vec<_>, Vec<_>) = batches.partition(|it| it.session.is_some());
            queue.extend(kept);
            drop(queues);
            let failure = Failure::Propose(ProposeError::NotLeader { leader: None });
            failed.into_iter().for_each(|it| it.fail(failure.clone()));
            return;
        }
        queues.insert(key.clone(), batches.collect());
        drop(queues);
        let (forwarder, key) = (Arc::clone(self), key.clone());
        self.runtime.spawn(
            async move {
                // A leader that cannot hand over keeps its lead and refuses all the same.
                sleep(POLL_INTERVAL).await;
                forwarder.forward_queue(key).await;
            }
            .boxed(),
        );
    }
}

impl Forwarding {
    /// If a lock has held up the batches `sent`, all acked ones get more time. The others in the queue must not wait with them.
    fn note_lock(&self, key: &Key, sent: &mut VecDeque<Pending>, response: &ForwardResponse) {
        let mut outcomes = response.outcomes.iter();
        if !outcomes.any(|it| is_locked(it.outcome.as_ref())) {
            return;
        }
        let (mut queues, now) = (self.write(), Instant::now());
        if let Some(queue) = queues.get_mut(key) {
            for pending in sent.iter_mut().chain(queue.iter_mut()) {
                pending.renew_if_acked(now);
            }
            give_up_late_ones(queue);
        }
    }

    /// Takes a request's worth from a queue; removes it if it is empty.
    fn take(&self, key: &Key) -> Option<VecDeque<Pending>> {
        let mut queues = self.write();
        let queue = queues.get_mut(key)?;
        if queue.is_empty() {
            queues.remove(key);
            return None;
        }
        let mut bytes = 0;
        let fits = queue.iter().take(REQUEST_BATCHES_MAX).take_while(|it| {
            let fits = bytes < REQUEST_BYTES;
            bytes += it.batch.records.len();
            fits
        });
        let count = fits.count();
        Some(queue.drain(..count).collect())
    }
}

fn is_locked(outcome: Option<&Outcome>) -> bool {
    let Some(Outcome::Error(status)) = outcome else {
        return false;
    };
    Error::from_peer(status).reason() == ErrorReason::TransactionConflict
}

/// A request with an acked batch outlasts the leader's wait for a lock, since only a known refusal allows another attempt.
fn request_deadline(batches: &VecDeque<Pending>) -> Instant {
    let now = Instant::now();
    if batches.iter().any(|it| it.is_acked) {
        return now + ROUTE_TIMEOUT;
    }
    batches.iter().map(|it| it.deadline).max().unwrap_or(now)
}

fn fail_all(batches: &mut VecDeque<Pending>, error: Error) {
    let failure = Failure::Broker(Box::new(error));
    batches.drain(..).for_each(|it| it.fail(failure.clone()));
}

fn give_up_late_ones(batches: &mut VecDeque<Pending>) {
    let now = Instant::now();
    let (late, kept): (Vec<_>, Vec<_>) = batches.drain(..).partition(|it| it.deadline <= now);
    let failure = Failure::Propose(ProposeError::Indefinite);
    late.into_iter().for_each(|it| it.fail(failure.clone()));
    batches.extend(kept);
}

/// Nobody knows what became of batches whose answer was lost. A session or an idempotency key makes a repeat harmless;
/// otherwise it is the client's to decide.
fn give_up_unknown_ones(batches: &mut VecDeque<Pending>) {
    let (kept, gone): (Vec<_>, Vec<_>) = batches.drain(..).partition(Pending::may_repeat);
    let failure = Failure::Propose(ProposeError::Indefinite);
    gone.into_iter().for_each(|it| it.fail(failure.clone()));
    batches.extend(kept);
}

/// What becomes of a batch that was sent.
enum Verdict {
    /// It is answered.
    Done(Result<Placed, Failure>),
    /// It was not taken, for this reason, and may be tried again.
    Again(Box<Error>),
}

/// Answers what has an outcome. Batches that the node did not take because it does not lead stay, in order; then the
/// leader that it names, if any, is returned.
fn settle(batches: &mut VecDeque<Pending>, response: ForwardResponse) -> Option<Option<NodeId>> {
    let mut leader = None;
    let mut again = HashSet::new();
    let mut outcomes = response.outcomes.into_iter();
    let mut judged = Vec::with_capacity(batches.len());
    for pending in batches.drain(..) {
        let session = pending.session.as_ref().map(|it| it.id.clone());
        let outcome = outcomes.next().and_then(|it| it.outcome);
        let was_locked = is_locked(outcome.as_ref());
        let verdict = judge(outcome, &pending, &again);
        if let Verdict::Again(error) = &verdict {
            leader = not_leader(error).or(leader);
            again.extend(session);
        }
        judged.push((pending, verdict, was_locked));
    }
    // Sequences keep the order of a session. Without one, a batch that was refused must not end up behind a later one:
    // unless all of those were refused too, it is the client's to decide whether it is still wanted.
    let mut overtaken = false;
    for (pending, verdict, was_locked) in judged.into_iter().rev() {
        let in_order = pending.session.is_some();
        match verdict {
            Verdict::Again(_) if in_order || !overtaken => batches.push_front(pending),
            Verdict::Again(error) => pending.fail(Failure::Broker(error)),
            Verdict::Done(result) => {
                overtaken |= !in_order && !was_locked;
                pending.respond(result);
            }
        }
    }
    leader
}

/// `again` are the sessions of the batches in front of this one that are tried again.
fn judge(outcome: Option<Outcome>, pending: &Pending, again: &HashSet<String>) -> Verdict {
    let session = pending.session.as_ref().map(|it| &it.id);
    let unknown = Verdict::Done(Err(Failure::Propose(ProposeError::Indefinite)));
    match outcome {
        Some(Outcome::Produced(produced)) => match produced.partitions.first() {
            Some(ack) => Verdict::Done(Ok(placed(ack))),
            None => unknown,
        },
        Some(Outcome::OtherPartitionCount(partition_count)) => {
            let rejection = Rejection::OtherPartitionCount { partition_count };
            Verdict::Done(Err(Failure::Rejected(rejection)))
        }
        Some(Outcome::ClaimsDiverted(_)) => {
            Verdict::Done(Err(Failure::Rejected(Rejection::ClaimsDiverted)))
        }
        Some(Outcome::StaleSchema(_)) => {
            Verdict::Done(Err(Failure::Rejected(Rejection::StaleSchema)))
        }
        Some(Outcome::Error(status)) => {
            let error = Box::new(Error::from_peer(&status));
            // What is missing may be in front of it.
            let gap = error.reason() == ErrorReason::SequenceOutOfOrder;
            let goes_along = gap && session.is_some_and(|id| again.contains(id));
            let repeats = pending.may_repeat() && is_passing(&error);
            let waits = pending.is_acked && error.reason() == ErrorReason::TransactionConflict;
            if not_leader(&error).is_some() || goes_along || repeats || waits {
                Verdict::Again(error)
            } else {
                Verdict::Done(Err(Failure::Broker(error)))
            }
        }
        None => unknown,
    }
}

fn placed(ack: &v1::PartitionAck) -> Placed {
    Placed {
        base_offset: Offset(u64::try_from(ack.base_offset.unwrap_or_default()).unwrap_or_default()),
        append_time_ms: ack.append_time_ms.unwrap_or_default(),
        duplicate: ack.duplicate,
    }
}

fn append(key: &Key, pending: &Pending) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: key.topic.clone(),
        topic_id: Some(key.topic_id.0),
        partition: Some(key.number.0),
        payload: payload::batch(v1::RecordBatch {
            compression: pending.batch.compression.into(),
            record_count: i32::try_from(pending.batch.summary.record_count).unwrap_or(i32::MAX),
            crc32c: pending.batch.crc32c,
            records: pending.batch.records.clone(),
        }),
        acks: v1::Acks::Quorum.into(),
        session: pending.session.as_ref().map(|stamp| v1::ProducerSession {
            id: stamp.id.clone(),
            epoch: stamp.epoch,
            sequence: stamp.sequence,
        }),
        expected_offset: pending.expected_offset,
        // Its stamp goes beside it.
        idempotency_key: String::new(),
        json_values: false,
    }
}

#[cfg(test)]
mod tests;
