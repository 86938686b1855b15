//! Writes the records of a member to standard output, or to a command.

use std::{
    io::{self, ErrorKind, Write as _},
    sync::{Arc, OnceLock},
    time::Duration,
};

use kelda_client::{Job, JobContext, Verdict};
use tokio::{task::spawn_blocking, time::sleep};

use super::{
    Form,
    decoder::{Decoder, Version},
    exec::Exec,
    view::{Delivery, cause_name},
};
use crate::{failure::Failure, parse::format::Located};

/// How long a job that should stop still waits for its schema.
const SCHEMA_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct Handler {
    form: Form,
    decoder: Decoder,
    pub(super) exec: Option<Exec>,
    /// Why it has stopped the member.
    failure: OnceLock<Failure>,
}

impl Handler {
    pub(super) fn new(form: Form, decoder: Decoder, exec: Option<Exec>) -> Self {
        Self {
            form,
            decoder,
            exec,
            failure: OnceLock::new(),
        }
    }

    pub(super) async fn handle(self: Arc<Self>, job: Job, context: JobContext) -> Verdict {
        let is_stuck = async {
            context.stopped().await;
            sleep(SCHEMA_WAIT_MAX).await;
        };
        let text = tokio::select! {
            // Both only wait and ask.
            biased;
            text = self.text(&job, &context) => match text {
                Ok(text) => text,
                Err(failure) => return self.stop(failure, "cannot get the schema"),
            },
            () = is_stuck => return Verdict::nack("no broker has told the schema"),
        };
        let Some(exec) = &self.exec else {
            return match print(text).await {
                Ok(()) => Verdict::Ack,
                // Like `head`, which has what it wanted.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => Verdict::Stop,
                Err(error) => self.stop(error, "cannot write to standard output"),
            };
        };
        let verdict = exec.run(&job, &context, text).await;
        verdict.unwrap_or_else(|error| self.stop(error, "cannot run the command"))
    }

    pub(super) fn result(&self) -> Result<(), Failure> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    async fn text(&self, job: &Job, context: &JobContext) -> Result<Vec<u8>, Failure> {
        let version = Version {
            topic_id: Some(context.topic_id()),
            number: context.schema_version(),
        };
        let mut batch = self.decoder.batch(&job.topic, version);
        let mut text = Vec::new();
        for delivered in &job.records {
            let located = Located {
                topic: &job.topic,
                partition: job.partition,
                offset: delivered.offset,
                record: &delivered.record,
            };
            let delivery = Delivery {
                attempt: delivered.attempt,
                last_cause: context.last_cause(delivered.offset).and_then(cause_name),
            };
            let decoded = batch.decode(&delivered.record).await?;
            self.form
                .write(&located, decoded.as_ref(), Some(delivery), &mut text);
        }
        Ok(text)
    }

    fn stop(&self, error: impl Into<Failure>, doing: &str) -> Verdict {
        self.failure.get_or_init(|| error.into().context(doing));
        Verdict::Stop
    }
}

/// Writes on another thread, so that heartbeats go on while the reader stands still.
async fn print(text: Vec<u8>) -> io::Result<()> {
    let write = move || {
        let mut stdout = io::stdout().lock();
        stdout.write_all(&text).and_then(|()| stdout.flush())
    };
    spawn_blocking(write).await?
}
