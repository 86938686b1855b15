//! Caps what each other node may send. Nothing is refused: a message over its cap waits, and its stream is not read.
//!
//! Records, votes and signs of life each have a cap of their own, so that a flood of one delays no other. The layer gives a
//! call the [`Caps`] of its caller; the service takes from them, since only it sees messages.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use http::Request;
use kelda_telemetry::Metrics;
use kelda_types::{NodeId, lock::Locked as _};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep},
};
use tower::Service;
use tower_layer::Layer;

use super::{Caller, bucket::Bucket};

/// Raft messages of one class and node that are carried out at a time, however many streams it opens: two full lanes.
const AT_ONCE: usize = 512;
/// For votes and heartbeats, and again for signs of life: one message a second for each partition that a cluster may have.
const CONTROL: PeerRates = PeerRates {
    messages: 100_000,
    bytes: 64 << 20,
};

/// What one node may send in a second.
#[derive(Clone, Copy, Debug)]
pub struct PeerRates {
    /// Messages and calls; above 0.
    pub messages: u64,
    /// Their bytes; above 0.
    pub bytes: u64,
}

/// The caps of one other node.
#[derive(Debug)]
pub struct Caps {
    /// Entries, snapshots, forwarded produces and reads.
    pub bulk: Cap,
    /// Votes and heartbeats.
    pub control: Cap,
    /// Signs of life.
    pub pulse: Cap,
}

/// The cap of one class of messages.
#[derive(Debug)]
pub struct Cap {
    /// Messages and bytes. Locked while the first in line waits, so that the others keep their order and sleep.
    buckets: tokio::sync::Mutex<[Bucket; 2]>,
    running: Arc<Semaphore>,
    metrics: Arc<Metrics>,
}

/// Makes [`CapPeers`].
#[derive(Clone, Debug)]
pub(super) struct PeerCapsLayer {
    bulk: PeerRates,
    metrics: Arc<Metrics>,
    /// Only ids that the catalog has given, or gives soon, get here.
    nodes: Arc<Mutex<HashMap<NodeId, Arc<Caps>>>>,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct CapPeers<S> {
    inner: S,
    layer: PeerCapsLayer,
}

impl Cap {
    fn new(rates: PeerRates, metrics: &Arc<Metrics>) -> Self {
        let bucket = |rate| Bucket::new(rate as f64, Instant::now());
        Self {
            buckets: [rates.messages, rates.bytes].map(bucket).into(),
            running: Arc::new(Semaphore::new(AT_ONCE)),
            metrics: Arc::clone(metrics),
        }
    }

    /// Waits until the rates allow a message of this size. Safe to cancel.
    pub async fn pace(&self, size: usize) {
        let mut buckets = self.buckets.lock().await;
        let [messages, bytes] = &mut *buckets;
        let mut now = Instant::now();
        if let Some(wait) = messages.wait(now).max(bytes.wait(now)) {
            sleep(wait).await;
            self.metrics.limits().peer_throttled(now.elapsed());
            now = Instant::now();
        }
        messages.fill(1, now);
        bytes.fill(size as u64, now);
    }

    /// As [`Cap::pace`], and waits for a permit to carry the message out.
    pub async fn admit(&self, size: usize) -> OwnedSemaphorePermit {
        self.pace(size).await;
        let permit = Arc::clone(&self.running).acquire_owned().await;
        permit.expect("nobody closes it")
    }
}

impl PeerCapsLayer {
    pub(super) fn new(bulk: PeerRates, metrics: Arc<Metrics>) -> Self {
        Self {
            bulk,
            metrics,
            nodes: Arc::default(),
        }
    }

    fn caps_of(&self, node: NodeId) -> Arc<Caps> {
        let mut nodes = self.nodes.locked();
        Arc::clone(nodes.entry(node).or_insert_with(|| {
            Arc::new(Caps {
                bulk: Cap::new(self.bulk, &self.metrics),
                control: Cap::new(CONTROL, &self.metrics),
                pulse: Cap::new(CONTROL, &self.metrics),
            })
        }))
    }
}

impl<S> Layer<S> for PeerCapsLayer {
    type Service = CapPeers<S>;

    fn layer(&self, inner: S) -> Self::Service {
        CapPeers {
            inner,
            layer: self.clone(),
        }
    }
}

impl<S: Service<Request<Q>>, Q> Service<Request<Q>> for CapPeers<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        // A node that asks to join has no id yet.
        if let Some(Caller(node)) = request.extensions().get() {
            let caps = self.layer.caps_of(*node);
            request.extensions_mut().insert(caps);
        }
        self.inner.call(request)
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, future::join_all};
    use tokio::task::coop::unconstrained;

    use super::*;

    fn layer(messages: u64, bytes: u64) -> PeerCapsLayer {
        PeerCapsLayer::new(PeerRates { messages, bytes }, Metrics::new("1"))
    }

    fn admit_now(cap: &Cap) -> Option<OwnedSemaphorePermit> {
        unconstrained(cap.admit(1)).now_or_never()
    }

    #[tokio::test(start_paused = true)]
    async fn messages_and_bytes_pass_at_their_rates_after_a_burst_of_a_second() {
        for (size, seconds) in [(1, 2), (200, 6)] {
            let (caps, started) = (layer(10, 1000).caps_of(NodeId(1)), Instant::now());
            join_all((0..38).map(|_| caps.bulk.pace(size))).await;
            assert_eq!(started.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_cap_delays_no_other_class_and_no_other_node() {
        let layer = layer(10, 1000);
        layer.caps_of(NodeId(1)).bulk.pace(5000).await;
        let caps = layer.caps_of(NodeId(1));
        assert!(admit_now(&caps.bulk).is_none());
        assert!(admit_now(&layer.caps_of(NodeId(2)).bulk).is_some());

        let attempts = (0..2 * AT_ONCE).filter_map(|_| admit_now(&caps.control));
        let mut running: Vec<_> = attempts.collect();
        assert_eq!(running.len(), AT_ONCE);
        assert!(admit_now(&caps.pulse).is_some());
        running.pop();
        assert!(admit_now(&caps.control).is_some());
    }
}
