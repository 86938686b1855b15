//! Forwards batches to the nodes that lead their partitions.
//!
//! A partition's batches wait in one queue, and one request of them is under way at a time: so they arrive in order, and
//! while a leader is looked for none overtakes another. Only under a light load do batches of sessions go without waiting,
//! since the leader refuses a sequence that comes too early.
//!
//! A queue exists only while it holds something. When leadership comes to this node, the whole queue goes to the group here;
//! what the group refuses comes back as a queue. So a partition's batches are either here or there, never in both.

mod request;
mod verdict;

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard},
};

use futures::{FutureExt as _, StreamExt as _, stream::FuturesOrdered};
use kelda_consensus::{Groups, ProposeError, peers::CallError};
use kelda_machine::catalog::Topic;
use kelda_proto::internal::v1::ForwardResponse;
use kelda_telemetry::Metrics;
use kelda_types::{NodeId, PartitionNumber, lock::Shared as _};
use tokio::{
    runtime::Handle,
    sync::Notify,
    time::{Instant, sleep},
};

use self::verdict::{give_up_unknown_ones, is_locked, settle};
use crate::{
    Error,
    directory::lookup::TopicLookup,
    log::{
        Log,
        accumulator::Fallback,
        pending::{Failure, Key, Pending},
        wide::Pace,
    },
    route::{Place, Router},
    timing::POLL_INTERVAL,
};

/// A request is closed when it has this many bytes.
const REQUEST_BYTES: usize = 4 << 20;
/// Most batches of a request.
const REQUEST_BATCHES_MAX: usize = 4096;
/// Requests of one partition that may be under way at a time.
const REQUESTS_MAX: usize = 16;
/// With so many batches or bytes in one request, a common next one saves more than the wait for it costs.
const LOADED_BATCHES: usize = 8;
const LOADED_BYTES: usize = 32 << 10;

/// The queues of all partitions.
#[derive(Default)]
struct Forwarding(RwLock<Queues>);

type Queues = HashMap<Key, Queue>;

#[derive(Default)]
struct Queue {
    batches: VecDeque<Pending>,
    grown: Arc<Notify>,
}

impl FromIterator<Pending> for Queue {
    fn from_iter<I: IntoIterator<Item = Pending>>(batches: I) -> Self {
        Self {
            batches: batches.into_iter().collect(),
            grown: Arc::default(),
        }
    }
}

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
            queue.batches.push_back(pending);
            queue.grown.notify_one();
        } else if let Some((log, term, _)) = led() {
            let wake = log.accumulator.push([pending], term);
            drop(queues);
            log.accumulator.wake(wake, pace, self);
        } else {
            queues.insert(key.clone(), Queue::from_iter([pending]));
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
        batches.extend(queues.remove(key).unwrap_or_default().batches);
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

    /// Sends `batches` to `node`, and those that may follow them meanwhile. What is to be tried again stays in `batches`.
    async fn send(&self, key: &Key, node: NodeId, batches: &mut VecDeque<Pending>) {
        let (mut may_follow, mut is_behind) = (are_light(batches), false);
        let mut requests = FuturesOrdered::new();
        requests.push_back(self.request(key, node, std::mem::take(batches)));
        while !requests.is_empty() {
            let has_room = may_follow && batches.is_empty() && requests.len() < REQUESTS_MAX;
            // Both are safe to cancel.
            tokio::select! {
                biased;
                Some((mut sent, response)) = requests.next() => {
                    self.note_response((key, node), &mut sent, response, is_behind);
                    batches.extend(sent);
                    is_behind = true;
                }
                light = self.forwarding.take_light(key), if has_room => match light {
                    Some(light) => requests.push_back(self.request(key, node, light)),
                    None => may_follow = false,
                },
            }
        }
    }

    fn note_response(
        &self,
        (key, node): (&Key, NodeId),
        batches: &mut VecDeque<Pending>,
        response: Result<ForwardResponse, CallError>,
        is_behind: bool,
    ) {
        match response {
            Ok(response) => {
                self.forwarding.note_lock(key, batches, &response);
                if let Some(leader) = settle(batches, response, is_behind) {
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
            queue.batches.extend(kept);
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
        if let Some(Queue { batches: queue, .. }) = queues.get_mut(key) {
            for pending in sent.iter_mut().chain(queue.iter_mut()) {
                pending.renew_if_acked(now);
            }
            give_up_late_ones(queue);
        }
    }

    /// Takes a request's worth from a queue; removes it if it is empty.
    fn take(&self, key: &Key) -> Option<VecDeque<Pending>> {
        let mut queues = self.write();
        let queue = &mut queues.get_mut(key)?.batches;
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

    /// Waits until a queue has batches, and takes them if they [`are_light`].
    async fn take_light(&self, key: &Key) -> Option<VecDeque<Pending>> {
        loop {
            let grown = {
                let mut queues = self.write();
                let Queue { batches, grown } = queues.get_mut(key)?;
                if !batches.is_empty() {
                    return are_light(batches).then(|| std::mem::take(batches));
                }
                Arc::clone(grown)
            };
            grown.notified().await;
        }
    }
}

/// Whether batches are few, and keep their order by their sequences alone. A session of Kafka may begin with any sequence.
fn are_light(batches: &VecDeque<Pending>) -> bool {
    let is_sequenced = |it: &Pending| {
        let is_plain = it.key_condition.is_none() && it.expected_offset.is_none() && !it.is_acked;
        is_plain && it.session.as_ref().is_some_and(|it| it.records.is_none())
    };
    batches.len() < LOADED_BATCHES
        && batches.iter().all(is_sequenced)
        && batches.iter().map(Pending::bytes).sum::<usize>() < LOADED_BYTES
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

#[cfg(test)]
mod tests;
