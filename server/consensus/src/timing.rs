//! The times by which nodes tell who lives, who leads, and who is elected next: one rests on the other, so they stand
//! together. How long a single call or a hand-over may take is beside the code that makes it.

use std::time::Duration;

use crate::peers;

/// Interval at which a node tells another that it lives. The answer says the same, so each hears twice as often.
pub(super) const PULSE_INTERVAL: Duration = Duration::from_millis(500);

/// A look at the other nodes that comes later than this was delayed by this node's own load: they are not to blame.
pub(super) const LATE: Duration = Duration::from_millis(50);

/// A node that is silent for this long, and for some round trips to it, is taken for dead, and others may lead its groups.
///
/// A leader answers reads for [`LEASE`] after it sent what a quorum has answered. Whoever answered heard from it later than
/// that, so the lease is over by the time that the leader is taken for dead.
pub(super) const DEAD_AFTER: Duration = Duration::from_secs(1);

/// Round trips to a node that it may be silent for beyond that: what is lost on the way is sent again after two or three.
pub(super) const ROUND_TRIPS: u32 = 4;

/// Longest round trip that counts: a node further away is not waited for longer.
pub(super) const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// After this much silence nothing is waited for any more, and a node gets no new partitions: other nodes have elected
/// leaders long since, so callers do better to ask them.
pub(super) const OUT_OF_TOUCH: Duration = Duration::from_secs(3);

/// After this much silence, an operator may force partitions to go on without a node.
pub const RECOVERABLE_AFTER: Duration = Duration::from_secs(5);

/// How long a member may be silent and still count as there: what it has stays, and it may only be restarting.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);

/// After a quorum was heard from, nobody else can lead for this long: the leader may answer reads.
pub(super) const LEASE: Duration = Duration::from_millis(600);

/// A machine that stood still for less was not asleep: the two clocks are read one after the other. A lease may be older
/// by this than it seems.
pub(super) const SLEPT_MIN: Duration = Duration::from_millis(50);

/// How long a leader waits to hear of a quorum again, and then again while a quorum lives, up to [`CONFIRM_MAX`].
pub(super) const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) const CONFIRM_MAX: Duration = Duration::from_secs(5);
/// How long a leader may write after it has heard from a quorum; then it has to hear from one again.
pub(super) const WRITE_LEASE: Duration = Duration::from_secs(2);

/// A write is on its way this long before openraft looks at the leader's lease.
pub(super) const WRITE_MARGIN: Duration = Duration::from_millis(500);

/// How long a leader waits for answers to the heartbeats that it is asked for.
pub(super) const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long a node must have been far from the others before it counts as that, and hands over what it leads: what nodes say
/// of it comes one after the other, and a link that is bad for a moment is no reason to move anything.
pub(super) const FAR_AFTER: Duration = Duration::from_secs(3);

/// How long a candidate waits for votes: they must get through where a round trip takes 300 ms and something is lost.
pub(super) const VOTE_TIMEOUT: Duration = Duration::from_millis(1600);

/// How long a node that lives may take to respond. A request that is repeated sooner only adds to what it is behind with.
pub(super) const SLOW_MAX: Duration = Duration::from_secs(30);
/// How long the survivor whose turn is next waits for the one before.
pub(super) const TURN: Duration = Duration::from_millis(150);

/// How long a node has to be elected before others try, beyond the time of its votes.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// How long one attempt counts among those that a node makes at a time.
pub(super) const ATTEMPT: Duration = Duration::from_millis(500);

/// Longest pause between two attempts for one group.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Pause between two looks at who needs a leader while something is going on, and for how long after the last news: what is
/// known of a group changes a little later than the news come.
pub(super) const ELECTION_LOOK: Duration = Duration::from_millis(100);
pub(super) const UNREST: Duration = Duration::from_secs(2);

/// Followers that hear nothing from a leader elect another within this time.
pub(super) const ELECTION_MAX: Duration = Duration::from_millis(1200);

/// How long the catalog may be without a leader that a node hears before that node is not ready: longer than most elections
/// take.
pub const LEADERLESS_MAX: Duration = Duration::from_secs(2);

const fn below(shorter: Duration, longer: Duration) -> bool {
    shorter.as_millis() < longer.as_millis()
}

const fn within(time: Duration, limit: Duration) -> bool {
    time.as_millis() <= limit.as_millis()
}

// A pulse may be lost before its node is taken for dead or far, or another process for that node.
const _: () = assert!(within(PULSE_INTERVAL.saturating_mul(2), DEAD_AFTER));
const _: () = assert!(within(PULSE_INTERVAL.saturating_mul(2), FAR_AFTER));
const _: () = assert!(within(PULSE_INTERVAL.saturating_mul(2), peers::LIVES));
// Whoever is taken for alive is in touch, however far away it is, and whoever is in touch counts as there.
const LONGEST_SILENCE: Duration =
    DEAD_AFTER.saturating_add(ROUND_TRIP_MAX.saturating_mul(ROUND_TRIPS));
const _: () = assert!(within(LONGEST_SILENCE, OUT_OF_TOUCH));
const _: () = assert!(below(OUT_OF_TOUCH, SILENCE_MAX));
// Whoever is out of touch knows that others have had the time to elect a leader.
const _: () = assert!(below(DEAD_AFTER.saturating_mul(2), OUT_OF_TOUCH));
// A node whose replicas may have been fenced knows that it was away.
const _: () = assert!(below(
    OUT_OF_TOUCH.saturating_add(DEAD_AFTER),
    RECOVERABLE_AFTER
));

// Two nodes must never answer reads as the leader of one group.
const _: () = assert!(below(LEASE.saturating_add(SLEPT_MIN), DEAD_AFTER));
const _: () = assert!(below(LEASE, ELECTION_MAX));
// An answer that still gives a lease is waited for.
const _: () = assert!(within(LEASE, CONFIRM_TIMEOUT));
// openraft demands this order.
const _: () = assert!(below(HEARTBEAT_TIMEOUT, VOTE_TIMEOUT));
const _: () = assert!(below(VOTE_TIMEOUT, WRITE_LEASE));
const _: () = assert!(below(WRITE_MARGIN, WRITE_LEASE));

// Nobody misses its turn because it looks too rarely.
const _: () = assert!(below(ELECTION_LOOK, TURN));
// Others try only when an attempt is over.
const _: () = assert!(below(ATTEMPT, GRACE));
// A dead leader is noticed, and the first survivor has had its turn, before anybody counts on a new one.
const _: () = assert!(within(DEAD_AFTER.saturating_add(TURN), ELECTION_MAX));
// Most elections are over before a node is not ready.
const _: () = assert!(below(ELECTION_MAX, LEADERLESS_MAX));
