//! Uploads the records of tiered partitions, and then frees their disk space (ADR 0062).
//!
//! One task checks the tiered logs of the node, and starts at most two jobs for each: `pipeline.rs` uploads on the leader, and
//! `local.rs` gives up uploaded records on every replica. The task itself never waits for the store or for a commit.

pub(crate) mod compare;
mod cut;
pub(crate) mod local;
mod objects;
mod pace;
mod pipeline;
pub(crate) mod search;
pub(crate) mod status;
mod verify;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_consensus::{Groups, PartitionView};
use kelda_machine::topic_config::Effective;
use kelda_storage::{Search, Storage};
use kelda_types::Offset;
use tokio::{
    sync::{Semaphore, watch},
    task::{JoinSet, coop::consume_budget},
    time::{Instant, sleep},
};

use self::{
    local::{Inputs, Pressure},
    objects::Failure,
    pace::{Budget, Job},
    status::Status,
};
use super::{Tier, history, rate::RateLimit};
use crate::{
    directory::{self, Directory},
    log::{Log, Stopped},
};

/// Pause between two checks while a Raft group is awake. It grows by as much again for every so many logs.
const INTERVAL: Duration = Duration::from_millis(100);
const LOGS_PER_INTERVAL: usize = 1000;
/// The longest wait for a record to grow old, since the clock may be set meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(300);
/// Surveys and jobs of `local.rs` at a time.
const RELEASES_AT_ONCE: usize = 64;
/// A partition gets one short segment in so many intervals of retention.
const INTERVALS_PER_SHORT: u32 = 10;
/// A tight disk does not wait for that with this part of a segment.
const URGENT_PART: u64 = 16;
/// Uploads keep to their rate only while the disk has room for so many times the bytes that this may hold back.
const ROOM_FACTOR: f64 = 10.0;

struct Uploader {
    raft_groups: Groups,
    retention_interval: Duration,
    segment_bytes: u64,
    budget: Budget,
    releases: Arc<Semaphore>,
    jobs: JoinSet<()>,
}

/// Runs until the broker ends. It also runs without a store, so that the lag of uploads shows.
pub(crate) async fn run(
    tier: Arc<Tier>,
    mut directory: watch::Receiver<Arc<Directory>>,
    raft_groups: Groups,
    storage: Storage,
    retention_interval: Duration,
) {
    let segment_bytes = tier.config().map_or(1, |it| it.segment_bytes as u64);
    let upload_bytes = tier.config().map_or(0, |it| it.upload_bytes as u64);
    let rate = tier.config().map_or(0, |it| it.upload_bytes_per_second);
    let mut uploader = Uploader {
        raft_groups: raft_groups.clone(),
        retention_interval,
        segment_bytes,
        budget: Budget::new(
            upload_bytes,
            segment_bytes,
            RateLimit::new(&tier.traffic, rate),
        ),
        releases: Arc::new(Semaphore::new(RELEASES_AT_ONCE)),
        jobs: JoinSet::new(),
    };
    let _observed = status::observe(raft_groups.peers().metrics(), directory.clone());
    let mut lacking = raft_groups.peers().rooms().watch();
    let mut probes = tier.changes();
    let (mut listed, mut logs) = (Arc::new(Directory::default()), Vec::new());
    loop {
        let asleep = raft_groups.asleep();
        let now = Arc::clone(&directory.borrow_and_update());
        if !Arc::ptr_eq(&now, &listed) {
            logs = tiered_logs(&now);
            listed = now;
        }
        let has_logs = !logs.is_empty();
        let is_tight =
            |more_bytes| has_logs && local::is_tight(&storage, segment_bytes, more_bytes);
        let growth = logs.iter().map(|(log, _)| log.take_growth()).sum();
        tier.traffic.note_growth(growth, Instant::now());
        let margin = tier.traffic.recent_bytes(Instant::now()) * ROOM_FACTOR;
        let is_urgent = is_tight(margin as u64) || !lacking.borrow().is_empty();
        uploader.budget.rate.set_lifted(is_urgent);
        let wait = uploader.check_all(&logs, is_urgent && is_tight(0)).await;
        let is_idle = uploader.jobs.is_empty() && !raft_groups.peers().rooms().lacks_here();
        let interval = INTERVAL * (1 + logs.len() / LOGS_PER_INTERVAL) as u32;
        // All only watch.
        tokio::select! {
            goes_on = directory::changed(&mut directory) => if !goes_on { return },
            () = raft_groups.rest(interval, asleep.filter(|_| is_idle)), if has_logs => {}
            () = sleep(wait.min(WAIT_MAX).max(interval)), if wait < Duration::MAX => {}
            Ok(()) = lacking.changed() => {}
            Ok(()) = probes.changed() => {}
        }
    }
}

/// The replicas on this node of the topics that are or were tiered.
fn tiered_logs(directory: &Directory) -> Vec<(Arc<Log>, Effective)> {
    let mut logs = Vec::new();
    for topic in directory.topics().filter(|it| it.topic.was_tiered()) {
        let here = directory::logs(topic).into_iter();
        logs.extend(here.map(|log| (Arc::clone(log), topic.config)));
    }
    logs
}

