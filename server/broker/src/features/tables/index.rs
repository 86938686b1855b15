//! The key index of a replica, as its users see it. `indexer.rs` keeps it current.

use std::{
    any::Any,
    collections::{HashMap, HashSet},
    future::ready,
    ops::Range,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_consensus::{PartitionGroup, PartitionView};
use kelda_machine::{
    access::Access,
    key_index::KeyIndex,
    share::{self, Accounts},
};
use kelda_proto::v1::ErrorReason;
use kelda_types::{
    Offset,
    access::{Operation, Scope},
    lock::Locked as _,
};
use tokio::{sync::Notify, time::timeout};

use crate::{
    Error, TableError,
    contract::offset,
    log::{
        Answer, Log,
        keys::{KeyHasher, Keys, Revision},
        pending::Key,
    },
};

/// How long a call waits for an index that is behind its log.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3);
/// An index takes some tenths of a second for so many offsets.
const FAR_BEHIND: u64 = 1 << 20;
/// They take 2 MiB outside the budget. Further deleted keys count as damaged.
const DELETED_MAX: usize = 100_000;
/// Records that were on their way may exceed even a small budget by this much.
const OVERSHOOT_BYTES_MIN: u64 = 64 << 20;

/// The memory of all key indexes of a node.
pub(super) struct Budget {
    pub(super) limit_bytes: u64,
    /// Indexes are dropped only far beyond this.
    loaded_bytes: u64,
    /// The bytes of each tenant, if tenants share it. Then its last eighth is for those that have little.
    accounts: Option<Mutex<Accounts>>,
    keys: AtomicU64,
    bytes: AtomicU64,
}

pub(super) struct Index {
    pub(super) hasher: KeyHasher,
    partition: Key,
    raft_group: PartitionGroup,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) loaded: Option<Loaded>,
    /// Why it does not move on.
    pub(super) failure: Option<Error>,
}

/// The index of the records before `end`.
pub(super) struct Loaded {
    pub(super) keys: KeyIndex,
    pub(super) end: Offset,
    pub(super) budget: Arc<Budget>,
    pub(super) misplaced_records: u64,
    /// The last offsets that are lost, or that the only replica cannot read. They may have set any absent key.
    pub(super) damaged: Option<Range<i64>>,
    /// The last of the second kind.
    pub(super) unreadable: Option<Range<i64>>,
    /// Damaged records may have replaced the revisions before this one.
    certain_from: Offset,
    /// Keys with a tombstone after them, up to `DELETED_MAX`.
    deleted: HashSet<u128>,
    /// The keys and bytes that the budget counts for it.
    charged: (u64, u64),
    owner: u64,
}

