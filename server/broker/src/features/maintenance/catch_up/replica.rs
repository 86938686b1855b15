//! Decides when one replica has caught up.
//!
//! Under load a follower may never have everything, and the first goal is old by the time it is reached. So it catches up in
//! rounds: each has the entries that were committed at its start, and a short round is the last one.

use std::time::Duration;

use kelda_consensus::Progress;
use kelda_types::LogIndex;
use tokio::time::Instant;

/// A round that takes no longer leaves so little that producers would hardly wait for it.
const ROUND_MAX: Duration = Duration::from_secs(1);
/// How long a replica waits to hear from a leader. If damage prevents an election, all nodes would otherwise stay unready.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(30);

/// The state of a replica at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) enum Observation {
    Led(Progress),
    /// Most nodes of the partition run, but this replica hears no leader, or does not run itself.
    NoLeader,
    NoMajority,
    /// The partition still counts on an earlier node of this name.
    NotReplaced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    CaughtUp,
    Behind,
    AwaitsLeader,
    /// It has nobody to catch up with, and waiting would not change that.
    Unavailable,
}

/// A replica that has not caught up yet.
pub(super) struct Replica {
    /// The last entry of the current round, and its start.
    round: Option<(LogIndex, Instant)>,
    leaderless_since: Instant,
}

impl Replica {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            round: None,
            leaderless_since: now,
        }
    }

    pub(super) fn judge(&mut self, observation: Observation, now: Instant) -> Verdict {
        if !matches!(observation, Observation::NoLeader) {
            self.leaderless_since = now;
        }
        match observation {
            Observation::Led(Progress::Leads) => Verdict::CaughtUp,
            Observation::Led(Progress::Follows {
                applied,
                committed: Some(committed),
            }) => self.follow(applied, committed, now),
            Observation::Led(Progress::Follows { .. }) | Observation::NotReplaced => {
                Verdict::Behind
            }
            Observation::NoLeader if now < self.leaderless_since + LEADER_WAIT_MAX => {
                Verdict::AwaitsLeader
            }
            Observation::NoLeader | Observation::NoMajority => Verdict::Unavailable,
        }
    }

    fn follow(&mut self, applied: Option<LogIndex>, committed: LogIndex, now: Instant) -> Verdict {
        let (goal, began) = *self.round.get_or_insert((committed, now));
        if applied < Some(goal) {
            return Verdict::Behind;
        }
        if applied >= Some(committed) || now <= began + ROUND_MAX {
            return Verdict::CaughtUp;
        }
        self.round = Some((committed, now));
        Verdict::Behind
    }
}

#[cfg(test)]
mod tests {
    use super::{Observation::*, Verdict::*, *};

    fn follows(applied: u64, committed: Option<u64>) -> Observation {
        Led(Progress::Follows {
            applied: Some(LogIndex(applied)),
            committed: committed.map(LogIndex),
        })
    }

    /// Each step begins with its second.
    fn assert_verdicts(steps: &[(u64, Observation, Verdict)]) {
        let start = Instant::now();
        let mut replica = Replica::new(start);
        for (second, observation, expected) in steps {
            let verdict = replica.judge(*observation, start + Duration::from_secs(*second));
            assert_eq!(verdict, *expected, "at second {second}");
        }
    }

    #[test]
    fn without_load_a_replica_needs_every_committed_entry_however_long_it_takes() {
        assert_verdicts(&[
            (0, follows(5, None), Behind),
            (100, follows(5, Some(90)), Behind),
            (900, follows(89, Some(90)), Behind),
            (901, follows(90, Some(90)), CaughtUp),
        ]);
    }

    #[test]
    fn under_load_a_replica_has_caught_up_after_a_short_round() {
        assert_verdicts(&[
            (0, follows(0, Some(1000)), Behind),
            (10, follows(1000, Some(1200)), Behind),
            (12, follows(1200, Some(1240)), Behind),
            (13, follows(1240, Some(1260)), CaughtUp),
        ]);
    }

    #[test]
    fn a_replica_waits_for_a_leader_only_while_one_can_be_expected() {
        assert_verdicts(&[
            (0, NoLeader, AwaitsLeader),
            (100, NoMajority, Unavailable),
            (129, NoLeader, AwaitsLeader),
            (130, NoLeader, Unavailable),
            (131, follows(1, Some(2)), Behind),
            (132, Led(Progress::Leads), CaughtUp),
        ]);
    }
}
