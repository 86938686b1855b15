//! openraft's log on the storage room. Votes and entries of a group go through storage's one queue, so they never
//! reorder; entries are readable when `append` returns, and their callback fires after the fsync.
//!
//! The commit index is not saved, which spares a write for each commit. So a restarted replica may be behind its former state,
//! and a read begins only at a leader that has applied all earlier commits (`confirm_lead`).

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds, RangeInclusive},
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_machine::recovery::recoveries_before;
use kelda_storage::{self as storage, RaftGroupState, RaftGroupStore};
use kelda_types::{LogIndex, lock::Locked as _};
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use tokio::sync::Notify;

use super::{
    LogId, RaftEntry, TypeConfig, Vote, encode, groups::recovery, observer::Observer,
    stand_ins::StandIns,
};

/// Bytes of entries that one replication or apply step reads.
const STEP_BYTES: usize = 2 << 20;

/// The snapshot that the state machine built last, for the purge that follows it.
pub(super) type SnapshotSlot = Arc<Mutex<Option<Bytes>>>;

#[derive(Clone, Debug)]
struct Ends {
    vote: Option<Vote>,
    /// Entry that once left this node out, kept beside the vote.
    left: Option<LogIndex>,
    purged: Option<LogId>,
    last: Option<LogId>,
    /// Index of the first entry ever appended in this process to an empty log. Raft's is 0; openraft's own tests
    /// begin at 1, and then look below it.
    begin: u64,
    /// Number of truncations in this process.
    truncations: u64,
}

/// The log of one group. Clones share their state.
#[derive(Clone)]
pub(super) struct LogStore {
    store: RaftGroupStore,
    ends: Arc<Mutex<Ends>>,
    grown: Arc<Notify>,
    snapshot: SnapshotSlot,
    observer: Observer,
    stand_ins: Option<Arc<StandIns>>,
}

/// Who gets the entries of a read.
#[derive(Clone, Copy)]
enum Recipient {
    ThisReplica,
    OtherReplica,
}

impl LogStore {
    pub(super) fn new(
        store: RaftGroupStore,
        state: &RaftGroupState,
        snapshot: SnapshotSlot,
        observer: Observer,
    ) -> Result<Self, encode::Invalid> {
        let vote = recovery::vote_of(state)?;
        let ends = Ends {
            vote: vote.map(|(vote, _)| vote),
            left: vote.and_then(|(_, left)| left),
            purged: state.purged.map(encode::log_id).transpose()?,
            last: state.last.map(encode::log_id).transpose()?,
            begin: 0,
            truncations: 0,
        };
        Ok(Self {
            store,
            ends: Arc::new(Mutex::new(ends)),
            grown: Arc::default(),
            snapshot,
            observer,
            stand_ins: None,
        })
    }

    /// Without them, every damaged entry fails its read.
    pub(super) fn with_stand_ins(mut self, stand_ins: StandIns) -> Self {
        self.stand_ins = Some(Arc::new(stand_ins));
        self
    }

    /// The id of the entry after this one, if replication has just got no entries because it is damaged.
    pub(super) fn take_withheld(&self, after: Option<LogId>) -> Option<LogId> {
        let next = after.map_or(0, |id| id.index + 1);
        self.stand_ins.as_ref()?.take_withheld(next)
    }

    fn see(&self, entry: &RaftEntry) {
        if let Some(stand_ins) = &self.stand_ins {
            stand_ins.see(entry);
        }
    }

