//! Signs of life of the other nodes: when each was heard of last, whatever it said.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kelda_telemetry::clock;
use kelda_types::{NodeId, lock::Locked as _};
use openraft::{Instant as _, alias::InstantOf};
use tokio::{sync::watch, time::Instant};

use super::absence::Absences;
use crate::{
    TypeConfig,
    timing::{DEAD_AFTER, LEASE, ROUND_TRIP_MAX, ROUND_TRIPS, SLEPT_MIN},
};

type RaftInstant = InstantOf<TypeConfig>;

/// What is known of a node.
#[derive(Clone, Copy, Debug)]
struct Sign {
    /// When something came from it last.
    received: Instant,
    /// The same, but for the time in which it said that it does not hear this node: then it cannot lead a group with it,
    /// and may as well be dead.
    heard: Instant,
    is_deaf: bool,
    /// Changes when it is started again.
    life: Option<u64>,
    round_trip: Duration,
}

/// When nodes were heard of. Clones share it.
#[derive(Clone)]
pub(crate) struct Signs {
    nodes: Arc<Mutex<HashMap<NodeId, Sign>>>,
    /// The nodes that the pulse found silent when it looked last.
    silent: watch::Sender<BTreeSet<NodeId>>,
    /// How many times each node fell silent.
    silences: Arc<Mutex<HashMap<NodeId, u64>>>,
    /// The nodes that are far from the others, see [`Links`](crate::peers::Links).
    far: Arc<Mutex<BTreeSet<NodeId>>>,
    /// The nodes that have come back, or were started again, since somebody asked.
    returned: Arc<Mutex<BTreeSet<NodeId>>>,
    started: Instant,
    sleep: Arc<Mutex<Sleep>>,
    pub(crate) absences: Arc<Absences>,
}

/// How long the machine was suspended, in all, and when that was noticed last.
struct Sleep {
    total: Duration,
    noticed: Option<RaftInstant>,
}

impl Default for Signs {
    fn default() -> Self {
        Self {
            nodes: Arc::default(),
            silent: watch::Sender::default(),
            silences: Arc::default(),
            far: Arc::default(),
            returned: Arc::default(),
            absences: Arc::default(),
            started: Instant::now(),
            sleep: Arc::new(Mutex::new(Sleep {
                total: clock::suspended(),
                noticed: None,
            })),
        }
    }
}

impl Sign {
    fn receive(&mut self) {
        self.received = Instant::now();
        if !self.is_deaf {
            self.heard = self.received;
        }
    }

    fn patience(&self) -> Duration {
        DEAD_AFTER + self.round_trip * ROUND_TRIPS
    }
}

