//! A consumer group that runs on this node: its machine, and what its callers wait for.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use kelda_consensus::TableGroup;
use kelda_machine::{
    catalog::Catalog,
    consumer_group::{ConsumerGroup, NODE_PARTITIONS_MAX, Now, Refusal, stored_payer},
    share,
};
use kelda_proto::internal::v1::GroupConsumer;
use kelda_types::lock::Locked as _;
use tokio::{
    sync::{Notify, watch},
    task::yield_now,
    time::{Duration, Instant, timeout},
};

use super::{
    ASK_AGAIN, Tenure,
    consumers::Consumers,
    context::CoordinatorContext,
    declared::Logged,
    shares::{Counted, TableShares},
    takers::Takers,
};
use crate::{Error, Reader, consumer_groups::dead_letters::topic_name};

/// What a consumer group itself counts for.
const PARTITIONS_EXTRA: usize = 8;
/// How long a change may wait for another one to share its write.
const LINGER: Duration = Duration::from_millis(2);

/// See the module.
pub(super) struct Running {
    pub(super) name: String,
    /// Closes the broker's one cycle of `Arc`s: `CoordinatorContext` -> `Router` -> `TopicLookup` -> `Directory` -> `Partition`
    /// -> `Coordinator` -> `Tenure` -> `Running`. However the driver ends, `Ending::drop` in `driver.rs` breaks the cycle by
    /// taking this consumer group out of its tenure. Otherwise the storage could never close.
    pub(super) context: Arc<CoordinatorContext>,
    /// It takes its own turns at decompression, because it outlives the client that has called first.
    pub(super) reader: Reader,
    table: TableGroup,
    pub(super) shares: Arc<TableShares>,
    /// The payer while the consumer group does not exist.
    creator: u64,
    started: Instant,
    state: Mutex<State>,
    /// The last even and the last odd write that is committed; loading is the first. Under load, callers wait for one of
    /// the next two, so a commit wakes only its own.
    committed: [watch::Sender<u64>; 2],
    /// Whether the driver can begin no write before one has ended.
    is_saturated: AtomicBool,
    pub(super) end: watch::Sender<Option<Error>>,
    /// Wakes the driver.
    pub(super) work: Notify,
    /// That of `Revisions`.
    pub(super) progress: watch::Sender<u64>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) group: ConsumerGroup,
    /// The version of the catalog that it has followed.
    pub(super) followed: u64,
    /// Writes that have begun.
    pub(super) writes: u64,
    /// The last write that a caller waits for.
    pub(super) awaited: u64,
    pub(super) takers: Takers,
    pub(super) consumers: Consumers,
    pub(super) logged_overrides: Logged,
    /// While its dead letters fail: from when on retention takes that as final.
    pub(super) dead_letters_refused_from: Option<Instant>,
    /// By member. A sender is dropped when its member has news, which wakes only the watches of that member.
    pub(super) watchers: HashMap<String, watch::Sender<()>>,
    /// Whether anybody has asked for records or joined: a queue that is only looked at reads nothing.
    pub(super) is_consumed: bool,
    /// Whether its counts have just come from a backup. Then they are no news for metrics and warnings.
    pub(super) has_imported_counts: bool,
    /// The caller that a new consumer group stores, so that it has a payer.
    creator: Option<GroupConsumer>,
    counted: Counted,
}

/// Changes the state when a call ends, however it does.
pub(super) struct OnEnd<'a, F: Fn(&mut State)>(pub(super) &'a Running, pub(super) F);

/// Wakes the driver when it is dropped.
struct Wake<'a>(&'a Notify);

impl Running {
    pub(super) fn new(
        context: Arc<CoordinatorContext>,
        tenure: &Tenure,
        name: &str,
        caller: Option<&GroupConsumer>,
    ) -> Result<Arc<Self>, Error> {
        let creator = share::owner(caller.map_or("", |it| &it.principal));
        let stored = tenure.table.table().rows(name).map(stored_payer);
        // The rest is for those that it takes over from other nodes.
        let limit = if stored.is_none() {
            NODE_PARTITIONS_MAX / 2
        } else {
            NODE_PARTITIONS_MAX
        };
        if context.partitions.counted(limit, stored.unwrap_or(creator)) >= limit {
            return Err(Error::Overloaded {
                limit: "partitions of active consumer groups",
            });
        }
        Ok(Arc::new(Self {
            name: name.to_owned(),
            reader: context.reader.for_client(Arc::default()),
            context,
            table: tenure.table.clone(),
            shares: Arc::clone(&tenure.shares),
            creator,
            started: Instant::now(),
            state: Mutex::new(State {
                creator: caller.cloned(),
                ..State::default()
            }),
            committed: Default::default(),
            is_saturated: AtomicBool::new(false),
            end: watch::Sender::default(),
            work: Notify::new(),

            progress: watch::Sender::default(),
        }))
    }

    pub(super) fn now(&self) -> Now {
        Now {
            steady_ms: self.started.elapsed().as_millis() as i64,
            wall_ms: self.context.wall_ms(),
        }
    }