    fn ends(&self) -> MutexGuard<'_, Ends> {
        // A panic while the lock was held cannot leave `Ends` half written: its fields are set one by one and each
        // is valid by itself.
        self.ends.locked()
    }

    /// The entry that once left this node out of the group.
    pub(super) fn left(&self) -> Option<LogIndex> {
        self.ends().left
    }

    /// The forced recoveries that this replica has been through.
    pub(super) fn recoveries(&self) -> u32 {
        self.ends()
            .vote
            .map_or(0, |it| recoveries_before(it.leader_id().term))
    }

    /// Waits until the log has an entry after this one.
    pub(super) async fn grown_beyond(&self, entry: Option<LogId>) {
        loop {
            let grown = self.grown.notified();
            if self.ends().last > entry {
                return;
            }
            grown.await;
        }
    }

    fn first_index(&self) -> u64 {
        let ends = self.ends();
        ends.purged.map_or(ends.begin, |purged| purged.index + 1)
    }

    async fn read(
        &self,
        from: u64,
        to: u64,
        recipient: Recipient,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        let from = from.max(self.first_index());
        let entries = match self
            .store
            .read(LogIndex(from), LogIndex(to), STEP_BYTES)
            .await
        {
            // Boxed, so that it does not make the tasks of every group larger.
            Err(damage) if damage.is_corrupt() => {
                Vec::from_iter(self.stand_in(from, recipient, damage).boxed().await?)
            }
            entries => entries?,
        };
        let decode = |entry| Ok(encode::decode_entry(entry).inspect(|entry| self.see(entry))?);
        entries.into_iter().map(decode).collect()
    }

    /// Fails with `damage` where other replicas can heal this one. `None`: the entry is withheld from the other replica.
    async fn stand_in(
        &self,
        index: u64,
        recipient: Recipient,
        damage: storage::Error,
    ) -> Result<Option<storage::Entry>, io::Error> {
        let last = self.ends().last.as_ref().map(encode::entry_id);
        let (Some(stand_ins), Some(last)) = (&self.stand_ins, last) else {
            return Err(damage.into());
        };
        if !stand_ins.is_sole_voter().await? {
            if matches!(recipient, Recipient::OtherReplica) && stand_ins.may_withhold(index) {
                return stand_ins.withhold(index, last).await.map(|()| None);
            }
            return Err(damage.into());
        }
        match recipient {
            Recipient::OtherReplica => stand_ins.for_new_replica(index, last).await,
            Recipient::ThisReplica => {
                let entry = stand_ins
                    .for_this_replica(index, last, &damage)
                    .await?
                    .ok_or(damage)?;
                tracing::error!(raft_group = %self.store.id(), index, "the only replica goes on past a damaged entry: kelda storage check names its records");
                Ok(Some(entry))
            }
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        let from = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        // A read takes several steps, but must show one state of the log. It starts again if the log was cut meanwhile.
        let cuts = || {
            let first = from.max(self.first_index());
            (first, self.ends().truncations)
        };
        loop {
            let (before, mut next, mut entries) = (cuts(), from, Vec::new());
            while next < to {
                let step = self.read(next, to, Recipient::ThisReplica).await?;
                let Some(last) = step.last() else { break };
                next = last.log_id.index + 1;
                entries.extend(step);
            }
            if cuts() == before {
                return Ok(entries);
            }
        }
    }

    /// openraft calls this one for replication, and for nothing else.
    async fn limited_get_log_entries(
        &mut self,
        from: u64,
        to: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        if from >= to {
            return Ok(Vec::new());
        }
        self.read(from, to, Recipient::OtherReplica).await
    }

    /// The last entry of each leader. openraft would search for them, at each start and in many volumes.
    async fn get_key_log_ids(
        &mut self,
        range: RangeInclusive<LogId>,
    ) -> Result<Vec<LogId>, io::Error> {
        let (first, last) = range.into_inner();
        let ends = self.store.leader_ends().await?.into_iter();
        let ends = ends.filter(|end| (first.index..last.index).contains(&end.index.0));
        let ends = ends.map(encode::log_id).chain([Ok(last)]);
        Ok(ends.collect::<Result<_, _>>()?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.ends().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let ends = self.ends();
        Ok(LogState {
            last_purged_log_id: ends.purged,
            last_log_id: ends.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let left = self.ends().left;
        let stored = encode::encode_vote(vote, left);
        // The rare writes are boxed, because openraft moves a future that has them all for each of its commands.
        self.store.save_vote(stored).boxed().await?;
        self.ends().vote = Some(*vote);
        self.observer.voted(vote);
        Ok(())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (mut last, mut spans) = (None, Vec::new());
        let entries: Vec<_> = entries
            .into_iter()
            .inspect(|entry| last = Some(entry.log_id))
            .inspect(|entry| self.see(entry))
            .inspect(|entry| spans.extend(self.observer.appended(entry)))
            .map(|entry| encode::encode_entry(&entry))
            .collect();
        let first = entries.first().map_or(0, |entry| entry.id.index.0);
        let done = Box::new(move |result: Result<(), storage::Error>| {
            drop(spans);
            callback.io_completed(result.map_err(io::Error::from));
        });
        self.store.append(entries, done).await?;
        let mut ends = self.ends();
        if ends.last.is_none() {
            ends.begin = first;
        }
        ends.last = last.or(ends.last);
        self.grown.notify_waiters();
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |id| id.index + 1);
        self.store.truncate(LogIndex(from)).boxed().await?;
        let mut ends = self.ends();
        ends.truncations += 1;
        ends.last = ends.last.min(last.or(ends.purged));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let snapshot = self.snapshot.locked().clone().unwrap_or_default();
        let (stands_for, _) = encode::decode_snapshot(&snapshot)?;
        if stands_for
            .last_log_id
            .is_some_and(|snapshot| snapshot < upto)
        {
            return Err(encode::Invalid::new("snapshot behind the purge").into());
        }
        // First, so that a read which misses these entries knows why.
        self.ends().purged = Some(upto);
        // Raft takes no entries until this returns, so `Group::purge` waits for the disk instead.
        let last = encode::entry_id(&upto);
        self.store.start_purge(last, snapshot).boxed().await?;
        let mut ends = self.ends();
        ends.last = ends.last.max(Some(upto));
        Ok(())
    }
}
