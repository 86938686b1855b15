//! One consumer group: members, who owns which partition, offsets, and the unsettled records of a queue.
//!
//! Only its coordinator runs it. The log carries the rows that it has changed ([`ConsumerGroup::changes`]), and the
//! next coordinator goes on from these. So the caller MUST NOT send anybody the result of a method before the changes
//! up to then are committed. Times, connections and the ends of logs are not stored.
//!
//! Start reading at `members.rs` and `assign.rs` for the mode LOG, and at `queue.rs` and `leases.rs` for the others.
//! Members that speak Kafka's protocol are in `classic/`, and the shares of transactions in `transactions/`.

mod activity;
mod assign;
mod audience;
mod budget;
mod causes;
mod charges;
mod chunks;
mod classic;
mod consumers;
mod cooldowns;
mod damage;
mod dead;
mod declared;
mod export;
mod failures;
mod filter;
mod history;
mod import;
mod intake;
mod leases;
mod listing;
mod loss;
mod members;
mod offset_set;
mod offsets;
mod outline;
mod payers;
mod priorities;
mod queue;
mod record;
mod redrive;
mod refusal;
mod reset;
mod retention;
mod routing;
mod rows;
mod runs;
mod settings;
mod staged;
mod stall_marks;
mod stalls;
mod submit;
#[cfg(test)]
mod tests;
mod topics;
mod transactions;
mod unique;
mod unreported;
mod views;

use std::collections::{BTreeMap, BTreeSet};

pub use activity::Activity;
pub use audience::{Act, Audience};
use budget::Usage;
pub use causes::Causes;
pub use classic::{
    CLASSIC_METADATA_BYTES_MAX, CLASSIC_NAME_BYTES_MAX, classic_state_name, is_classic_name,
    needs_cleanup,
};
pub use damage::damage_throttle;
pub use dead::{Dead, Death};
pub use declared::{FILTER_SETTING, named_settings, setting_names};
pub use export::Export;
pub use filter::Judged;
pub use import::{imported_letters, imported_topic};
pub use intake::Found;
use kelda_proto::{
    internal::v1::{GroupHistory, GroupSettings, Redriven, StoredPosition},
    v1::{GroupCounts, GroupGap, GroupMode, StallReason},
};
use kelda_types::{PartitionNumber, TopicId};
pub use leases::{TAKE_BYTES_MAX, TAKE_RECORDS_MAX, credit_left};
use members::Member;
pub use offsets::METADATA_BYTES_MAX;
pub use outline::Outline;
pub use payers::{Payers, stored_payer};
use queue::Queue;
pub use redrive::{REDRIVEN_RANGES_MAX, Rival, join_ranges};
pub use refusal::Refusal;
pub use retention::Eviction;
use rows::Key;
pub use rows::{are_counters, summary};
pub use settings::Defaults;
pub use stalls::{STALL_PATIENCE_MS, Surroundings};
pub use submit::DETAIL_BYTES_MAX;
pub use topics::{includes, selected};
pub use transactions::staged_transactions;
pub use unreported::Unreported;
pub use views::most_lagging;

/// After a change of the coordinator, sessions and leases last at least this long, as nobody could renew them meanwhile.
const GRACE_MS: i64 = 5000;

/// Most partitions of all consumer groups that run on a node. Each takes memory, in a queue some kilobytes.
pub const NODE_PARTITIONS_MAX: usize = 400_000;

/// See the module.
#[derive(Clone, Debug, Default)]
pub struct ConsumerGroup {
    now: Now,
    doubt: ClockDoubt,
    /// Size of its table, as far as it counts for its payer. Other consumer groups share the table.
    table_bytes: usize,
    usage: Usage,
    /// Whether its node has [`NODE_PARTITIONS_MAX`].
    is_node_full: bool,
    /// Without a mode, the consumer group does not exist.
    settings: GroupSettings,
    epoch: u64,
    lease_id: u64,
    counts: GroupCounts,
    activity: Activity,
    members: BTreeMap<String, Member>,
    classic: classic::Classic,
    /// The members whose sessions can expire, so that a tick need not scan all.
    unwatched: BTreeSet<String>,
    /// See [`ConsumerGroup::take_notified`].
    notified: BTreeSet<String>,
    partitions: BTreeMap<PartitionId, Partition>,
    /// When each partition that is being revoked moves without consent.
    revoking: BTreeMap<PartitionId, i64>,
    balance: Balance,
    /// Why partitions of its topics are left out, if some are.
    left_out: Option<Refusal>,
    queue: Queue,
    unique: unique::UniqueKeys,
    /// The partition of the last lease, by a hash of its caller's topics. With one turn for all, a caller with other topics
    /// would send the rest back to their first partition again and again.
    last_leased: BTreeMap<u64, PartitionId>,
    fair_queue: priorities::FairQueue,
    /// Those that no member has heard of.
    gaps: Vec<GroupGap>,
    unpaid: charges::Unpaid,
    /// A bit for each of the last records that were acked or died, set for the dead.
    deaths: u128,
    /// Why dead letters cannot be written.
    dead_letter_failure: Option<String>,
    /// Whether that will not pass by itself.
    are_dead_letters_refused: bool,
    /// Whether the cluster speaks a protocol version whose rows have stalls.
    stores_stalls: bool,
    /// Set in an outline.
    outlined: Option<stalls::Outlined>,
    /// The damaged records that it has met and not skipped: the end of each range by its start. Reads find them again.
    damage: BTreeMap<queue::At, i64>,
    redriven: Redriven,
    history: GroupHistory,
    staged: staged::Staged,
    transactions: transactions::Stages,
    /// These two as in their row.
    wake_ms: Option<i64>,
    letter_offset: Option<i64>,
    /// The holder that gets no more records, so that it can take a suspect alone.
    draining: Option<u64>,
    changed: BTreeSet<Key>,
    revisions: Revisions,
    /// One for each choice of topics among the members.
    progress: Vec<views::Progress>,
}

