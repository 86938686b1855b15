//! Delivers one record: waits for its turn, sends it, and judges the response.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use http::{
    Response,
    header::{DATE, HeaderName, LOCATION, RETRY_AFTER},
};
use kelda_client::{Job, JobContext, JobRecord, Verdict};
use kelda_server::telemetry::clock;
use prost_types::Timestamp;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::{
    credentials::{Credentials, Reloaded},
    message::{Message, MessageOptions, Source},
    outcome::Outcome,
    pace::Pace,
    parse,
    receiver::{Fault, Receiver},
};
use crate::{
    commands::{
        consume::decoder::{Decoder, Version},
        worker::{Attempts, Control},
    },
    failure::Failure,
    output::write_stderr,
    parse::format::Located,
};

/// The warning about a receiver that cannot be reached is repeated after this time.
const WARNING_PAUSE: Duration = Duration::from_secs(60);
/// Most topics whose time of creation is kept.
const TOPICS_MAX: usize = 1000;
/// A shorter text is no secret, and may be part of any word.
const SECRET_BYTES_MIN: usize = 8;

pub(super) struct Handler {
    pub(super) receiver: Receiver,
    pub(super) credentials: Reloaded,
    pub(super) options: MessageOptions,
    pub(super) reject_statuses: Vec<u16>,
    /// Whether it pauses while every record fails.
    pub(super) slows_down: bool,
    /// How long a record waits for a connection before the worker fails. None: for ever.
    pub(super) patience: Option<Duration>,
    pub(super) decoder: Decoder,
    pub(super) attempts: Attempts,
    pub(super) control: Control,
    pub(super) shared: Shared,
}

/// The state that the deliveries of a worker share.
pub(super) struct Shared {
    pace: Mutex<Pace>,
    succeeded: Notify,
    /// When each topic was created, by its id.
    created: Mutex<HashMap<u64, Timestamp>>,
    /// During an outage of the receiver: when the last warning was written.
    warned_at: Mutex<Option<Instant>>,
}

impl Shared {
    pub(super) fn new() -> Self {
        Self {
            pace: Mutex::new(Pace::new(Instant::now())),
            succeeded: Notify::new(),
            created: Mutex::default(),
            warned_at: Mutex::default(),
        }
    }

    async fn turn(&self, is_first: bool) {
        loop {
            // Before the look, so that no success is missed.
            let succeeded = self.succeeded.notified();
            let admitted = lock(&self.pace).admit(is_first, Instant::now());
            let Err(start) = admitted else { return };
            // Either is a reason to look again.
            let _ = timeout_at(start, succeeded).await;
        }
    }
}

impl Handler {
    pub(super) async fn handle(self: Arc<Self>, job: Job, context: JobContext) -> Verdict {
        let source = Box::pin(self.source(&job, &context));
        let verdict = match self.control.with_schema(&context, source).await {
            Ok(Some(source)) => match Message::new(&source, &self.options) {
                Ok(message) => {
                    match Box::pin(self.deliver(&message, &job.records[0], &context)).await {
                        Ok(verdict) => verdict,
                        Err(unsent) => return unsent,
                    }
                }
                Err(detail) => Verdict::Reject {
                    detail: parse::detail(&detail, &[]),
                },
            },
            Ok(None) => Verdict::nack("a topic that the broker does not show"),
            Err(verdict) => return verdict,
        };
        self.attempts.note(&job, &context, &verdict).await;
        verdict
    }

