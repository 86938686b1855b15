//! The log of a partition: the state machine that takes records and serves them.
//!
//! It names no feature. A feature keeps its own state in [`Log::state`], and the log calls it through `cold.rs` or `keys.rs`.

pub(super) mod accumulator;
pub(super) mod cold;
pub(super) mod holds;
pub(super) mod keys;
pub(super) mod pending;
mod states;
pub(super) mod wide;

use std::{
    any::Any,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_consensus::{Group, PartitionGroup, PartitionView, ProposeError};
use kelda_proto::internal::v1::{PartitionCommand, partition_command};
use kelda_storage::{self as storage, Damage};
use kelda_types::{Offset, PartitionNumber, TopicId, lock::Locked as _};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use self::{
    accumulator::Accumulator, cold::ColdStore, keys::NewKeys, pending::Key, states::States,
};
use super::{Bounds, Error};

/// How long a trim may take: a replica that is needed for it may have no free space for the records in front of it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a call through a trait that a feature implements.
pub(super) type Answer<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// The records of a partition that runs on this node.
pub(super) struct Log {
    pub(super) topic: String,
    pub(super) topic_id: TopicId,
    pub(super) number: PartitionNumber,
    pub(super) raft_group: PartitionGroup,
    pub(super) accumulator: Accumulator,
    pub(super) backlog: Mutex<Backlog>,
    pub(super) cold: Arc<dyn ColdStore>,
    states: States,
    /// The damaged records that were logged last. Consumer groups try them again and again.
    logged_damage: Mutex<Range<i64>>,
    stopped: watch::Sender<Stopped>,
}

/// A produce checks this in a log that keeps its records until they are settled. Each deletion of settled records renews it.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) checked: Option<Instant>,
    /// The slowest consumer group.
    pub(super) group: Option<String>,
    /// Bytes of all batches before the start of the log, whether they are purged or not.
    pub(super) start_bytes: u64,
}

/// Why a partition does not run here any more.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stopped {
    /// It runs.
    #[default]
    No,
    /// It is deleted, or the node stops.
    Gone,
    /// Its replicas are on other nodes.
    Elsewhere,
}

impl Log {
    /// `stopped` is shared with its partition.
    pub(super) fn new(
        key: Key,
        raft_group: PartitionGroup,
        stopped: watch::Sender<Stopped>,
        cold: Arc<dyn ColdStore>,
        new_keys: NewKeys,
    ) -> Arc<Self> {
        Arc::new(Self {
            topic: key.topic.clone(),
            topic_id: key.topic_id,
            number: key.number,
            backlog: Mutex::default(),
            cold,
            states: States::default(),
            logged_damage: Mutex::default(),
            accumulator: Accumulator::new(raft_group.clone(), key, new_keys),
            raft_group,
            stopped,
        })
    }

    pub(super) fn bounds(&self) -> Bounds {
        bounds(&self.raft_group.view())
    }

    /// A feature's state for this replica, of a type that the feature defines. The first call creates it.
    pub(super) fn state<T: Any + Default + Send + Sync>(&self) -> &T {
        self.states.get()
    }

    /// Bytes of its batches in both tiers. Each counts once.
    pub(super) fn retained_bytes(&self) -> u64 {
        let view = self.raft_group.view();
        match view.is_cold(view.log_start) {
            true => view.tier.bytes + view.end_bytes.saturating_sub(view.tier.uploaded_end_bytes),
            false => self.raft_group.stored_bytes(),
        }
    }

    /// Whether this node leads it, or did when it fell quiet.
    pub(super) fn may_lead(&self) -> bool {
        self.raft_group.group().may_lead()
    }

    /// Changes once, when the partition stops.
    pub(super) fn stopped(&self) -> watch::Receiver<Stopped> {
        self.stopped.subscribe()
    }

    /// What readers are told that find the partition stopped.
    pub(super) fn gone(&self) -> Option<Error> {
        match *self.stopped.borrow() {
            Stopped::No => None,
            Stopped::Gone => Some(Error::unknown_topic(&self.topic).needs_topic()),
            Stopped::Elsewhere => Some(Error::NotLeader {
                leader: None,
                address: None,
            }),
        }
    }

    /// Marks this replica as damaged. Fails if there are other replicas: one of them answers, and this one is replaced.
    pub(super) fn condemn(&self) -> Result<(), Error> {
        self.raft_group.store().blame();
        let raft_group = self.raft_group.group();
        // After a move, the one voter is another node.
        if raft_group.members().voters.len() > 1 || raft_group.led().is_none() {
            return Err(Error::NotLeader {
                leader: None,
                address: None,
            });
        }
        Ok(())
    }

    /// As [`Log::corrupt`], for records that a reader can skip.
    pub(super) fn damaged(&self, offsets: Range<i64>, damage: Damage) -> Error {
        self.damaged_in(offsets, damage, false)
    }

