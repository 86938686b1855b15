//! Deletes the objects of partitions that are trimmed, or that were put and never committed.
//!
//! A leader copies the committed state, waits for the delay of deletions, and lets that copy judge a listing. Its first sweep in
//! a term lists the whole folder. Later ones list only the trimmed front and the objects after the last page, so their cost does
//! not grow with the history. A leader that is deposed, or whose upload fails, sweeps again later: the store may still carry out
//! a put that the node has abandoned.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_consensus::Groups;
use kelda_machine::{
    partition::{
        Partition,
        tier::{Found, Sweep, Verdict},
    },
    recovery::recoveries_before,
};
use kelda_proto::internal::v1::TierObject;
use kelda_tier::{StoreError, names, page};
use kelda_types::RaftGroupId;
use tokio::{
    sync::{Semaphore, watch},
    task::JoinSet,
    time::sleep,
};

use super::{NAMES_AT_ONCE, Tier, history::Reach, listing::Listing};
use crate::{
    directory::{Directory, logs},
    log::Log,
    timing::POLL_INTERVAL,
};

const SWEEPS_AT_ONCE: usize = 4;
/// A sweep deletes nothing before its listing ends, and leaves further objects to the next one.
const NEEDLESS_MAX: usize = 100_000;
const RETRY: Duration = Duration::from_secs(5);
/// Pauses before the late sweeps: a deposed leader catches up in the first, and the store ends abandoned puts in the others.
const LATE_PAUSE_SECONDS: [u64; 3] = [2, 15, 100];

/// A sweep finds nothing new while this stays the same.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Position {
    term: u64,
    log_start: u64,
    uploaded_end: u64,
    paged_end: u64,
}

impl Position {
    fn of(log: &Log) -> Self {
        let term = log.raft_group.group().term();
        log.raft_group.with_state(|state| Self {
            term,
            log_start: state.log_start().0,
            uploaded_end: state.tier().uploaded_end.0,
            paged_end: state.tier().paged_end.0,
        })
    }

    /// The objects whose verdicts may have changed since `swept` start before the first offset, or from the second on.
    fn unswept(self, swept: Option<Self>) -> (u64, u64) {
        let from = swept.map_or(0, |it| it.paged_end);
        let is_trimmed = swept.is_some_and(|it| it.log_start != self.log_start);
        let front_end = if is_trimmed {
            self.log_start.min(from)
        } else {
            0
        };
        (front_end, from)
    }
}

/// The sweeps of one replica. Dropping it ends them.
#[derive(Default)]
struct Progress {
    swept: Option<Position>,
    leads: bool,
    /// At most one, which returns the position that it has swept.
    task: JoinSet<Option<Position>>,
    /// At most one, which sweeps for abandoned puts.
    late: JoinSet<()>,
    /// What was swept before the first of those puts.
    swept_before_late: Option<Position>,
}

#[derive(Clone)]
struct Sweeper {
    tier: Arc<Tier>,
    turns: Arc<Semaphore>,
    delay: Duration,
}

/// Looks for due sweeps every `interval`, unless all Raft groups are asleep. Runs until the broker ends.
pub(crate) async fn run(
    tier: Arc<Tier>,
    mut directory: watch::Receiver<Arc<Directory>>,
    raft_groups: Groups,
    (interval, delay): (Duration, Duration),
) {
    let turns = Arc::new(Semaphore::new(SWEEPS_AT_ONCE));
    let sweeper = Sweeper { tier, turns, delay };
    let mut replicas = HashMap::new();
    loop {
        let (asleep, now) = (raft_groups.asleep(), directory.borrow_and_update().clone());
        let is_done = sweeper.check_all(&now, &mut replicas);
        drop(now);
        // Both only watch.
        let has_changed = tokio::select! {
            () = raft_groups.rest(interval, asleep.filter(|_| is_done)) => false,
            _ = directory.changed() => true,
        };
        if has_changed {
            raft_groups.rest(interval, None).await;
        }
    }
}

