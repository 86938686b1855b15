//! The roll of the other nodes: which start of each was met last, and how far its storage was.
//!
//! A node whose data directory was put back to an older state has forgotten votes and entries that it promised to keep. It
//! cannot tell, but the others can: with each message a node says how many transactions its storage has made, its *age*,
//! and they remember the highest. Who starts with a lower one is not heard any more. Nor is a second process that runs
//! on a copy of the directory, while the first one lives: of each node one start is heard at a time. See
//! `docs/internals/adr/0018-peers-remember-how-far-a-node-was.md`.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use kelda_admission::{AGE_HEADER, BEGAN_HEADER, START_HEADER};
use kelda_proto::internal::v1::{KnownNode, KnownNodes};
use kelda_types::{NodeId, lock::Locked as _};
use prost::Message as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

/// A process that has connections to this node lives if it was heard of so lately: nodes say something several times a
/// second, and the connections of one that was killed end at once. `consensus/timing.rs` compares it with their pulse.
pub(crate) const LIVES: Duration = Duration::from_secs(1);
/// How often ages are written down, at most. A start is, with the next transaction.
const NOTE_EVERY: Duration = Duration::from_millis(100);
/// Transactions that no storage makes between two messages. Whoever claims more would shut the node out for ever.
const STEP_MAX: u64 = 1 << 32;

/// What a process says of itself to each node that it connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Random number of this start of the node.
    pub start: u64,
    /// Transactions that its storage had made when it started.
    pub began: u64,
    /// Transactions that it has made by now.
    pub age: u64,
}

/// Why a process is not taken for the node that it says it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// Its storage is older than what was seen of it.
    #[error(
        "node #{node} was restored to an older state: its storage had made {known} transactions, but only {began} when it started"
    )]
    WentBack {
        /// The node.
        node: NodeId,
        /// The highest age that was seen of it.
        known: u64,
        /// The age that it has started with.
        began: u64,
    },
    /// Another start of the node lives.
    #[error("another process runs as node #{0}")]
    Rival(NodeId),
}

/// See the module. Clones share it.
#[derive(Clone, Debug)]
pub struct Roll(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    start: AtomicU64,
    /// Age of this node's storage when it started, and now.
    began: AtomicU64,
    age: AtomicU64,
    met: Mutex<BTreeMap<NodeId, Arc<Met>>>,
    /// What the notes say of this node itself. It lists no nodes.
    own: Mutex<KnownNodes>,
    notes: Notes,
    /// Counts what may mean that this node is not, or no more, the one that others know.
    news: watch::Sender<u64>,
    /// Whether Raft messages wait, since this process may turn out to be a twin.
    is_held: watch::Sender<bool>,
}

#[derive(Debug)]
struct Notes {
    /// There is a start that was not written down.
    start: AtomicBool,
    /// There is an age that was not.
    age: AtomicBool,
    /// When ages were written down last.
    written: Mutex<Option<Instant>>,
}

/// A start of another node.
#[derive(Debug)]
struct Met {
    start: u64,
    age: AtomicU64,
    heard: Mutex<Instant>,
    connections: AtomicUsize,
    replaced: CancellationToken,
    /// The start that was doubted last: each is logged once.
    doubted: AtomicU64,
}

/// A connection of, or to, a node that was met. It ends when another start of the node takes its place.
#[derive(Debug)]
pub struct Presence {
    roll: Roll,
    met: Arc<Met>,
}

impl Claim {
    /// Reads the headers of a call or of its answer.
    pub fn read(headers: &MetadataMap) -> Option<Self> {
        let number = |name| headers.get(name)?.to_str().ok()?.parse().ok();
        Some(Self {
            start: number(START_HEADER)?,
            began: number(BEGAN_HEADER)?,
            age: number(AGE_HEADER)?,
        })
    }

    /// Writes them.
    pub fn write(self, headers: &mut MetadataMap) {
        headers.insert(START_HEADER, AsciiMetadataValue::from(self.start));
        headers.insert(BEGAN_HEADER, AsciiMetadataValue::from(self.began));
        headers.insert(AGE_HEADER, AsciiMetadataValue::from(self.age));
    }
}