/// The time, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Of a clock that never jumps, from any start.
    pub steady_ms: i64,
    /// Since the Unix epoch.
    pub wall_ms: i64,
}

/// The reasons why a record may be younger than it seems. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockDoubt {
    /// The time of day without its recent jumps forward.
    pub believed_ms: i64,
    /// How far it may be ahead of the clock that has set the append time.
    pub lead_ms: i64,
}

/// A partition of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    /// Topic.
    pub topic: TopicId,
    /// Partition.
    pub number: PartitionNumber,
}

/// Numbers that change when a part of the state does, for those who wait for that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Revisions {
    /// The members, their streams, or their partitions.
    pub members: u64,
    /// Which partitions there are.
    pub partitions: u64,
    /// Positions, lag and throttles of a queue.
    pub progress: u64,
}

#[derive(Clone, Debug, Default)]
struct Partition {
    topic: String,
    stored: StoredPosition,
    /// See `activity::passed`; as of its row, if it has one.
    passed: Option<i64>,
    /// Of its log, as far as a queue has seen.
    end: i64,
    /// Why a queue cannot read it.
    failure: Option<String>,
    /// Since when, and whether that is a stall by now.
    failed_ms: i64,
    stall: StallReason,
    /// Whether the failure is an outage of tiered storage.
    awaits_tier: bool,
    /// Whether its leader does not respond. Then its records are not leased, as no gateway could read them.
    is_unreachable: bool,
    /// Lower ranks wait for its unread records until then. `None`: nothing is known of its log.
    awaited_until_ms: Option<i64>,
    /// The unread offsets that a trim is about to delete, and how many of them have no record.
    holes: Option<(std::ops::Range<i64>, i64)>,
}

/// Why partitions may have to move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Balance {
    #[default]
    Even,
    /// A rebalance goes on: partitions were given up.
    Freed,
    /// Members or partitions have changed.
    Changed,
}

impl Partition {
    /// The first offset that is neither committed, nor read by a queue, nor counted as lost. `None`: the oldest record.
    fn next(&self) -> Option<i64> {
        self.stored.offset.max(self.stored.lost_end_offset)
    }
}

impl PartitionId {
    /// From the fields of a message.
    pub fn new(topic_id: u64, partition: i32) -> Self {
        Self {
            topic: TopicId(topic_id),
            number: PartitionNumber(partition),
        }
    }
}

impl ConsumerGroup {
    /// Sets the time and the table's size for the calls that follow. Ends the leases and delays that are over.
    pub fn advance(&mut self, now: Now, table_bytes: usize) {
        (self.now, self.table_bytes) = (now, table_bytes);
        let interval_ms = self.settings.key_interval_ms;
        self.queue.cooldowns.advance(now, interval_ms);
        self.end_timers();
    }

    /// Says how far the time of day may be ahead, for the calls that follow.
    pub fn doubt_clock(&mut self, doubt: ClockDoubt) {
        self.doubt = doubt;
    }

    /// Says how many partitions the consumer groups on its node have, for the calls that follow.
    pub fn set_node_partitions(&mut self, count: usize) {
        self.is_node_full = count >= NODE_PARTITIONS_MAX;
    }

    /// Removes members and takes partitions whose time is over, and rebalances: once for all calls since the last tick.
    /// `rack_of` says where a partition is led.
    pub fn tick(&mut self, rack_of: impl Fn(&str, PartitionNumber) -> String) {
        self.expire_members();
        self.tick_classic();
        self.tick_transactions();
        self.rebalance(&rack_of);
    }