impl Signs {
    fn nodes(&self) -> MutexGuard<'_, HashMap<NodeId, Sign>> {
        self.nodes.locked()
    }

    /// What is known of a node that has never said anything: it had time since this node has started.
    fn unheard(&self) -> Sign {
        Sign {
            received: self.started,
            heard: self.started,
            is_deaf: false,
            life: None,
            round_trip: Duration::ZERO,
        }
    }

    /// A node belongs to the cluster from now on, as far as this one knows, which has not told it yet that it lives: it has
    /// time to say something.
    pub(crate) fn meet(&self, node: NodeId) {
        let mut nodes = self.nodes();
        let sign = nodes.entry(node).or_insert_with(|| self.unheard());
        sign.received = Instant::now();
        sign.heard = sign.received;
    }

    /// A node has said something.
    pub(crate) fn hear(&self, node: NodeId) {
        self.absences.note_contact();
        let mut nodes = self.nodes();
        let sign = nodes.entry(node).or_insert_with(|| self.unheard());
        sign.receive();
    }

    /// A node says that it lives, in which life, and whether it does not hear this one. Whether it was started again.
    pub(crate) fn hear_pulse(&self, node: NodeId, life: u64, is_deaf: bool) -> bool {
        self.absences.note_contact();
        let is_new = {
            let mut nodes = self.nodes();
            let sign = nodes.entry(node).or_insert_with(|| self.unheard());
            sign.is_deaf = is_deaf;
            sign.receive();
            sign.life.replace(life) != Some(life)
        };
        if is_new {
            self.has_returned(node);
        }
        is_new
    }

    /// A node has answered after this time.
    pub(crate) fn answered_after(&self, node: NodeId, round_trip: Duration) {
        let mut nodes = self.nodes();
        let sign = nodes.entry(node).or_insert_with(|| self.unheard());
        // As TCP smooths it (RFC 6298).
        sign.round_trip = (sign.round_trip * 7 + round_trip.min(ROUND_TRIP_MAX)) / 8;
    }

    /// How long a majority takes to answer this node, if these are the others.
    pub(crate) fn majority_round_trip(&self, others: &[NodeId]) -> Duration {
        let round_trip = |node: &NodeId| match self.lives(*node) {
            true => self.sign(*node).round_trip,
            false => ROUND_TRIP_MAX,
        };
        let mut all: Vec<Duration> = others.iter().map(round_trip).collect();
        all.sort_unstable();
        // This node is one of the majority.
        let last = others.len().div_ceil(2).checked_sub(1);
        last.map_or(Duration::ZERO, |last| all[last])
    }

    /// These nodes are far from the others now. Whether that is new.
    pub(crate) fn set_far(&self, nodes: BTreeSet<NodeId>) -> bool {
        let mut far = self.far.locked();
        let before = std::mem::replace(&mut *far, nodes);
        *far != before
    }

    /// Whether a node had better lead nothing, since others hear of each other much sooner than of it.
    pub(crate) fn is_far(&self, node: NodeId) -> bool {
        let far = self.far.locked();
        far.contains(&node)
    }

    /// Since when a node is silent; one that was never heard of, since this node has started.
    pub(crate) fn silent_since(&self, node: NodeId) -> Instant {
        self.sign(node).heard
    }

    /// Whether a pulse has come from a node since this one has started.
    pub(crate) fn was_heard(&self, node: NodeId) -> bool {
        self.sign(node).life.is_some()
    }

    fn sign(&self, node: NodeId) -> Sign {
        let sign = self.nodes().get(&node).copied();
        sign.unwrap_or_else(|| self.unheard())
    }

    /// Whether nothing came from a node for so long that this one could not lead a group with it.
    pub(crate) fn is_deaf_to(&self, node: NodeId) -> bool {
        let sign = self.sign(node);
        sign.received.elapsed() >= sign.patience()
    }

    /// When a node is to be taken for dead, if it says nothing until then.
    pub(crate) fn dies_at(&self, node: NodeId) -> Instant {
        let sign = self.sign(node);
        sign.heard + sign.patience()
    }

    /// Whether a node was heard of lately enough to be taken for alive.
    pub(crate) fn lives(&self, node: NodeId) -> bool {
        Instant::now() < self.dies_at(node)
    }

    /// This node looked later than it wanted to: what the others have said meanwhile may still wait to be read, so they
    /// are not to blame.
    pub(crate) fn excuse(&self, late: Duration) {
        let now = Instant::now();
        for sign in self.nodes().values_mut() {
            sign.heard = now.min(sign.heard + late);
            sign.received = now.min(sign.received + late);
        }
    }

    /// A node is there again: groups that it shares with this one have something to tell.
    pub(crate) fn has_returned(&self, node: NodeId) {
        let mut returned = self.returned.locked();
        returned.insert(node);
    }

    /// The nodes that have returned since this was asked last.
    pub(crate) fn take_returned(&self) -> BTreeSet<NodeId> {
        let mut returned = self.returned.locked();
        std::mem::take(&mut *returned)
    }

    /// The nodes of the catalog that are silent, as that changes.
    pub(crate) fn silent(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.silent.subscribe()
    }

    /// How many times a node fell silent.
    pub(crate) fn silences(&self, node: NodeId) -> u64 {
        self.silences.locked().get(&node).copied().unwrap_or(0)
    }

    /// These nodes of the catalog are silent now.
    pub(crate) fn set_silent(&self, nodes: &BTreeSet<NodeId>) {
        self.silent.send_if_modified(|silent| {
            let changed = silent != nodes;
            for node in nodes.difference(silent) {
                *self.silences.locked().entry(*node).or_default() += 1;
            }
            silent.clone_from(nodes);
            changed
        });
    }

    /// Whether this node may have promised a leader, before it was started again, to elect nobody else.
    pub(crate) fn may_have_promised(&self) -> bool {
        self.started.elapsed() < LEASE
    }

    /// Whether the machine was not suspended since then. Otherwise a lease that began then is older than it seems.
    ///
    /// It compares instants: two ages would be read at different times, and a delay between them would revive the lease.
    pub(crate) fn was_awake_since(&self, then: RaftInstant) -> bool {
        let mut sleep = self.sleep.locked();
        let total = clock::suspended();
        if total > sleep.total + SLEPT_MIN {
            *sleep = Sleep {
                total,
                noticed: Some(RaftInstant::now()),
            };
        }
        sleep.noticed.is_none_or(|noticed| noticed < then)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_lease_from_before_a_suspension_is_over_however_late_it_is_looked_at() {
        let (signs, before) = (Signs::default(), RaftInstant::now());
        assert!(signs.was_awake_since(before));
        advance(Duration::from_millis(1)).await;
        signs.sleep.locked().noticed = Some(RaftInstant::now());
        advance(Duration::from_millis(100)).await;
        assert!(!signs.was_awake_since(before));
        assert!(signs.was_awake_since(RaftInstant::now()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_lives_until_it_was_silent_for_too_long() {
        let signs = Signs::default();
        let (one, two) = (NodeId(1), NodeId(2));
        assert!(signs.lives(one), "it had no time to say anything");
        advance(DEAD_AFTER / 2).await;
        signs.hear(one);
        advance(DEAD_AFTER / 2).await;
        assert!(signs.lives(one));
        assert!(!signs.lives(two));
        advance(DEAD_AFTER / 2).await;
        assert!(!signs.lives(one));
        signs.hear(one);
        assert!(signs.lives(one));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_joins_late_has_time_too() {
        let signs = Signs::default();
        let node = NodeId(1);
        advance(DEAD_AFTER * 2).await;
        signs.meet(node);
        assert!(signs.lives(node));
        advance(DEAD_AFTER).await;
        assert!(!signs.lives(node));
        signs.meet(node);
        assert!(
            signs.lives(node),
            "it was heard of before this node knew it"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_far_away_has_more_time() {
        let signs = Signs::default();
        let node = NodeId(1);
        for _ in 0..50 {
            signs.answered_after(node, Duration::from_millis(300));
        }
        signs.hear(node);
        advance(DEAD_AFTER * 2).await;
        assert!(signs.lives(node));
        advance(DEAD_AFTER).await;
        assert!(!signs.lives(node));
    }

    #[tokio::test(start_paused = true)]
    async fn a_majority_answers_as_late_as_the_last_that_is_needed() {
        let signs = Signs::default();
        let others = [2, 3, 4, 5].map(NodeId);
        for (node, ms) in others.iter().zip([8, 800, 80, 8000]) {
            for _ in 0..100 {
                signs.answered_after(*node, Duration::from_millis(ms));
            }
        }
        let round_trip = |count: usize| signs.majority_round_trip(&others[..count]).as_millis();
        assert_eq!([0, 1, 2].map(round_trip), [0, 7, 7]);
        assert_eq!(round_trip(4), 79);
        advance(DEAD_AFTER * 4).await;
        assert_eq!(round_trip(4), ROUND_TRIP_MAX.as_millis(), "nobody answers");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_hears_nothing_is_as_good_as_dead() {
        let signs = Signs::default();
        let node = NodeId(1);
        signs.hear_pulse(node, 7, false);
        assert!(signs.take_returned().contains(&node));
        advance(DEAD_AFTER / 2).await;
        signs.hear_pulse(node, 7, true);
        signs.hear(node);
        advance(DEAD_AFTER / 2).await;
        assert!(!signs.lives(node));
        signs.hear_pulse(node, 7, false);
        assert!(signs.lives(node));
        assert!(signs.take_returned().is_empty(), "it is in the same life");
        signs.hear_pulse(node, 8, false);
        assert!(signs.take_returned().contains(&node), "it was restarted");
    }

    #[tokio::test(start_paused = true)]
    async fn who_looks_late_blames_itself() {
        let signs = Signs::default();
        let node = NodeId(1);
        signs.hear(node);
        advance(DEAD_AFTER * 3).await;
        signs.excuse(DEAD_AFTER * 5 / 2);
        assert!(signs.lives(node));
        advance(DEAD_AFTER / 2).await;
        assert!(!signs.lives(node));
    }

    #[tokio::test(start_paused = true)]
    async fn what_was_promised_before_the_start_is_kept_for_a_lease() {
        let signs = Signs::default();
        assert!(signs.may_have_promised());
        advance(LEASE).await;
        assert!(!signs.may_have_promised());
    }
}
