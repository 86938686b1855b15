//! The task of a running consumer group: loads it, keeps its time, commits its changes, and feeds it if it is a queue.
//!
//! It responds in order, and only after the commit. All that changes while no write may begin goes into the next, each row once.

use std::{future::poll_fn, pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use kelda_admission::auth::Mode;
use kelda_machine::{
    catalog::Catalog,
    consumer_group::{ConsumerGroup, Now},
    protocol::FOURTH,
    recovery::recoveries_before,
};
use kelda_proto::{internal::v1::TableWrite, v1::GroupCounts};
use kelda_task::{WakeFlag, when_woken};
use kelda_types::lock::Locked as _;
use tokio::time::{Instant, sleep_until};

use super::{
    ASK_AGAIN, Tenure,
    feed::Feed,
    running::{Running, State},
    takers::{Served, Turn},
    warnings::Warnings,
};
use crate::{Error, blocking::run_blocking, random, tenure::Writes};

/// Changes that nobody waits for are written after this. So a record that is found and then leased costs one commit, not two.
const LAZY: Duration = Duration::from_millis(100);
/// An idle consumer group runs for so long after its last call.
const IDLE: Duration = Duration::from_secs(30);
/// Longest sleep towards a deadline: the wall clock may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(10);
/// How soon a caller is considered again from which ready records are held back.
const RECONSIDER: Duration = Duration::from_millis(100);
/// More rows are decoded on the blocking pool.
const INLINE_ROWS_MAX: usize = 64;

struct Driver<'a> {
    tenure: &'a Tenure,
    running: &'a Arc<Running>,
    writes: Writes<Commit<'a>>,
    /// When the changes that nobody waits for are written.
    lazy_write: Option<Instant>,
    feed: Feed<'a>,
    warnings: Warnings,
    /// As of the last write.
    counts: GroupCounts,
    /// The version of the grants that it has checked the members against.
    access_version: u64,
}

/// What follows the commit of a write.
struct Commit<'a> {
    number: u64,
    has_leases: bool,
    /// The takes that wait for it.
    served: Vec<Served>,
    report: Box<dyn FnOnce() + Send + 'a>,
}

pub(super) async fn drive(tenure: Arc<Tenure>, running: Arc<Running>) {
    // If the task panics, callers must not wait for it.
    let mut ending = Ending {
        tenure: &tenure,
        running: &running,
        error: None,
    };
    // Biased: a task that starts after its tenure has ended writes nothing. What is dropped is loaded again.
    let error = tokio::select! {
        biased;
        () = when_woken(tenure.ended.cancelled()) => ASK_AGAIN,
        ended = run(&tenure, &running) => ended.err().unwrap_or(ASK_AGAIN),
    };
    ending.error.replace(error);
}

struct Ending<'a> {
    tenure: &'a Tenure,
    running: &'a Arc<Running>,
    error: Option<Error>,
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        if self.error.is_none() {
            // A write may be under way.
            self.tenure.ended.cancel();
        }
        let mut all = self.tenure.running.locked();
        if all
            .get(&self.running.name)
            .is_some_and(|it| Arc::ptr_eq(it, self.running))
        {
            all.remove(&self.running.name);
        }
        self.running
            .end
            .send_replace(self.error.take().or(Some(ASK_AGAIN)));
    }
}

async fn run(tenure: &Tenure, running: &Arc<Running>) -> Result<(), Error> {
    let silence = tenure.silent_since.locked().elapsed();
    let mut group = load(tenure, &running.name, running.now()).await?;
    if running.context.catalog.view().protocol() >= FOURTH {
        group.note_recoveries(recoveries_before(tenure.term));
    }
    // A client that comes back with a new id waits until its old session ends, so sessions count from the takeover.
    group.backdate_classic_sessions(silence.as_millis() as i64);
    let mut driver = Driver {
        tenure,
        running,
        writes: Writes::new(),
        lazy_write: None,
        feed: Feed::new(running),
        warnings: Warnings::new(&group),
        counts: group.counts(),
        access_version: 0,
    };
    running.with_state(|state, _| (state.group, state.followed, state.writes) = (group, 0, 1));
    running.set_committed(1);
    let ended = driver.run().await;
    // Its members may be alive, and this tenure may load it again.
    ended.inspect_err(|_| *tenure.silent_since.locked() = Instant::now())
}

async fn load(tenure: &Tenure, name: &str, now: Now) -> Result<ConsumerGroup, Error> {
    let rows = tenure.table.table().rows(name).cloned().unwrap_or_default();
    let (is_small, revision) = (rows.len() <= INLINE_ROWS_MAX, random()? / 2);
    let restore = move || ConsumerGroup::restore(&rows, now, revision);
    let restored = if is_small {
        restore()
    } else {
        run_blocking(restore).await?
    };
    restored.map_err(|error| Error::Internal {
        detail: format!("consumer group {name} cannot be loaded: {error}"),
    })
}

