//! The workloads and faults of a run, and their words.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde::{Deserialize, de::DeserializeOwned};

use crate::{cluster::Build, workloads::Load};

/// Other words for some faults, which the result files have.
const ALIASES: [(&str, &str); 7] = [
    ("cut-minority", "cut-follower"),
    ("cut-power", "cut-power-all"),
    ("isolate-node", "cut-node"),
    ("jump-coordinator-clock", "jump-clock-coordinator"),
    ("pause-node", "freeze-node"),
    ("roll", "restart-all"),
    ("stop-store", "kill-store"),
];

/// A run on one cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    pub workloads: Vec<Load>,
    /// One for each round.
    pub faults: Vec<Fault>,
    pub nodes: usize,
    /// The nodes begin with it. Each one that starts again runs this build.
    pub build: Build,
    /// In a long run, freezes and cuts last for seconds, and workloads have their full size.
    pub is_long: bool,
    /// From the start of one round to that of the next, at least.
    pub pace: Duration,
}

/// Its word is `KIND-ROLE`, or `KIND` for the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault(pub Kind, pub Role);

/// docs/internals/faults.md describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Kill,
    Lose,
    CutPower,
    FailSync,
    Restart,
    Freeze,
    Cut,
    CutLink,
    Mute,
    Deafen,
    Wipe,
    PutBack,
    Damage,
    ReadError,
    JumpClock,
    Depose,
    CancelAdmin,
    Grow,
    ChurnMembers,
    StallMember,
    FreezeMember,
    RebalanceMembers,
    KillHome,
    DelayStage,
    RepeatMessages,
    ReplaceHome,
}

/// The victim of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Of partition 0 of the topic of the round's workload.
    Leader,
    Follower,
    /// Of that workload or the next that has one, and otherwise the leader.
    Coordinator,
    /// A node that passes calls on to the coordinator.
    Gateway,
    /// The next one in each round.
    Node,
    All,
    Store,
}

impl Plan {
    /// A short run. Each list has words with `+` between them.
    pub fn new(workloads: &str, faults: &str) -> Result<Self> {
        let mut workloads: Vec<Load> = Result::from_iter(workloads.split('+').map(named))?;
        // A fault must follow the start of an operation at once.
        workloads.sort_by_key(|it| matches!(it, Load::Moves | Load::Partitions));
        let faults: Vec<Fault> = Result::from_iter(faults.split('+').map(Fault::parse))?;
        let has_moves = workloads.contains(&Load::Moves);
        let has_single_replicas = has_moves || faults.iter().any(|it| it.0.is_step());
        let has_crowd = faults[0].0 == Kind::RebalanceMembers;
        for &Fault(kind, role) in &faults {
            let store = (role == Role::Store).then_some(Load::Tiering);
            if let Some(needed) = kind.owner().or(store) {
                ensure!(workloads.contains(&needed), "{kind:?} needs {needed:?}");
            }
            let loses_data = has_single_replicas && matches!(kind, Kind::Wipe | Kind::PutBack);
            ensure!(!loses_data, "{kind:?} would delete an only replica");
            ensure!(!(has_moves && kind.is_step()), "{kind:?} needs three nodes");
            let is_lasting = !matches!(workloads[0], Load::Moves | Load::Partitions);
            ensure!(
                is_lasting || !kind.is_damage(),
                "{kind:?} needs a lasting topic"
            );
            let is_crowd = kind == Kind::RebalanceMembers;
            ensure!(is_crowd == has_crowd, "rebalance-members runs alone");
        }
        Ok(Self {
            workloads,
            faults,
            // Three replicas need a fourth node to move to.
            nodes: 3 + usize::from(has_moves),
            build: Build::This,
            is_long: false,
            pace: Duration::ZERO,
        })
    }

    /// The place of the workload at which a round aims. Those with clients take turns under each fault.
    pub fn target(&self, round: usize) -> usize {
        let Fault(kind, role) = self.faults[round];
        let owner = kind
            .owner()
            .or((role == Role::Store).then_some(Load::Tiering));
        let fits = |it: Load| match owner {
            Some(owner) => it == owner,
            // Only the Raft group of the first topic is known.
            None => {
                !kind.is_damage() && !matches!(it, Load::Moves | Load::Partitions | Load::Backups)
            }
        };
        let places = (0..self.workloads.len()).filter(|at| fits(self.workloads[*at]));
        // By the round alone, two faults and two workloads would always meet in the same pairs.
        let mut earlier = (0..round).filter(|at| self.faults[*at] == self.faults[round]);
        let turn = earlier
            .next()
            .map_or(round, |first| first + 1 + earlier.count());
        places.cycle().nth(turn).unwrap_or(0)
    }

    pub(crate) fn has(&self, is_it: impl Fn(Kind) -> bool) -> bool {
        self.faults.iter().any(|it| is_it(it.0))
    }
}

impl Fault {
    fn parse(word: &str) -> Result<Self> {
        use Kind::{Cut, CutPower, Freeze, Kill, Restart};
        let alias = ALIASES.iter().find(|it| it.0 == word);
        let word = alias.map_or(word, |it| it.1);
        let (kind, role) = word.rsplit_once('-').unwrap_or_default();
        let (kind, role) = named(role).map_or((word, Role::Leader), |role| (kind, role));
        let kind: Kind = named(kind)?;
        let fits = match role {
            Role::All => matches!(kind, Kill | CutPower | Restart),
            Role::Store => matches!(kind, Kill | Freeze | Cut),
            Role::Leader | Role::Follower => true,
            _ => !kind.is_damage(),
        };
        ensure!(fits, "{kind:?} cannot be aimed at {role:?}");
        Ok(Self(kind, role))
    }
}

impl Kind {
    /// The workload whose special fault it is.
    pub(crate) fn owner(self) -> Option<Load> {
        use Kind::*;
        match self {
            ChurnMembers | StallMember | FreezeMember | RebalanceMembers => Some(Load::Groups),
            KillHome | DelayStage | RepeatMessages | ReplaceHome => Some(Load::Transactions),
            _ => None,
        }
    }

    /// Whether it hits one transaction at a chosen step.
    pub(crate) fn is_step(self) -> bool {
        self.owner() == Some(Load::Transactions)
    }

    fn is_damage(self) -> bool {
        matches!(self, Self::Damage | Self::ReadError)
    }

    /// Whether it cuts its victim off from all other nodes, in one direction or both.
    pub(crate) fn is_cut(self) -> bool {
        matches!(self, Self::Cut | Self::Mute | Self::Deafen)
    }
}

fn named<T: DeserializeOwned>(word: &str) -> Result<T> {
    Ok(serde_json::from_value(word.into())?)
}
