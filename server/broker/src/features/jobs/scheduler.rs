//! Runs the schedules of the homes that this node leads, with a task for each.
//!
//! A tick is a transaction whose decision also advances the schedule's row, if that is unchanged. So after any failure, the row
//! alone says whether a tick has its job.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::{
    Client,
    auth::{Authenticator, Authorizer, Mode},
};
use kelda_machine::transaction::{RowChange, format_id};
use kelda_proto::{
    internal::v1::{
        SchedulesRequest, SchedulesResponse, TransactionPlan, home_request, home_response::Answer,
        schedules_request::Call,
    },
    v1::ErrorReason,
};
use kelda_telemetry::Metrics;
use kelda_types::{TopicId, access::Principal, lock::Locked as _};
use tokio::{
    sync::{Notify, Semaphore, oneshot},
    time::{sleep, timeout},
};

use super::{
    config, creator,
    store::{self, Row},
    timetable::Timetable,
    without_item,
};
use crate::{
    Error, Quotas, Throttle, TransactionError, Transactions, Visibility,
    directory::lookup::TopicLookup,
    error::ScheduleError,
    timing::POLL_INTERVAL,
    transactions::{Resident, Tenure},
};

/// A task wakes this often, since the wall clock may jump, and its topic may be deleted.
const SLEEP_MAX: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// A tick that waits longer for an earlier job fails, so that the schedule shows the cause.
const QUIET_WAIT: Duration = Duration::from_secs(1);
/// The topics of a home are spread over lanes, so that one without a leader holds up few others.
const LANES: usize = 31;
const TICKS_PER_LANE: usize = 16;

/// See the module.
#[derive(Clone)]
pub(crate) struct Scheduler {
    pub(crate) lookup: Arc<TopicLookup>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) authenticator: Option<Arc<Authenticator>>,
}

/// Its memory for one tenure.
struct Tasks {
    /// By the key of their rows.
    running: Mutex<HashMap<Bytes, Arc<Task>>>,
    /// One change at a time keeps the limits exact.
    changing: Arc<tokio::sync::Mutex<()>>,
    lanes: [Semaphore; LANES],
}

#[derive(Default)]
struct Task {
    changed: Notify,
    failure: Mutex<String>,
    /// Not known at first, and after a tick has failed.
    is_last_job_visible: AtomicBool,
}

impl Default for Tasks {
    fn default() -> Self {
        Self {
            running: Mutex::default(),
            changing: Arc::default(),
            lanes: std::array::from_fn(|_| Semaphore::new(TICKS_PER_LANE)),
        }
    }
}

impl Resident for Scheduler {
    fn start(self: Arc<Self>, tenure: &Arc<Tenure>) {
        for (key, _) in tenure.rows(store::PREFIX.as_bytes()) {
            self.wake(tenure, key);
        }
    }

    fn serve<'a>(
        &'a self,
        tenure: &'a Arc<Tenure>,
        call: &'a home_request::Call,
    ) -> Option<BoxFuture<'a, Result<Option<Answer>, Error>>> {
        let home_request::Call::Schedules(request) = call else {
            return None;
        };
        Some(
            self.respond(tenure, request)
                .map(|it| Ok(Some(Answer::Schedules(it?))))
                .boxed(),
        )
    }
}

impl Scheduler {
    async fn respond(
        &self,
        tenure: &Arc<Tenure>,
        request: &SchedulesRequest,
    ) -> Result<SchedulesResponse, Error> {
        tenure.confirm().await?;
        let tasks = tenure.state::<Tasks>();
        let (topic, name) = match &request.call {
            Some(Call::Put(it)) => (it.topic.clone(), it.name.clone()),
            Some(Call::Pause(it)) => (it.topic.clone(), it.name.clone()),
            Some(Call::Delete(it)) => (it.topic.clone(), it.name.clone()),
            Some(Call::List(list)) => {
                let mut schedules = store::list(tenure, &self.lookup.catalog(), list)?;
                let running = tasks.running.locked();
                for schedule in &mut schedules {
                    if let Some(task) = running.get(&store::key(&schedule.topic, &schedule.name)) {
                        schedule.failure.clone_from(&task.failure.locked());
                    }
                }
                return Ok(SchedulesResponse {
                    schedules,
                    ..Default::default()
                });
            }
            None => return Err(Error::invalid("call", "must be given")),
        };
        let turn = Arc::clone(&tasks.changing).lock_owned().await;
        let (scheduler, home, request) = (self.clone(), Arc::clone(tenure), request.clone());
        let (respond, response) = oneshot::channel();
        // A caller that goes away must not leave a row without its task.
        tenure.spawn(async move {
            let outcome = loop {
                let catalog = scheduler.lookup.catalog();
                match store::change(&home, &catalog, (&topic, &name), &request).await {
                    Err(error) if is_outdated(&error) && !respond.is_closed() => {
                        sleep(POLL_INTERVAL).await;
                    }
                    outcome => break outcome,
                }
            };
            if outcome.as_ref().is_ok_and(|it| !it.is_foreign) {
                scheduler.wake(&home, store::key(&topic, &name));
            }
            drop((turn, respond.send(outcome)));
        });
        response.await.unwrap_or(Err(Error::NotReady))
    }

    /// Lets the task of a row read it again, or starts one.
    fn wake(&self, tenure: &Arc<Tenure>, key: Bytes) {
        let tasks = tenure.state::<Tasks>();
        let mut running = tasks.running.locked();
        if let Some(task) = running.get(&key) {
            return task.changed.notify_one();
        }
        let task = Arc::clone(running.entry(key.clone()).or_default());
        tenure.spawn(self.clone().run(Arc::clone(tenure), key, task));
    }