    /// Uses the state as of now, and wakes the callers that this concerns. The driver is not woken.
    pub(super) fn with_state<T>(&self, work: impl FnOnce(&mut State, &Catalog) -> T) -> T {
        let table_bytes = self
            .shares
            .bytes(&self.table.table(), &self.name, self.creator);
        let mut state = self.state.locked();
        let catalog = self.context.catalog.view();
        let now = self.now();
        state.group.advance(now, table_bytes);
        state
            .group
            .doubt_clock(self.context.clock_doubt(now.wall_ms));
        let partitions = &self.context.partitions;
        let node_partitions = partitions.counted(NODE_PARTITIONS_MAX, state.counted.payer);
        state.group.set_node_partitions(node_partitions);
        let followed = std::mem::replace(&mut state.followed, catalog.version());
        if followed != catalog.version() || state.group.has_capacity_again() {
            state.group.follow(&catalog);
            state
                .group
                .follow_dead_letters(&topic_name(&self.name), &catalog);
        }
        let done = work(&mut state, &catalog);
        for member in state.group.take_notified() {
            state.watchers.remove(&member);
        }
        let progress = state.group.revisions().progress;
        self.progress
            .send_if_modified(|old| std::mem::replace(old, progress) != progress);
        self.charge(&mut state, &catalog);
        done
    }

    /// Gives a new consumer group its payer, and counts its partitions for the payer's share of the node.
    fn charge(&self, state: &mut State, catalog: &Catalog) {
        if state.creator.is_some() && state.group.exists() {
            let creator = state.creator.take();
            self.note_chooser(state, catalog, creator.as_ref());
        }
        let partitions = state.group.partitions().len() + PARTITIONS_EXTRA;
        if partitions != state.counted.partitions {
            let payer = match state.group.exists() {
                true => state.group.payer(),
                false => self.creator,
            };
            let counted = Counted { payer, partitions };
            self.context.partitions.replace(&mut state.counted, counted);
        }
    }

    /// As [`Running::with_state`], and wakes the driver. No client may hear the result before [`Running::commit`].
    pub(super) fn change<T>(&self, work: impl FnOnce(&mut State, &Catalog) -> T) -> T {
        let done = self.with_state(work);
        self.work.notify_one();
        done
    }

    /// Waits until all changes up to now are committed. If it has ended, that is never.
    pub(super) async fn commit(&self) {
        let write = self.state.locked().write_of_changes();
        self.demand_write(write).await;
    }

    /// As [`Running::commit`], but it first waits a moment for a write that another caller needs.
    pub(super) async fn commit_with_next(&self) {
        let write = self.state.locked().write_of_changes();
        self.wake_soon().await;
        if timeout(LINGER, self.wait_for_write(write)).await.is_err() {
            self.demand_write(write).await;
        }
    }

    async fn demand_write(&self, write: u64) {
        {
            let mut state = self.state.locked();
            state.awaited = state.awaited.max(write);
        }
        self.wake_soon().await;
        self.wait_for_write(write).await;
    }

    /// Makes sure that the driver sees all changes up to now, also if this is cancelled.
    pub(super) async fn wake_soon(&self) {
        // Otherwise the end of a write wakes it. The lock of the state orders this after the changes.
        if !self.is_saturated.load(Relaxed) {
            let _wake = Wake(&self.work);
            // The other calls that are ready on this thread get into the same write, such as the take that follows an ack.
            yield_now().await;
        }
    }

    /// The driver must look at the state after it has set this to false.
    pub(super) fn set_saturated(&self, is_saturated: bool) {
        self.is_saturated.store(is_saturated, Relaxed);
    }

    pub(super) fn set_committed(&self, write: u64) {
        self.committed(write).send_replace(write);
    }

    fn committed(&self, write: u64) -> &watch::Sender<u64> {
        &self.committed[(write % 2) as usize]
    }

    async fn wait_for_write(&self, write: u64) {
        // It cannot fail, as `self` has the sender.
        let _ = self
            .committed(write)
            .subscribe()
            .wait_for(|it| *it >= write)
            .await;
    }

    /// Calls the machine, and returns its response after the commit. A refusal waits, too: it may rest on a change.
    pub(super) async fn call<T>(
        &self,
        work: impl FnOnce(&mut ConsumerGroup, &Catalog) -> Result<T, Refusal>,
    ) -> Result<T, Error> {
        let response = self.with_state(|state, catalog| work(&mut state.group, catalog));
        self.commit().await;
        response.map_err(|refusal| self.refused(refusal))
    }

    /// Does some work once the consumer group is loaded, unless its driver ends first.
    pub(super) async fn when_loaded<T, F: Future<Output = Result<T, Error>>>(
        &self,
        work: impl FnOnce() -> F,
    ) -> Result<T, Error> {
        let working = async {
            // The first write stands for loading the consumer group.
            self.wait_for_write(1).await;
            work().await
        };
        // The work may be dropped anywhere: each change is whole, and the driver commits it.
        tokio::select! {
            response = working => response,
            error = self.ended() => Err(error),
        }
    }

    /// Whether its driver has loaded it.
    pub(super) fn is_loaded(&self) -> bool {
        *self.committed(1).borrow() >= 1
    }

    /// Whether a caller has panicked in the middle of a change.
    pub(super) fn is_broken(&self) -> bool {
        self.state.is_poisoned()
    }

    /// Waits until its driver has ended, and says why.
    async fn ended(&self) -> Error {
        let mut end = self.end.subscribe();
        let ended = end.wait_for(Option::is_some).await;
        ended
            .ok()
            .and_then(|error| error.clone())
            .unwrap_or(ASK_AGAIN)
    }

    pub(super) fn refused(&self, refusal: Refusal) -> Error {
        Error::Group {
            group: self.name.clone(),
            refusal,
        }
    }
}

impl State {
    /// The write with which all changes up to now are committed.
    fn write_of_changes(&self) -> u64 {
        self.writes + u64::from(self.group.has_changes())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let counted = &mut self.state.locked().counted;
        self.context.partitions.replace(counted, Counted::default());
    }
}

impl<F: Fn(&mut State)> Drop for OnEnd<'_, F> {
    fn drop(&mut self) {
        self.0.change(|state, _| self.1(state));
    }
}

impl Drop for Wake<'_> {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}