impl Roll {
    /// A roll without anybody on it. `start` is the random number of this start.
    pub fn new(start: u64) -> Self {
        Self(Arc::new(Shared {
            start: AtomicU64::new(start),
            began: AtomicU64::new(0),
            age: AtomicU64::new(0),
            met: Mutex::default(),
            own: Mutex::default(),
            notes: Notes {
                start: AtomicBool::new(false),
                age: AtomicBool::new(false),
                written: Mutex::default(),
            },
            news: watch::Sender::default(),
            is_held: watch::Sender::default(),
        }))
    }

    /// Goes on with the notes of the process before, on a storage of this age.
    pub fn resume(&self, age: u64, notes: &[u8]) {
        self.0.began.store(age, Ordering::Relaxed);
        self.0.age.fetch_max(age, Ordering::AcqRel);
        // They are sealed, so they are whole.
        let mut notes = KnownNodes::decode(notes).unwrap_or_default();
        let met = notes.nodes.drain(..).map(|known| {
            let met = Met::new(known.start, known.age);
            (NodeId(known.node), Arc::new(met))
        });
        *self.met() = met.collect();
        *self.0.own.locked() = notes;
        // Written before this node says anything: a start that leaves no trace could not be told from an older state.
        self.0.notes.start.store(true, Ordering::Release);
    }

    /// Compares the [origin](kelda_storage::Storage::origin) of the files with that in the notes. To be called right after
    /// [`Roll::resume`].
    pub fn compare_origin(&self, origin: Vec<u64>) {
        let mut own = self.0.own.locked();
        if !own.origin.is_empty() && own.origin != origin {
            let Claim { start, began, .. } = self.claim();
            own.unconfirmed = Some(KnownNode {
                node: own.owner,
                start,
                age: began,
            });
        } else if let Some(first) = &own.unconfirmed {
            // Each start adds transactions, so restarts would make an old copy look new. The first one has sent no Raft
            // message, so this one may take its place.
            self.0.start.store(first.start, Ordering::Relaxed);
            self.0.began.store(first.age, Ordering::Relaxed);
        }
        own.origin = origin;
    }

    /// Whether this node runs on a copy that some node may know to be old.
    pub fn is_unconfirmed(&self) -> bool {
        self.0.own.locked().unconfirmed.is_some()
    }

    /// Notes that the copy counts as the node's data directory from now on.
    pub fn confirm(&self) {
        self.0.own.locked().unconfirmed = None;
        self.0.notes.start.store(true, Ordering::Release);
    }

    /// The node that has written the notes, if they say so.
    pub fn owner(&self) -> Option<NodeId> {
        let owner = self.0.own.locked().owner;
        (owner != 0).then_some(NodeId(owner))
    }

    /// Notes which node this is.
    pub fn set_owner(&self, node: NodeId) {
        if std::mem::replace(&mut self.0.own.locked().owner, node.0) != node.0 {
            self.0.notes.start.store(true, Ordering::Release);
        }
    }

    /// The storage of this node has so many transactions now.
    pub fn set_age(&self, age: u64) {
        self.0.age.fetch_max(age, Ordering::AcqRel);
    }

    /// Transactions that the storage of this node has made.
    pub fn age(&self) -> u64 {
        self.0.age.load(Ordering::Acquire)
    }

    /// What this process says of itself.
    pub fn claim(&self) -> Claim {
        Claim {
            start: self.0.start.load(Ordering::Relaxed),
            began: self.0.began.load(Ordering::Relaxed),
            age: self.age(),
        }
    }

    /// Makes the lanes from and to this node wait, or lets them go on.
    pub fn hold_lanes(&self, is_held: bool) {
        self.0.is_held.send_replace(is_held);
    }

    /// Waits until a lane may open, which puts this process on another node's roll.
    pub async fn released(&self) {
        // The sender lives as long as `self`.
        let _ = self
            .0
            .is_held
            .subscribe()
            .wait_for(|is_held| !is_held)
            .await;
    }