    async fn run(self, tenure: Arc<Tenure>, key: Bytes, task: Arc<Task>) {
        let (tasks, mut delay) = (tenure.state::<Tasks>(), RETRY_DELAY);
        loop {
            let value = {
                // Under this lock, a put that follows a delete either is seen here or starts a new task.
                let mut running = tasks.running.locked();
                let Some(value) = tenure.row(&key) else {
                    running.remove(&key);
                    return;
                };
                value
            };
            // Boxed, as most tasks only sleep.
            let pause = match self.step(&tenure, &task, key.clone(), value).boxed().await {
                Ok(pause) => {
                    delay = RETRY_DELAY;
                    pause
                }
                Err(error)
                    if is_outdated(&error) || error.reason() == ErrorReason::OutcomeUnknown =>
                {
                    RETRY_DELAY
                }
                Err(error) => {
                    self.note_failure(&task, &key, error);
                    delay = RETRY_DELAY_MAX.min(2 * delay);
                    delay
                }
            };
            if timeout(pause, task.changed.notified()).await.is_ok() {
                task.failure.locked().clear();
            }
        }
    }

    /// Does what is due, and returns the time until the next step.
    async fn step(
        &self,
        tenure: &Arc<Tenure>,
        task: &Task,
        key: Bytes,
        value: Bytes,
    ) -> Result<Duration, Error> {
        let mut row = Row::decode(value.clone())?;
        if row.is_orphan(&self.lookup.catalog()) {
            tenure
                .write(vec![RowChange::delete(key).expecting(Some(value))])
                .await?;
            return Ok(Duration::ZERO);
        }
        let due_ms = row.schedule.next_tick_time_ms.unwrap_or(i64::MAX);
        if let left_ms @ 1.. = due_ms.saturating_sub(tenure.now_ms()) {
            if config::is_ahead(&row.schedule, tenure.now_ms()) {
                let rule = "lies further ahead than its timetable allows, since a clock was wrong: correct the clock, or run kelda schedule resume";
                return Err(Error::invalid("next_tick_time_ms", rule));
            }
            return Ok(SLEEP_MAX.min(Duration::from_millis(left_ms.cast_unsigned())));
        }
        if !task.is_last_job_visible.load(Relaxed) {
            // This job must not overtake an earlier one.
            for id in tenure.commits_of(&key, &row.schedule.topic) {
                let ended = timeout(QUIET_WAIT, tenure.ended(id)).await;
                ended.map_err(|_| ScheduleError::EarlierJobWaits { id: format_id(id) })??;
            }
        }
        let tasks = tenure.state::<Tasks>();
        let _permit = tasks.lanes[row.topic_id as usize % LANES].acquire().await;
        let (schedule, now_ms) = (&mut row.schedule, tenure.now_ms());
        let config = schedule.config.get_or_insert_default();
        let step = Timetable::new(config, now_ms)?.step(config, due_ms, now_ms);
        schedule.next_tick_time_ms = step.next_ms;
        schedule.last_tick_time_ms = step.tick_ms.or(schedule.last_tick_time_ms);
        schedule.last_skip_time_ms = step.skipped_ms.or(schedule.last_skip_time_ms);
        schedule.job_count = schedule
            .job_count
            .saturating_add(step.tick_ms.is_some().into());
        let advance = vec![RowChange::put(key, row.encode()).expecting(Some(value))];
        if let Some(tick_ms) = step.tick_ms {
            let plan = self.prepare(&row, tick_ms, now_ms).await?;
            let outcome = tenure.run(plan, advance).await;
            task.is_last_job_visible.store(outcome.is_ok(), Relaxed);
            outcome?;
            task.failure.locked().clear();
            self.metrics.schedules().appended();
        } else {
            tenure.write(advance).await?;
        }
        if step.skipped_ms.is_some() {
            self.metrics.schedules().skipped();
        }
        Ok(Duration::ZERO)
    }

    /// Checks a job as if the creator produced it now.
    async fn prepare(
        &self,
        row: &Row,
        tick_ms: i64,
        now_ms: i64,
    ) -> Result<TransactionPlan, Error> {
        let schedule = &row.schedule;
        // After a restart, this waits for the current grants.
        self.lookup
            .find_topic(&schedule.topic, Some(TopicId(row.topic_id)))
            .await?;
        if let Some(authenticator) = &self.authenticator
            && authenticator.mode() == Mode::Enforce
        {
            creator::check_credentials(schedule, authenticator)?;
            creator::check_rights(schedule, self.lookup.catalog().access(), now_ms)?;
        }
        let principal = Principal::parse(creator::name(schedule)).ok();
        let (caller, client) = (Authorizer::unrestricted(), Client::default());
        let throttle = Throttle::new(&self.quotas, &client, principal.as_ref());
        throttle.admit_request()?;
        let job = config::job(schedule, row.topic_id, tick_ms);
        let mut plan = self
            .transactions
            .prepare(&caller, &throttle, &client, job)
            .await?;
        creator::name(schedule).clone_into(&mut plan.principal);
        Ok(plan)
    }

    fn note_failure(&self, task: &Task, key: &[u8], error: Error) {
        self.metrics.schedules().failed();
        let mut failure = task.failure.locked();
        if failure.is_empty() {
            let schedule = String::from_utf8_lossy(&key[store::PREFIX.len()..]);
            // The message may quote the record.
            let reason = error.reason().as_str_name();
            tracing::warn!(%schedule, reason, "a schedule cannot append its job: see kelda schedule list");
        }
        // Callers with any rights will read it.
        *failure = Visibility::none().redact(without_item(error)).to_string();
    }
}

/// Whether the row has changed since it was read.
fn is_outdated(error: &Error) -> bool {
    matches!(error, Error::Transaction(TransactionError::RowChanged))
}