    /// The same for records that may be in an object, which an operator can put back.
    pub(super) fn damaged_in(
        &self,
        offsets: Range<i64>,
        damage: Damage,
        is_in_tier: bool,
    ) -> Error {
        if std::mem::replace(&mut *self.logged_damage.locked(), offsets.clone()) != offsets {
            tracing::error!(topic = self.topic, partition = self.number.0, from_offset = offsets.start, to_offset = offsets.end, %damage, "stored records are damaged");
        }
        Error::DamagedRecords {
            topic: self.topic.clone(),
            partition: self.number,
            offsets,
            damage,
            is_in_tier,
        }
    }

    /// The error for records that no replica can give.
    pub(super) fn corrupt(&self, damage: Damage) -> Error {
        tracing::error!(topic = self.topic, partition = self.number.0, %damage, "stored records are damaged");
        Error::CorruptData {
            topic: self.topic.clone(),
            partition: self.number,
            damage,
        }
    }

    pub(super) fn storage_error(&self, error: &storage::Error) -> Error {
        match error {
            // Its data is being deleted.
            _ if *self.stopped.borrow() == Stopped::Elsewhere => Error::NotLeader {
                leader: None,
                address: None,
            },
            _ => match error.damage() {
                Some(damage) => self.condemn().err().unwrap_or_else(|| self.corrupt(damage)),
                None => Error::NotReady,
            },
        }
    }

    /// Takes records below `before` out of sight, on all replicas.
    pub(super) async fn trim(&self, before: Offset) -> Result<(), Error> {
        let trim = partition_command::Trim {
            log_start_offset: before.into(),
        };
        let start = || i64::from(self.bounds().log_start);
        let (old_start, command) = (start(), partition_command::Command::Trim(trim));
        self.carry_out(command).await?;
        let deleted = start() - old_start;
        note_history(self.raft_group.group(), self.topic_id, [0, 0, deleted]);
        Ok(())
    }

    /// Forgets the producer sessions that are idle longest, until the others take so much memory, on all replicas.
    pub(super) async fn forget_sessions(&self, session_bytes_max: u64) -> Result<(), Error> {
        let append = partition_command::Append {
            append_time_ms: self.raft_group.group().now_ms(),
            batches: Vec::new(),
            session_bytes_max: Some(session_bytes_max),
            ..Default::default()
        };
        let command = partition_command::Command::Append(append);
        self.carry_out(command).await
    }

    /// Waits until a command without records is applied.
    pub(super) async fn carry_out(&self, command: partition_command::Command) -> Result<(), Error> {
        let command = PartitionCommand {
            command: Some(command),
        };
        let unavailable = |error| unavailable((&self.topic, self.number), &error);
        let proposal = self.raft_group.propose(&command, Vec::new()).await;
        let applied = timeout(APPLY_TIMEOUT, proposal.map_err(unavailable)?.wait()).await;
        // It stays in the log, and may be applied later.
        let applied = applied.map_err(|_| Error::DeadlineExceeded)?;
        applied.map(drop).map_err(unavailable)
    }

    /// Frees the space of records that are out of sight, in a task that ends with the group. Retention repeats it if it fails.
    pub(super) fn purge_soon(self: &Arc<Self>) {
        let log = Arc::clone(self);
        self.raft_group.group().runtime().spawn(async move {
            if let Err(error) = log.raft_group.purge().await && *log.stopped.borrow() == Stopped::No {
                tracing::warn!(topic = log.topic, partition = log.number.0, %error, "cannot delete old records yet");
            }
        }.boxed());
    }

    /// Starts a purge if the log has changed since the last one. Returns whether none is needed.
    pub(super) fn check_purged(self: &Arc<Self>) -> bool {
        let is_due = self.raft_group.is_purge_due();
        if is_due == Some(true) {
            self.purge_soon();
        }
        is_due == Some(false)
    }
}

pub(super) fn bounds(view: &PartitionView) -> Bounds {
    Bounds {
        log_start: view.log_start,
        end: view.end,
        end_bytes: view.end_bytes,
        tombstone_horizon: view.tombstone_horizon,
    }
}

/// The leader of a partition has appended records and bytes, or deleted records.
pub(super) fn note_history(raft_group: &Group, topic: TopicId, counts: [i64; 3]) {
    if counts != [0; 3] {
        let histories = raft_group.metrics().topic_histories();
        histories.add(raft_group.id().0, topic.0, raft_group.now_ms(), counts);
    }
}

/// What a proposal's failure means for a partition of a topic.
pub(super) fn unavailable((topic, number): (&str, PartitionNumber), error: &ProposeError) -> Error {
    match error {
        ProposeError::NotLeader { leader } => Error::NotLeader {
            leader: *leader,
            address: None,
        },
        // No client can bring this about.
        ProposeError::Rejected(rejection) => Error::Internal {
            detail: rejection.to_string(),
        },
        ProposeError::Indefinite => Error::NoLeader {
            topic: topic.to_owned(),
            partition: number,
        },
        ProposeError::Stopped => Error::NotReady,
    }
}