    /// Meets a process that says that it is `node`.
    ///
    /// # Errors
    /// If it must not be heard.
    pub fn meet(&self, node: NodeId, claim: Claim) -> Result<Presence, Doubt> {
        let mut all = self.met();
        if let Some(last) = all.get(&node) {
            if last.start == claim.start {
                return Ok(Presence::new(self, last));
            }
            if let Some(doubt) = last.doubts(node, claim) {
                if last.doubted.swap(claim.start, Ordering::AcqRel) != claim.start {
                    tracing::warn!(%doubt, "ignoring a node");
                }
                return Err(doubt);
            }
            last.replaced.cancel();
        }
        let met = Arc::new(Met::new(claim.start, claim.age));
        all.insert(node, Arc::clone(&met));
        drop(all);
        self.0.notes.start.store(true, Ordering::Release);
        self.look_again();
        Ok(Presence::new(self, &met))
    }

    /// Why [`Roll::meet`] would refuse a process. This leaves no trace, so the node's last start keeps its place.
    pub fn doubt(&self, node: NodeId, claim: Claim) -> Option<Doubt> {
        let all = self.met();
        let last = all.get(&node).filter(|last| last.start != claim.start)?;
        last.doubts(node, claim)
    }

    /// What is to be written down now: the roll, if it has changed.
    pub fn notes(&self) -> Option<Vec<u8>> {
        let notes = &self.0.notes;
        let start = notes.start.swap(false, Ordering::AcqRel);
        let mut written = notes.written.locked();
        let is_due = written.is_none_or(|written| written.elapsed() >= NOTE_EVERY);
        if !(start || is_due && notes.age.swap(false, Ordering::AcqRel)) {
            return None;
        }
        *written = Some(Instant::now());
        let all = self.met();
        let nodes = all.iter().map(|(node, met)| KnownNode {
            node: node.0,
            start: met.start,
            age: met.age.load(Ordering::Acquire),
        });
        let nodes = nodes.collect();
        let own = self.0.own.locked().clone();
        Some(KnownNodes { nodes, ..own }.encode_to_vec())
    }

    /// Changes when this node had better ask the others whether they take it for the node that it is: one of them was
    /// started, or has refused it.
    pub fn news(&self) -> watch::Receiver<u64> {
        self.0.news.subscribe()
    }

    /// Another node has refused this one.
    pub(super) fn look_again(&self) {
        self.0.news.send_modify(|news| *news += 1);
    }

    fn met(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Met>>> {
        // Whoever held it made one change.
        self.0.met.locked()
    }
}

impl Met {
    fn new(start: u64, age: u64) -> Self {
        Self {
            start,
            age: AtomicU64::new(age),
            heard: Mutex::new(Instant::now()),
            connections: AtomicUsize::new(0),
            replaced: CancellationToken::new(),
            doubted: AtomicU64::new(start),
        }
    }

    fn heard(&self) -> MutexGuard<'_, Instant> {
        self.heard.locked()
    }

    fn doubts(&self, node: NodeId, claim: Claim) -> Option<Doubt> {
        let known = self.age.load(Ordering::Acquire);
        if claim.began < known {
            let began = claim.began;
            return Some(Doubt::WentBack { node, known, began });
        }
        self.lives().then_some(Doubt::Rival(node))
    }

    fn lives(&self) -> bool {
        self.connections.load(Ordering::Acquire) > 0 && self.heard().elapsed() < LIVES
    }
}

impl Presence {
    fn new(roll: &Roll, met: &Arc<Met>) -> Self {
        met.connections.fetch_add(1, Ordering::AcqRel);
        *met.heard() = Instant::now();
        Self {
            roll: roll.clone(),
            met: Arc::clone(met),
        }
    }

    /// The node has said something, and that its storage is of this age.
    pub fn hear(&self, age: u64) {
        *self.met.heard() = Instant::now();
        let known = self.met.age.load(Ordering::Acquire);
        if age > known && age - known < STEP_MAX {
            self.met.age.fetch_max(age, Ordering::AcqRel);
            self.roll.0.notes.age.store(true, Ordering::Release);
        }
    }