impl Sweeper {
    /// Returns whether all led partitions are swept.
    fn check_all(
        &self,
        directory: &Directory,
        replicas: &mut HashMap<RaftGroupId, Progress>,
    ) -> bool {
        let (mut before, mut is_done) = (std::mem::take(replicas), true);
        for topic in directory.topics().filter(|it| it.topic.was_tiered()) {
            for log in logs(topic) {
                let id = log.raft_group.group().id();
                let mut progress = before.remove(&id).unwrap_or_default();
                is_done &= self.check(log, &mut progress);
                replicas.insert(id, progress);
            }
        }
        is_done
    }

    fn check(&self, log: &Arc<Log>, progress: &mut Progress) -> bool {
        if let Some(Ok(Some(swept))) = progress.task.try_join_next() {
            progress.swept = Some(swept);
        }
        let has_led = std::mem::replace(&mut progress.leads, log.may_lead());
        if log.take_abandoned_puts() || has_led && !progress.leads {
            if progress.late.is_empty() || progress.late.try_join_next().is_some() {
                progress.swept_before_late = progress.swept;
            }
            let sweeping = self
                .clone()
                .sweep_late(Arc::clone(log), progress.swept_before_late);
            progress.late = JoinSet::new();
            progress.late.spawn(sweeping.boxed());
        }
        if !progress.leads {
            return true;
        }
        let now = Position::of(log);
        let swept = progress.swept.filter(|it| it.term == now.term);
        // A change of the catalog ends the sleep, so a copy need not look again until then.
        let catalog = self.tier.catalog.view();
        let is_done = swept == Some(now) || !catalog.tier().is_pinned || self.tier.may_be_shared();
        if !is_done && progress.task.is_empty() && self.tier.may_delete() {
            progress
                .task
                .spawn(self.clone().sweep(Arc::clone(log), swept));
        }
        is_done
    }

    async fn sweep_late(self, log: Arc<Log>, swept: Option<Position>) {
        let replica = Arc::downgrade(&log);
        drop(log);
        // The puts of a deposed leader go on through an outage of the store.
        let still_puts = |log: Arc<Log>| !log.may_lead() && log.is_uploading();
        while replica.upgrade().is_some_and(still_puts) {
            sleep(POLL_INTERVAL).await;
        }
        for pause in LATE_PAUSE_SECONDS {
            loop {
                sleep(Duration::from_secs(pause)).await;
                let Some(log) = replica.upgrade() else { return };
                if self.clone().sweep(log, swept).await.is_some() || !self.tier.may_delete() {
                    break;
                }
            }
        }
    }

    async fn sweep(self, log: Arc<Log>, swept: Option<Position>) -> Option<Position> {
        // The position comes first, so that the next sweep covers whatever happens in between.
        let (position, place) = (Position::of(&log), self.tier.place(&log)?);
        let copy = |it: &Partition| (it.sweep(place.generation), it.log_start().0);
        let (judge, log_start) = log.raft_group.with_state(copy);
        let (id, topic) = (log.raft_group.group().id(), log.topic.clone());
        let replica = Arc::downgrade(&log);
        drop(log);
        sleep(self.delay).await;
        // A deletion would wait for that too, but only after the checks below.
        self.tier.outlast_start().await;
        let _turn = self.turns.acquire().await.ok()?;
        let recovery = self.tier.catalog.view().placement_of_group(id)?.recovery;
        // A forced recovery may have gone back behind the copied state.
        if recovery.count != recoveries_before(position.term) || !self.tier.may_delete() {
            return None;
        }
        // One without a survivor has started the log here, unless it has adopted the objects. Nobody has trimmed those before that.
        let floor = Some(recovery.start_offset.cast_unsigned()).filter(|it| *it <= log_start);
        let floor = floor.unwrap_or(0);
        let (front_end, from) = position.unswept(swept);
        let mut folder = Folder {
            tier: &self.tier,
            path: place.folder(),
            judge,
            log_start,
            abandoned_end: replica.upgrade()?.abandoned_end(),
            page: None,
            reach: Reach::new(position.term, place.generation),
            needless: Vec::new(),
        };
        let sweeping = async {
            folder.list(floor, front_end).await?;
            folder.list(from.max(floor), u64::MAX).await?;
            match replica.upgrade() {
                Some(log) if folder.reach.judge(&log).await? => {}
                _ => return Ok(false),
            }
            folder.delete().await
        };
        match sweeping.await {
            Ok(is_whole) => is_whole.then_some(position),
            Err(error) => {
                tracing::warn!(topic, partition = place.partition.0, %error, "cannot delete old objects yet");
                sleep(RETRY).await;
                None
            }
        }
    }
}

