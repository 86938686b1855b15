//! What nodes must survive under load without losing anything: one list of faults, for the short run in the tests and
//! for the long run of `make chaos`.
//!
//! [`Kind`] is the list. A [`Stage`] is a cluster under load on which faults of it are injected one after the other;
//! [`Stage::finish`] judges what clients have seen, and compares the replicas.

mod admin;
mod clocks;
mod cuts;
mod disks;
mod growth;
mod kills;
mod replicas;
mod restarts;
mod stage;
mod tier;

pub use stage::{Operations, Outcome, Stage};

use std::time::Duration;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The leader is killed with -9, and started again.
    KillLeader,
    /// All nodes are killed with -9 at once, and started again.
    KillAll,
    /// The same, and they lose all writes that they have not synced.
    CutPower,
    /// The leader is stopped between two instructions, and goes on later as if nothing had been.
    FreezeLeader,
    /// The leader and the others do not hear each other.
    CutLeader,
    /// A follower and the others do not hear each other.
    CutMinority,
    /// The others do not hear the leader.
    MuteLeader,
    /// The leader does not hear the others.
    DeafenLeader,
    /// All nodes are stopped in order and started again, one after the other.
    Roll,
    /// The leader is killed and loses its disk: it comes back as a new node.
    Wipe,
    /// The leader comes back with its data of before: it says so and ends, and joins as a new node.
    PutBack,
    /// The leader's replica cannot be read any more.
    Damage,
    /// The leader's disk cannot read a part of its log any more.
    ReadError,
    /// The leader's clock jumps by years, forward, back, and to what it was.
    JumpClock,
    /// Calls that move leaders and replicas are given up before they are answered.
    CancelAdmin,
    /// A new node joins and gets replicas, is emptied, taken out of the cluster and stopped.
    Grow,
    /// The store of a tiered topic is killed with -9. The leader is killed too, and starts before the store does.
    StopStore,
    /// The store stands still while the leader is killed, and then carries out the requests of the dead leader.
    FreezeStore,
}

impl Kind {
    /// The kinds that need no store.
    pub const ALL: [Self; 16] = [
        Self::KillLeader,
        Self::KillAll,
        Self::CutPower,
        Self::FreezeLeader,
        Self::CutLeader,
        Self::CutMinority,
        Self::MuteLeader,
        Self::DeafenLeader,
        Self::Roll,
        Self::Wipe,
        Self::PutBack,
        Self::Damage,
        Self::ReadError,
        Self::JumpClock,
        Self::CancelAdmin,
        Self::Grow,
    ];

    /// The kinds for [`Stage::start_with_kafka`].
    pub const WITH_KAFKA: [Self; 8] = [
        Self::KillLeader,
        Self::CutPower,
        Self::FreezeLeader,
        Self::CutLeader,
        Self::CutMinority,
        Self::MuteLeader,
        Self::DeafenLeader,
        Self::Roll,
    ];

    /// The kinds for [`Stage::start_with_tier`].
    pub const WITH_TIER: [Self; 8] = [
        Self::StopStore,
        Self::FreezeStore,
        Self::KillLeader,
        Self::CutPower,
        Self::FreezeLeader,
        Self::Roll,
        Self::Wipe,
        Self::Grow,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "kill-leader",
            Self::KillAll => "kill-all",
            Self::CutPower => "cut-power",
            Self::FreezeLeader => "freeze-leader",
            Self::CutLeader => "cut-leader",
            Self::CutMinority => "cut-minority",
            Self::MuteLeader => "mute-leader",
            Self::DeafenLeader => "deafen-leader",
            Self::Roll => "roll",
            Self::Wipe => "wipe",
            Self::PutBack => "put-back",
            Self::Damage => "damage",
            Self::ReadError => "read-error",
            Self::JumpClock => "jump-clock",
            Self::CancelAdmin => "cancel-admin",
            Self::Grow => "grow",
            Self::StopStore => "stop-store",
            Self::FreezeStore => "freeze-store",
        }
    }

    /// How often the long run injects it; the four kinds of cuts together 50 times.
    pub fn count(self) -> u32 {
        match self {
            Self::KillLeader => 100,
            Self::KillAll | Self::CutPower | Self::FreezeLeader => 20,
            Self::StopStore | Self::FreezeStore => 20,
            Self::CutLeader => 17,
            Self::CutMinority | Self::MuteLeader | Self::DeafenLeader => 11,
            Self::Roll | Self::Grow | Self::Damage => 10,
            Self::ReadError | Self::JumpClock | Self::CancelAdmin => 10,
            Self::Wipe | Self::PutBack => 3,
        }
    }

    /// How long it lasts at least in the long run.
    pub fn lasts(self) -> Duration {
        match self {
            Self::FreezeLeader | Self::StopStore | Self::FreezeStore => Duration::from_secs(10),
            _ if self.is_cut() => Duration::from_secs(5),
            _ => Duration::ZERO,
        }
    }

    /// How often one cluster can stand it: a group of three that has lost a disk must not lose another.
    pub fn count_per_cluster(self) -> u32 {
        match self {
            Self::Wipe | Self::PutBack => 1,
            _ => 10,
        }
    }

    /// Whether nodes need networks of their own for it.
    pub fn is_cut(self) -> bool {
        matches!(
            self,
            Self::CutLeader | Self::CutMinority | Self::MuteLeader | Self::DeafenLeader
        )
    }

    /// Whether clients get neither an error nor a closed connection, so that only their own timeouts end the wait.
    fn is_silent(self) -> bool {
        self == Self::FreezeLeader
    }

    async fn inject(self, stage: &mut Stage) {
        match self {
            Self::KillLeader => kills::leader(stage).await,
            Self::KillAll => kills::all(stage).await,
            Self::CutPower => kills::cut_power(stage).await,
            Self::FreezeLeader => kills::freeze_leader(stage).await,
            Self::CutLeader => cuts::leader(stage).await,
            Self::CutMinority => cuts::minority(stage).await,
            Self::MuteLeader => cuts::mute_leader(stage).await,
            Self::DeafenLeader => cuts::deafen_leader(stage).await,
            Self::Roll => restarts::roll(stage).await,
            Self::Wipe => restarts::wipe(stage).await,
            Self::PutBack => disks::put_back(stage).await,
            Self::Damage => disks::damage(stage).await,
            Self::ReadError => disks::read_error(stage).await,
            Self::JumpClock => clocks::jump(stage).await,
            Self::CancelAdmin => admin::cancel(stage).await,
            Self::Grow => growth::grow_and_shrink(stage).await,
            Self::StopStore => tier::stop_store(stage).await,
            Self::FreezeStore => tier::freeze_store(stage).await,
        }
    }
}