    /// Milliseconds until something ends by itself; `None`: nothing does.
    pub fn next_deadline_ms(&self) -> Option<i64> {
        let sessions = self.expiries().map(|(_, until_ms)| until_ms);
        let timer = self.queue.first_timer().map(|(until_ms, _)| until_ms);
        let steady = sessions.chain(self.revoking.values().copied()).chain(timer);
        let steady = steady.chain(self.classic.next_deadline_ms());
        let steady = steady.chain(self.transactions.next_deadline_ms());
        let cooldown = self.queue.cooldowns.first_end_ms();
        let steady = steady.chain(cooldown.filter(|_| self.is_budget_full()));
        let scheduled = self.queue.first_scheduled();
        let scheduled = scheduled.map(|(due_ms, _)| due_ms.saturating_sub(self.now.wall_ms));
        let left = steady.map(|until_ms| until_ms - self.now.steady_ms);
        Some(left.chain(scheduled).min()?.max(0))
    }

    /// The time that [`ConsumerGroup::advance`] has set, since the Unix epoch.
    pub fn wall_ms(&self) -> i64 {
        self.now.wall_ms
    }

    /// Whether it was created, and not deleted.
    pub fn exists(&self) -> bool {
        self.settings.mode() != GroupMode::Unspecified
    }

    /// Whether it has one of the queue modes.
    pub fn is_queue(&self) -> bool {
        matches!(
            self.settings.mode(),
            GroupMode::Queue | GroupMode::QueueByKey
        )
    }

    /// Whether nothing is to be done until the next call, so that its rows can stand for it.
    pub fn is_idle(&self) -> bool {
        let is_busy = self.queue.first_timer().is_some() || self.has_dead();
        self.members.is_empty() && self.classic.is_idle() && !is_busy && !self.has_changes()
    }

    /// See [`Revisions`].
    pub fn revisions(&self) -> Revisions {
        self.revisions
    }

    /// Its partitions with the names of their topics.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = (PartitionId, &str)> {
        self.partitions
            .iter()
            .map(|(id, it)| (*id, it.topic.as_str()))
    }

    /// The partition that a client means, if the consumer group reads it.
    pub fn find(&self, topic: &str, partition: i32) -> Option<PartitionId> {
        let id = PartitionId::new(*self.settings.topic_ids.get(topic)?, partition);
        self.partitions.contains_key(&id).then_some(id)
    }

    /// As [`ConsumerGroup::find`], if the topic has the id that the client demands.
    pub fn find_with_id(
        &self,
        topic: &str,
        topic_id: Option<u64>,
        partition: i32,
    ) -> Option<PartitionId> {
        self.find(topic, partition)
            .filter(|id| topic_id.is_none_or(|it| it == id.topic.0))
    }

    /// The row of a partition that it has, to change it.
    fn position_mut(&mut self, id: PartitionId) -> &mut StoredPosition {
        self.changed.insert(Key::Position(id));
        &mut self
            .partitions
            .get_mut(&id)
            .expect("the caller has found it")
            .stored
    }

    fn counts_mut(&mut self) -> &mut GroupCounts {
        self.changed.insert(Key::Counters);
        &mut self.counts
    }

    fn next_epoch(&mut self) -> u64 {
        self.changed.insert(Key::Counters);
        self.epoch += 1;
        self.epoch
    }

    /// A number to count on from, which is above all that were counted from an earlier time, and below 2^53.
    fn fresh_counter(&self) -> u64 {
        self.now.wall_ms.clamp(1, 1 << 42).cast_unsigned() * 1000
    }

    /// Fails unless it exists.
    pub fn check_exists(&self) -> Result<(), Refusal> {
        if self.exists() {
            Ok(())
        } else {
            Err(Refusal::Unknown)
        }
    }

    /// Fails unless it exists and its mode `fits`.
    pub fn check_mode(&self, fits: bool) -> Result<(), Refusal> {
        self.check_exists()?;
        match (fits, self.is_queue()) {
            (true, _) => Ok(()),
            (false, true) => Err(Refusal::NoOffsets),
            (false, false) => Err(Refusal::NoQueue),
        }
    }

    /// Fails if it exists in another mode.
    fn check_same_mode(&self, mode: GroupMode) -> Result<(), Refusal> {
        if self.exists() && mode != self.settings.mode() {
            return Err(Refusal::OtherMode(self.settings.mode()));
        }
        Ok(())
    }

    /// Of both protocols.
    fn member_count(&self) -> usize {
        self.members.len() + self.classic.generation.member_count as usize
    }

    fn check_inactive(&self) -> Result<(), Refusal> {
        if self.member_count() > 0 || self.queue.has_leases() {
            Err(Refusal::Active)
        } else if self.has_dead() {
            Err(Refusal::DeadLettersUnwritten)
        } else {
            Ok(())
        }
    }
}