    /// Waits until another start of the node takes the place of this one; for ever, if nobody was met.
    pub async fn replaced(met: Option<&Self>) {
        match met {
            Some(presence) => presence.met.replaced.cancelled().await,
            None => std::future::pending().await,
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.met.connections.fetch_sub(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);

    /// Of a process whose first transaction only says that it has started.
    fn claim(start: u64, began: u64) -> Claim {
        let age = began + 1;
        Claim { start, began, age }
    }

    #[test]
    fn a_state_from_before_the_last_start_is_known_although_nothing_happened_since() {
        let roll = Roll::new(1);
        drop(roll.meet(NODE, claim(7, 100)).expect("it is new"));
        assert!(roll.meet(NODE, claim(8, 100)).is_err(), "a copy");
        assert!(roll.meet(NODE, claim(8, 101)).is_ok());
    }

    #[test]
    fn a_node_that_starts_again_is_met_unless_it_has_gone_back() {
        let roll = Roll::new(1);
        let first = roll.meet(NODE, claim(7, 100)).expect("it is new");
        first.hear(150);
        first.hear(u64::MAX);
        drop(first);
        let known = Doubt::WentBack {
            node: NODE,
            known: 150,
            began: 149,
        };
        assert_eq!(roll.meet(NODE, claim(8, 149)).err(), Some(known));
        drop(roll.meet(NODE, claim(7, 100)).expect("it never ended"));
        drop(roll.meet(NODE, claim(8, 150)).expect("it forgot nothing"));
        assert!(roll.meet(NODE, claim(7, 100)).is_err(), "its time is over");
    }

    #[test]
    fn what_was_seen_of_a_node_outlives_the_process() {
        let roll = Roll::new(1);
        assert_eq!(roll.notes(), None);
        roll.meet(NODE, claim(7, 100)).expect("it is new").hear(150);
        let notes = roll.notes().expect("they are new");
        assert_eq!(roll.notes(), None);
        let next = Roll::new(2);
        next.resume(30, &notes);
        next.set_age(31);
        assert_eq!(next.claim(), claim(2, 30));
        assert!(next.meet(NODE, claim(8, 149)).is_err());
        assert!(next.meet(NODE, claim(8, 150)).is_ok());
    }

    #[test]
    fn a_copy_claims_the_age_of_its_first_start_until_it_is_confirmed() {
        let start = |number: u64, before: &Roll, origin: u64| {
            let roll = Roll::new(number);
            roll.resume(10 * number, &before.notes().unwrap_or_default());
            roll.compare_origin(vec![origin]);
            let Claim { start, began, .. } = roll.claim();
            ((roll.is_unconfirmed(), start, began), roll)
        };
        let (found, original) = start(1, &Roll::new(0), 7);
        assert_eq!(found, (false, 1, 10));
        let (found, copy) = start(2, &original, 8);
        assert_eq!(found, (true, 2, 20));
        let (found, restarted) = start(3, &copy, 8);
        assert_eq!(found, (true, 2, 20));
        restarted.confirm();
        assert_eq!(start(4, &restarted, 8).0, (false, 4, 40));
    }

    #[tokio::test]
    async fn of_two_processes_of_one_node_the_first_is_heard_while_it_lives() {
        let roll = Roll::new(1);
        let first = roll.meet(NODE, claim(7, 100)).expect("it is new");
        let rival = roll.meet(NODE, claim(8, 101)).err();
        assert_eq!(rival, Some(Doubt::Rival(NODE)));
        *first.met.heard() = Instant::now().checked_sub(LIVES).expect("it runs longer");
        let _second = roll.meet(NODE, claim(8, 101)).expect("the first is silent");
        Presence::replaced(Some(&first)).await;
        assert!(roll.meet(NODE, claim(7, 100)).is_err());
    }

    #[test]
    fn a_claim_is_read_as_it_was_written() {
        let mut headers = MetadataMap::new();
        assert_eq!(Claim::read(&headers), None);
        claim(u64::MAX, 3).write(&mut headers);
        assert_eq!(Claim::read(&headers), Some(claim(u64::MAX, 3)));
    }
}