impl<'a> Driver<'a> {
    /// Runs until the consumer group is idle.
    async fn run(&mut self) -> Result<(), Error> {
        let running = self.running;
        let changes = stream::unfold(running.context.catalog.watch(), async |mut catalog| {
            catalog.changed().await.ok().map(|()| ((), catalog))
        });
        let (mut changes, has_change) = (pin!(changes.fuse()), WakeFlag::default());
        let mut idle_at = Instant::now() + IDLE;
        let mut timer = pin!(sleep_until(idle_at));
        loop {
            let (turn, write, due, is_wanted) = running.with_state(|state, catalog| {
                let (turn, write) = self.step(state, catalog);
                let is_wanted = state.group.exists() || state.group.expects_members();
                (turn, write, self.next_due(state), is_wanted)
            });
            self.respond_after(turn.repeated, |it| it.has_leases);
            if let Some((write, commit)) = write {
                self.writes.begin(self.tenure, write, commit).await?;
                running.set_saturated(!self.writes.has_room());
            }
            self.respond_after(turn.served, |_| true);
            if !is_wanted {
                // Refused calls with ever new names must not keep others from running.
                idle_at = idle_at.min(Instant::now() + LAZY);
            }
            let due = due.map_or(idle_at, |due| due.min(idle_at));
            // Most steps only put the next deadline off; to wake too early costs less than to set the timer each time.
            if due < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(due);
            }
            // What each waits for is kept in `self` or `running`. Biased: callers wait for the write.
            tokio::select! {
                biased;
                Some(commit) = self.writes.next(&self.tenure.ended) => {
                    let commit = commit?;
                    running.set_saturated(!self.writes.has_room());
                    (commit.report)();
                    self.respond(commit.served);
                    running.set_committed(commit.number);
                }
                () = self.feed.next() => {}
                () = running.work.notified() => idle_at = Instant::now() + IDLE,
                Some(()) = poll_fn(|it| has_change.poll(it, |it| changes.poll_next_unpin(it))) => {}
                () = &mut timer => if Instant::now() >= idle_at {
                    if self.retire() {
                        return Ok(());
                    }
                    // On the beat, with all the others.
                    idle_at = running.context.raft_groups.beat().next(IDLE);
                },
            }
        }
    }

    /// Starts what is to be done. Returns the takes that have their result, and the write that is to begin.
    fn step(
        &mut self,
        state: &mut State,
        catalog: &Catalog,
    ) -> (Turn, Option<(TableWrite, Commit<'a>)>) {
        let (now, running) = (Instant::now(), self.running);
        if std::mem::take(&mut state.has_imported_counts) {
            (self.counts, self.warnings) = (state.group.counts(), Warnings::new(&state.group));
        }
        let access = catalog.access();
        // An older gateway does not name the members that join.
        if std::mem::replace(&mut self.access_version, access.version()) != access.version()
            && running.context.auth == Mode::Enforce
            && catalog.protocol() >= FOURTH
        {
            state.group.end_revoked_members(&running.name, access);
        }
        state
            .group
            .tick(|topic, number| running.context.rack_of(topic, number));
        let has_room = self.writes.has_room();
        let turn = match has_room {
            true => state.takers.serve(&mut state.group),
            false => Turn::default(),
        };
        self.feed.start(state, catalog);
        let is_due = has_room && state.group.has_changes() && {
            let lazy_write = *self.lazy_write.get_or_insert(now + LAZY);
            let is_awaited = turn.has_leased || !turn.served.is_empty();
            state.awaited > state.writes || is_awaited || now >= lazy_write
        };
        let write = is_due.then(|| self.write(state, turn.has_leased));
        (turn, write)
    }

    /// When to take the next step, if nothing else happens.
    fn next_due(&mut self, state: &mut State) -> Option<Instant> {
        let (now, running) = (Instant::now(), self.running);
        let next_warning = self.warnings.log(&running.name, &state.group, now);
        let is_held_back = !state.takers.is_empty() && state.group.holds_back();
        let left = state
            .group
            .next_deadline_ms()
            .map(|it| Duration::from_millis(it.unsigned_abs()));
        let needs_room = self
            .lazy_write
            .into_iter()
            .chain(state.takers.next_release());
        left.map(|left| now + left.min(SLEEP_MAX))
            .into_iter()
            .chain(needs_room.filter(|_| self.writes.has_room()))
            .chain(next_warning)
            .chain(is_held_back.then(|| now + RECONSIDER))
            .min()
    }

    /// Responds after the newest write under way that `is_needed`, or at once.
    fn respond_after(&mut self, served: Vec<Served>, is_needed: fn(&Commit<'a>) -> bool) {
        if let Some(commit) = self.writes.iter_mut().rfind(|it| is_needed(it)) {
            commit.served.extend(served);
            return;
        }
        self.respond(served);
    }

    fn respond(&self, served: Vec<Served>) {
        for served in served {
            served.send(self.running);
        }
    }

    fn write(&mut self, state: &mut State, has_leases: bool) -> (TableWrite, Commit<'a>) {
        let (tenure, running) = (self.tenure, self.running);
        assert!(!running.is_broken(), "half a change must not be committed");
        let write = TableWrite {
            group: running.name.clone(),
            rows: state.group.changes(),
        };
        state.writes += 1;
        let number = state.writes;
        self.lazy_write = None;
        let counts = [self.counts, state.group.counts()];
        self.counts = state.group.counts();
        let (activity, exists) = (state.group.take_activity(), state.group.exists());
        let (now_ms, has_stages) = (state.group.wall_ms(), state.group.has_stages());
        let report = move || {
            if has_stages {
                running.context.staged.notify_one();
            }
            let metrics = running.context.metrics.consumer_groups();
            metrics.count(&running.name, &counts);
            let histories = &tenure.histories;
            histories.note(&running.name, now_ms, &counts, &activity, exists);
        };
        let commit = Commit {
            number,
            has_leases,
            served: Vec::new(),
            report: Box::new(report),
        };
        (write, commit)
    }

    /// Takes the consumer group out of its tenure, if it is idle and no call has it.
    fn retire(&self) -> bool {
        let mut all = self.tenure.running.locked();
        // The tenure has it, and this task.
        let is_idle = Arc::strong_count(self.running) == 2
            && self.writes.is_empty()
            && self.running.with_state(|state, _| state.group.is_idle());
        is_idle && all.remove(&self.running.name).is_some()
    }
}