/// The objects of a partition during a sweep.
struct Folder<'a> {
    tier: &'a Tier,
    path: String,
    judge: Sweep,
    /// That of `judge`.
    log_start: u64,
    /// See `Log::abandoned_end`.
    abandoned_end: u64,
    /// The page that was read last, with its segments unless it is missing or damaged.
    page: Option<(TierObject, Option<Vec<TierObject>>)>,
    reach: Reach,
    needless: Vec<String>,
}

impl Folder<'_> {
    /// Judges the objects that start at `start` or later, and before `end`.
    async fn list(&mut self, start: u64, end: u64) -> Result<(), StoreError> {
        let path = self.path.clone();
        let mut listing = Listing::new(self.tier, &path, start);
        while start < end
            && let Some(objects) = listing.next().await?
        {
            for (found, object) in objects {
                if found.start_offset >= end {
                    return Ok(());
                }
                let is_needless = self.is_needless(found).await?;
                let is_trimmed = found.end_offset <= self.log_start;
                self.reach.note(&found, is_needless && !is_trimmed);
                let is_own = is_trimmed || found.end_offset <= self.abandoned_end;
                if is_needless && is_own && self.needless.len() < NEEDLESS_MAX {
                    self.needless.push(object.name);
                }
            }
        }
        Ok(())
    }

    /// Returns whether no needless object is left.
    async fn delete(&self) -> Result<bool, StoreError> {
        for names in self.needless.chunks(NAMES_AT_ONCE).map(<[_]>::to_vec) {
            self.tier.check_no_conflict().await?;
            self.tier
                .with_store(|store| async move { store.delete(&names).await })
                .await?;
        }
        Ok(self.needless.len() < NEEDLESS_MAX)
    }

    async fn is_needless(&mut self, found: Found) -> Result<bool, StoreError> {
        let asked = match self.judge.judge(&found) {
            Verdict::AskPage(asked) => asked,
            verdict => return Ok(verdict == Verdict::Delete),
        };
        if self.page.as_ref().is_none_or(|(last, _)| *last != asked) {
            let name = names::object(&self.path, &asked);
            let reading = self
                .tier
                .with_store(|store| async move { store.get(&name, 0..asked.bytes).await });
            let segments = match reading.await {
                Ok(bytes) => page::decode(&asked, bytes).ok(),
                Err(StoreError::NotFound | StoreError::Archived) => None,
                Err(error) => return Err(error),
            };
            self.page = Some((asked, segments));
        }
        let segments = self.page.as_ref().and_then(|(_, it)| it.as_deref());
        Ok(segments.is_some_and(|it| found.judge_by_page(it) == Verdict::Delete))
    }
}

#[cfg(test)]
mod tests {
    use super::Position;

    #[test]
    fn only_the_first_sweep_lists_the_middle_of_the_history() {
        let at = |log_start, paged_end, uploaded_end| Position {
            term: 1,
            log_start,
            uploaded_end,
            paged_end,
        };
        let swept = at(10, 900, 950);
        assert_eq!(swept.unswept(None), (0, 0));
        assert_eq!(at(10, 960, 990).unswept(Some(swept)), (0, 900));
        assert_eq!(at(20, 900, 950).unswept(Some(swept)), (20, 900));
        assert_eq!(at(999, 900, 950).unswept(Some(swept)), (900, 900));
    }
}