impl Budget {
    pub(super) fn new(config: &crate::Config, is_shared: bool) -> Self {
        Self {
            limit_bytes: config.key_index_bytes,
            loaded_bytes: config.key_index_bytes.max(config.unlimited_key_index_bytes),
            accounts: is_shared.then(Mutex::default),
            keys: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    /// Whether an index must go.
    pub(super) fn is_far_exceeded(&self) -> bool {
        let limit = self.loaded_bytes;
        self.bytes().saturating_sub(limit) > limit.max(OVERSHOOT_BYTES_MIN)
    }

    pub(super) fn keys(&self) -> u64 {
        self.keys.load(Relaxed)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }
}

/// The tenant of a table. A topic stores none, so the prefix under which a tenant may create topics stands for it.
pub(super) fn owner_of(topic: &str, access: &Access) -> u64 {
    let prefixes = access.grants().map(|it| it.permission).filter(|it| {
        it.scope == Scope::TopicPrefix
            && matches!(it.operation, Operation::Create | Operation::Manage)
            && !it.name.is_empty()
            && topic.starts_with(&*it.name)
    });
    let shortest = prefixes.min_by_key(|it| it.name.len());
    share::owner(shortest.as_ref().map_or(topic, |it| &it.name))
}

impl Loaded {
    pub(super) fn new(keys: KeyIndex, budget: Arc<Budget>, owner: u64) -> Self {
        Self {
            keys,
            end: Offset(0),
            budget,
            misplaced_records: 0,
            damaged: None,
            unreadable: None,
            certain_from: Offset(0),
            deleted: HashSet::new(),
            charged: (0, 0),
            owner,
        }
    }

    pub(super) fn trim(&mut self, log_start: Offset) {
        self.keys.trim(log_start);
        self.end = self.end.max(log_start);
        for range in [&mut self.damaged, &mut self.unreadable] {
            range.take_if(|it| it.end <= i64::from(log_start));
        }
    }

    /// Goes on after records that cannot be read, and that may have the keys of earlier ones or not.
    pub(super) fn skip(&mut self, damaged: Range<i64>, may_replace: bool) {
        let end = offset(damaged.end);
        if may_replace {
            (self.certain_from, self.deleted) = (end, HashSet::new());
        }
        (self.end, self.damaged) = (self.end.max(end), Some(damaged));
    }

    pub(super) fn delete(&mut self, hash: u128) {
        self.keys.delete(hash);
        if self.damaged.is_some() && self.deleted.len() < DELETED_MAX {
            self.deleted.insert(hash);
        }
    }

    /// Whether a key has this revision for certain.
    pub(super) fn is_certain(&self, revision: Option<Offset>) -> bool {
        self.damaged.is_none() || revision >= Some(self.certain_from)
    }

    /// Whether the budget lets it grow by so many bytes.
    fn has_room(&self, bytes: u64) -> bool {
        let (size, taken) = (self.budget.limit_bytes, self.budget.bytes());
        let Some(accounts) = &self.budget.accounts else {
            return taken + bytes <= size;
        };
        let own = || accounts.locked().of(self.owner);
        let limit = share::unreserved(size as usize);
        share::counted(limit, taken as usize, own) + bytes as usize <= limit
    }

    fn charge(&mut self, keys: u64, bytes: u64) {
        let (old_keys, old_bytes) = std::mem::replace(&mut self.charged, (keys, bytes));
        let budget = &self.budget;
        budget.keys.fetch_add(keys.wrapping_sub(old_keys), Relaxed);
        let added = bytes.wrapping_sub(old_bytes);
        budget.bytes.fetch_add(added, Relaxed);
        if let Some(accounts) = budget.accounts.as_ref().filter(|_| added != 0) {
            let mut accounts = accounts.locked();
            accounts.add(self.owner, bytes as usize);
            accounts.remove(self.owner, old_bytes as usize);
        }
    }
}

impl Drop for Loaded {
    fn drop(&mut self) {
        self.charge(0, 0);
    }
}

pub(crate) fn new_index(partition: Key, raft_group: PartitionGroup) -> Box<dyn Keys> {
    Box::new(Index {
        hasher: KeyHasher::default(),
        partition,
        raft_group,
        state: Mutex::default(),
        changed: Notify::new(),
    })
}

impl Log {
    pub(super) fn index(&self) -> &Index {
        let index = (self.accumulator.index() as &dyn Any).downcast_ref();
        index.expect("each log is opened with new_index")
    }
}

impl Keys for Index {
    fn hasher(&self) -> &KeyHasher {
        &self.hasher
    }

    fn revisions<'a>(&'a self, hashes: &'a [u128]) -> Answer<'a, (Offset, Vec<Revision>)> {
        let end = self.raft_group.view().end;
        if let Ok(FAR_BEHIND..) = self.peek(|it| end.0.saturating_sub(it.end.0)) {
            return Box::pin(ready(Err(self.loading())));
        }
        Box::pin(self.despite_damage(|loaded| {
            let revisions = hashes.iter().map(|it| self.revision(loaded, *it));
            (loaded.end, revisions.collect())
        }))
    }

    fn may_overflow(&self, bytes: u64) -> bool {
        self.peek(|it| !it.has_room(bytes))
            .unwrap_or_else(|error| error.reason() == ErrorReason::KeyIndexFull)
    }

    fn add_growth(&self, hashes: HashMap<u128, bool>, bytes: u64) -> Answer<'_, u64> {
        let adding = self.despite_damage(move |loaded| {
            let growth = |(hash, expires): (&u128, &bool)| loaded.keys.growth(*hash, *expires);
            let added: u64 = hashes.iter().map(growth).sum();
            let grows = added > 0 || loaded.keys.has_history();
            if grows && !loaded.has_room(bytes + added) {
                return Err(self.full(&loaded.budget));
            }
            Ok(bytes + added)
        });
        Box::pin(async { adding.await? })
    }
}

impl Index {
    /// Looks at the index once it has all records that this replica had applied at the call.
    pub(super) async fn current<T>(&self, look: impl FnOnce(&Loaded) -> T) -> Result<T, Error> {
        let looking = self.despite_damage(|it| self.check(it, None).map(|()| look(it)));
        looking.await?
    }

    pub(super) fn revision(&self, loaded: &Loaded, hash: u128) -> Revision {
        let revision = loaded.keys.revision(hash);
        if !loaded.deleted.contains(&hash) {
            self.check(loaded, revision)?;
        }
        Ok(revision)
    }

    /// Fails if records from this offset on are damaged.
    pub(super) fn check_from(&self, loaded: &Loaded, from: Offset) -> Result<(), Error> {
        match &loaded.damaged {
            Some(damaged) if offset(damaged.end) > from => self.check(loaded, None),
            _ => Ok(()),
        }
    }

    fn check(&self, loaded: &Loaded, revision: Option<Offset>) -> Result<(), Error> {
        match loaded.damaged.clone() {
            Some(offsets) if !loaded.is_certain(revision) => {
                Err(Error::Table(TableError::KeysDamaged {
                    topic: self.partition.topic.clone(),
                    partition: self.partition.number,
                    offsets,
                }))
            }
            _ => Ok(()),
        }
    }