    /// None if the topic has been deleted, or its grant removed.
    async fn source<'a>(
        &'a self,
        job: &'a Job,
        context: &JobContext,
    ) -> Result<Option<Source<'a>>, Failure> {
        let (delivered, id) = (&job.records[0], context.topic_id());
        let Some(created) = self.created(&job.topic, id).await? else {
            return Ok(None);
        };
        let version = Version {
            topic_id: Some(id),
            number: context.schema_version(),
        };
        let mut batch = self.decoder.batch(&job.topic, version);
        Ok(Some(Source {
            located: Located {
                topic: &job.topic,
                partition: job.partition,
                offset: delivered.offset,
                record: &delivered.record,
            },
            attempt: delivered.attempt,
            created,
            is_typed: version.number != 0,
            decoded: batch.decode(&delivered.record).await?,
        }))
    }

    async fn created(&self, topic: &str, id: u64) -> Result<Option<Timestamp>, Failure> {
        if let Some(created) = lock(&self.shared.created).get(&id) {
            return Ok(Some(*created));
        }
        // An older broker sends no id with its records.
        let topic = self.decoder.describe(topic).await?;
        let Some(topic) = topic.filter(|it| it.id == id || id == 0) else {
            return Ok(None);
        };
        let (created, mut known) = (
            topic.create_time.unwrap_or_default(),
            lock(&self.shared.created),
        );
        if known.len() >= TOPICS_MAX {
            known.clear();
        }
        known.insert(topic.id, created);
        Ok(Some(created))
    }

    /// Makes one attempt. An error is the verdict for a record that it has not sent.
    async fn deliver(
        &self,
        message: &Message,
        delivered: &JobRecord,
        context: &JobContext,
    ) -> Result<Verdict, Verdict> {
        let (since, is_first) = (Instant::now(), delivered.attempt == 1);
        let ttl = delivered
            .record
            .ttl_ms
            .map(|ms| Duration::from_millis(ms.unsigned_abs()));
        loop {
            tokio::select! {
                // Both only wait. After the stop signal, a nack costs no attempt.
                biased;
                _ = context.stopped() => return Err(Verdict::nack("the worker stops")),
                () = self.shared.turn(is_first && self.slows_down) => {}
            }
            if ttl.is_some_and(|ttl| since.elapsed() > ttl) {
                // The queue drops it.
                return Err(Verdict::nack("its time to live has passed"));
            }
            let credentials = self.credentials.get();
            let headers = message.headers(&credentials, clock::now_ms() / 1000);
            let response = tokio::select! {
                // A request that is cancelled closes its connection.
                biased;
                response = Box::pin(self.receiver.post(&headers, &message.body)) => response,
                () = self.control.killed() => return Err(Verdict::Stop),
                _ = context.lost() => return Ok(Verdict::nack("a lost lease")),
            };
            let cause = match response {
                Ok(response) => {
                    return Ok(self.judge(&response, &credentials, delivered.attempt).await);
                }
                Err(Fault::Unanswered(detail)) => {
                    self.count_failure(is_first);
                    return Ok(Verdict::nack(detail));
                }
                Err(Fault::Unreachable(cause)) => cause,
            };
            if self.patience.is_some_and(|it| since.elapsed() >= it) {
                let doing = format!("cannot reach {}", self.receiver.origin);
                return Err(self.control.stop(Failure::failed(cause), &doing));
            }
            self.wait_for_receiver(&cause);
        }
    }

    fn wait_for_receiver(&self, cause: &str) {
        lock(&self.shared.pace).hold(None, Instant::now());
        let mut warned_at = lock(&self.shared.warned_at);
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
            *warned_at = Some(Instant::now());
            let origin = &self.receiver.origin;
            write_stderr(&format!(
                "warning: records wait, and use no attempts: cannot reach {origin}: {cause}"
            ));
        }
    }

    fn count_failure(&self, is_first: bool) {
        if lock(&self.shared.pace).fail(is_first) && self.slows_down {
            write_stderr(
                "warning: every record fails, so the worker slows down until one succeeds: check the receiver, --to and the secrets",
            );
        }
    }

    async fn judge(
        &self,
        response: &Response<Vec<u8>>,
        credentials: &Credentials,
        attempt: u32,
    ) -> Verdict {
        let origin = &self.receiver.origin;
        if lock(&self.shared.warned_at).take().is_some() {
            write_stderr(&format!("note: {origin} responds again"));
        }
        let is_to_blame = lock(&self.shared.pace).is_record_to_blame(attempt);
        let outcome = Outcome::of(response.status(), &self.reject_statuses, is_to_blame);
        if outcome == Outcome::Accepted {
            lock(&self.shared.pace).succeed();
            self.shared.succeeded.notify_waiters();
            return Verdict::Ack;
        }
        let detail = self.detail(response, credentials);
        let asked = header(response, &RETRY_AFTER)
            .and_then(|it| parse::retry_after(it, header(response, &DATE), clock::now()));
        match outcome {
            Outcome::Gone => {
                // Other deliveries must not start before the member has stopped them.
                lock(&self.shared.pace).hold(None, Instant::now());
                let failure = Failure::failed(format!(
                    "{detail}; the records stay in the queue: correct --to, or give --reject-status 410"
                ));
                return self
                    .control
                    .stop(failure, &format!("{origin} wants no more requests"));
            }
            Outcome::Rejected => return Verdict::Reject { detail },
            Outcome::Busy => lock(&self.shared.pace).hold(asked, Instant::now()),
            _ => self.count_failure(attempt == 1),
        }
        match asked {
            _ if outcome == Outcome::Refused => Verdict::Reject { detail },
            // A short wait that is asked for again and again must not use up the attempts sooner.
            Some(asked) => {
                Verdict::nack_after(detail, asked.max(self.attempts.delay(attempt).await))
            }
            None => Verdict::nack(detail),
        }
    }

    /// The status and the start of the body, for the log and the dead letter.
    fn detail(&self, response: &Response<Vec<u8>>, credentials: &Credentials) -> String {
        let status = response.status();
        let mut text = format!("HTTP {}{}", status.as_u16(), self.receiver.via);
        if let Some(location) = header(response, &LOCATION).filter(|_| status.is_redirection()) {
            text.push_str(&format!(" to {location}, which is not followed"));
        }
        if !response.body().trim_ascii().is_empty() {
            text.push_str(&format!(": {}", String::from_utf8_lossy(response.body())));
        }
        let secrets = credentials
            .secret_values()
            .chain(self.receiver.secret_values());
        let secrets = secrets.filter(|it| it.len() >= SECRET_BYTES_MIN);
        parse::detail(&text, &Vec::from_iter(secrets.map(str::to_owned)))
    }
}

fn header<'a>(response: &'a Response<Vec<u8>>, name: &HeaderName) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}