impl Uploader {
    /// Starts the jobs that are due. Returns the time until the next one, if nothing changes; so do the checks below.
    async fn check_all(&mut self, logs: &[(Arc<Log>, Effective)], is_tight: bool) -> Duration {
        while self.jobs.try_join_next().is_some() {}
        let lacking = self.raft_groups.peers().rooms().watch().borrow().clone();
        let mut wait = Duration::MAX;
        for (log, config) in logs {
            consume_budget().await;
            let pressure = log
                .may_lead()
                .then(|| Pressure::on(log, &lacking, is_tight));
            if pressure.is_some() && log.begin_survey() {
                let (log, releases) = (Arc::clone(log), Arc::clone(&self.releases));
                let surveying = async move { history::survey(&log, &releases).await };
                self.jobs.spawn(surveying.boxed());
            }
            wait = wait.min(self.check_local(log, config, pressure));
            match pressure.filter(|_| config.tiered) {
                Some(pressure) => wait = wait.min(self.check_upload(log, config, pressure).await),
                None => log.uploads().note_nothing_due(),
            }
        }
        wait
    }

    async fn check_upload(
        &mut self,
        log: &Arc<Log>,
        config: &Effective,
        pressure: Pressure,
    ) -> Duration {
        let (view, pending) = (log.raft_group.view(), log.pending_bytes());
        let is_whole = pending >= self.segment_bytes || pipeline::is_page_due(log);
        let is_pressed = pressure != Pressure::None;
        log.uploads().is_pressed = is_pressed;
        let spacing = self.retention_interval.min(WAIT_MAX) * INTERVALS_PER_SHORT;
        let wait = if is_whole || is_pressed && pending > self.segment_bytes / URGENT_PART {
            Duration::ZERO
        } else if view.upload_from() >= view.end {
            Duration::MAX
        } else {
            let is_needed =
                is_pressed || config.local_retention_bytes.is_some_and(|it| pending > it);
            let left = match is_needed {
                true => Duration::ZERO,
                false => local::time_left(log, config, oldest_pending(log, &view).await),
            };
            left.max(log.uploads().shorts.wait(spacing, Instant::now()))
        };
        if !wait.is_zero() {
            log.uploads().note_nothing_due();
            return wait;
        }
        log.uploads().note_due(view.upload_from()..view.end);
        let (uploaded, budget) = (Arc::clone(log), self.budget.clone());
        let uploading = async move {
            let until = if is_whole { Offset(0) } else { view.end };
            pipeline::upload(&uploaded, &budget, until).await?;
            if !is_whole {
                uploaded.uploads().shorts.take(spacing, Instant::now());
            }
            Ok::<_, Failure>(())
        };
        self.start(log, |it| &mut it.uploading, uploading.boxed())
    }

    /// Only a leader has a `pressure`.
    fn check_local(
        &mut self,
        log: &Arc<Log>,
        config: &Effective,
        pressure: Option<Pressure>,
    ) -> Duration {
        let view = log.raft_group.view();
        let inputs = pressure.map(|pressure| Inputs::new(&view, config, pressure));
        let wait = inputs.map_or(Duration::MAX, |it| {
            it.wait(log, &view, self.retention_interval)
        });
        let inputs = inputs.filter(|_| wait.is_zero());
        if inputs.is_none() && log.raft_group.releasable() <= view.keep_from.offset {
            log.uploads().releasing.forget_failures();
            return wait;
        }
        let (released, releases) = (Arc::clone(log), Arc::clone(&self.releases));
        let releasing = async move {
            let _turn = releases.acquire().await;
            let raised = match inputs {
                Some(inputs) => local::apply_retention(&released, inputs).await,
                None => Ok(()),
            };
            local::release(&released).await.and(raised)
        };
        self.start(log, |it| &mut it.releasing, releasing.boxed())
    }

    /// Starts a job, unless it runs or has just failed. It ends with its replica.
    fn start(
        &mut self,
        log: &Arc<Log>,
        job: fn(&mut Status) -> &mut Job,
        work: BoxFuture<'static, Result<(), Failure>>,
    ) -> Duration {
        if let Err(wait) = job(&mut log.uploads()).begin(Instant::now()) {
            return wait;
        }
        let log = Arc::clone(log);
        self.jobs.spawn(async move {
            let mut stopped = log.stopped();
            // The sweep deletes an object whose commit is dropped here.
            let failure = tokio::select! {
                biased;
                _ = stopped.wait_for(|it| *it != Stopped::No) => return,
                result = work => result.err(),
            };
            if matches!(failure, Some(Failure::Store(_))) {
                log.tier().note_failure();
            }
            let error = failure.map(|error| error.to_string());
            let is_news = job(&mut log.uploads()).end(error.clone(), Instant::now());
            if let Some(error) = error.filter(|_| is_news) {
                tracing::warn!(topic = log.topic, partition = log.number.0, %error, "records of a tiered topic must stay on the disk for now: run kelda doctor");
            }
        }.boxed());
        Duration::ZERO
    }
}

/// The append time of the first record that is not uploaded.
async fn oldest_pending(log: &Log, view: &PartitionView) -> i64 {
    let (from, known) = (view.upload_from(), log.uploads().oldest_pending);
    if let Some((_, appended_ms)) = known.filter(|(at, _)| *at == from) {
        return appended_ms;
    }
    let raft_group = &log.raft_group;
    let row = raft_group.store().find(Search::Contains(from)).await;
    // Without a row the upload is due, and reports the damage.
    let appended_ms = row.ok().flatten().map_or(0, |row| {
        raft_group.appended_at(&row, raft_group.group().now_ms())
    });
    log.uploads().oldest_pending = Some((from, appended_ms));
    appended_ms
}