    /// As [`Index::current`], for a caller that trusts only the revisions that are certain.
    pub(super) async fn despite_damage<T>(
        &self,
        look: impl FnOnce(&Loaded) -> T,
    ) -> Result<T, Error> {
        let end = self.raft_group.view().end;
        let waiting = async {
            loop {
                let changed = self.changed.notified();
                {
                    let mut state = self.state.locked();
                    if let Some(loaded) = Self::reaching(&mut state, end, self.view()?) {
                        return Ok(look(loaded));
                    }
                    state.failure.clone().map_or(Ok(()), Err)?;
                }
                changed.await;
            }
        };
        let looked = timeout(LOAD_TIMEOUT, waiting).await;
        looked.unwrap_or_else(|_| Err(self.loading()))
    }

    /// Fails if this replica has lost the lead during a call and taken a snapshot, after which live keys look trimmed.
    pub(super) fn view(&self) -> Result<PartitionView, Error> {
        servable(self.raft_group.view(), || {
            self.raft_group.group().may_lead()
        })
    }

    fn reaching(state: &mut State, end: Offset, view: PartitionView) -> Option<&Loaded> {
        let loaded = state.loaded.as_mut()?;
        loaded.trim(view.log_start);
        // A part of a base lacks the keys that its rest has replaced.
        let is_whole = loaded.keys.log_start() == view.log_start
            && loaded.end >= end.max(view.keep_from.offset);
        is_whole.then_some(loaded)
    }

    /// Looks at the index as far as it has come. Fails if there is none.
    pub(super) fn peek<T>(&self, look: impl FnOnce(&Loaded) -> T) -> Result<T, Error> {
        let state = self.state.locked();
        let failure = || state.failure.clone().unwrap_or_else(|| self.loading());
        state.loaded.as_ref().map(look).ok_or_else(failure)
    }

    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.locked();
        let result = change(&mut state);
        if let Some(loaded) = &mut state.loaded {
            loaded.charge(loaded.keys.key_count(), loaded.keys.bytes());
        }
        drop(state);
        self.changed.notify_waiters();
        result
    }

    /// Ends at the first change after this call.
    pub(super) fn changed(&self) -> impl Future<Output = ()> {
        self.changed.notified()
    }

    pub(super) fn loading(&self) -> Error {
        Error::Table(TableError::IndexLoading {
            topic: self.partition.topic.clone(),
            partition: self.partition.number,
        })
    }

    pub(super) fn full(&self, budget: &Budget) -> Error {
        Error::Table(TableError::IndexFull {
            topic: self.partition.topic.clone(),
            partition: self.partition.number,
            limit_bytes: budget.limit_bytes,
        })
    }
}

/// A leader lacks records only after a forced recovery, and then no other replica has them.
fn servable(view: PartitionView, may_lead: impl FnOnce() -> bool) -> Result<PartitionView, Error> {
    if view.log_start > view.trimmed_before && !may_lead() {
        let (leader, address) = (None, None);
        return Err(Error::NotLeader { leader, address });
    }
    Ok(view)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_that_the_memory_has_lowered_drops_no_index_that_fitted_before() {
        for (unlimited, mebibytes, is_dropped) in
            [(0, 81, true), (1024, 2048, false), (1024, 2049, true)]
        {
            let config = crate::Config {
                key_index_bytes: 16 << 20,
                unlimited_key_index_bytes: unlimited << 20,
                ..crate::Config::default()
            };
            let budget = Budget::new(&config, false);
            budget.bytes.store(mebibytes << 20, Relaxed);
            assert_eq!(budget.is_far_exceeded(), is_dropped, "{mebibytes}");
        }
    }

    #[test]
    fn a_tenant_with_many_tables_leaves_the_reserve_to_others() {
        let config = crate::Config {
            key_index_bytes: 8000,
            ..crate::Config::default()
        };
        let budget = Arc::new(Budget::new(&config, true));
        let filled = |owner| {
            let mut loaded = Loaded::new(KeyIndex::new(false), Arc::clone(&budget), owner);
            while loaded.has_room(1) {
                loaded.charge(0, loaded.charged.1 + 1);
            }
            loaded
        };
        let tables = [1, 1, 1, 2].map(filled);
        assert_eq!(tables.each_ref().map(|it| it.charged.1), [7000, 0, 0, 500]);
    }

    #[test]
    fn a_deposed_leader_does_not_take_the_records_that_it_lacks_for_trimmed() {
        let view = |trimmed_before| PartitionView {
            log_start: Offset(5),
            trimmed_before: Offset(trimmed_before),
            ..PartitionView::default()
        };
        let deposed = servable(view(2), || false);
        assert!(matches!(deposed, Err(Error::NotLeader { .. })));
        assert!(servable(view(2), || true).is_ok(), "a forced recovery");
        assert!(servable(view(5), || false).is_ok(), "a trim");
    }
}
