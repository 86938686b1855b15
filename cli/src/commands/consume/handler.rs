//! Writes the records of a member to standard output, or to a command.

use std::{
    io::{self, ErrorKind, Write as _},
    sync::Arc,
};

use kelda_client::{Job, JobContext, Output, Verdict};
use kelda_task::spawn_blocking;

use super::{
    Form,
    decoder::{Decoder, Version},
    exec::Exec,
    view::{Delivery, cause_name},
};
use crate::{commands::worker::Control, failure::Failure, parse::format::Located};

pub(super) struct Handler {
    form: Form,
    decoder: Decoder,
    exec: Option<Exec>,
    pub(super) control: Control,
}

impl Handler {
    pub(super) fn new(form: Form, decoder: Decoder, exec: Option<Exec>) -> Self {
        Self {
            form,
            decoder,
            exec,
            control: Control::default(),
        }
    }

    /// Returns the outputs of a job that is done, and otherwise its verdict.
    pub(super) async fn handle(
        self: Arc<Self>,
        job: Job,
        context: JobContext,
    ) -> Result<Vec<Output>, Verdict> {
        let text = self.text(&job, &context);
        let text = self.control.with_schema(&context, text).await?;
        let Some(exec) = &self.exec else {
            return match print(text).await {
                Ok(()) => Ok(Vec::new()),
                // Like `head`, which has what it wanted.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => Err(Verdict::Stop),
                Err(error) => Err(self.control.stop(error, "cannot write to standard output")),
            };
        };
        let result = exec.run(&job, &context, text, &self.control).await;
        result.map_err(|error| self.control.stop(error, "cannot run the command"))?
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
}

/// Writes on another thread, so that heartbeats go on while the reader stands still.
async fn print(text: Vec<u8>) -> io::Result<()> {
    let write = move || {
        let mut stdout = io::stdout().lock();
        stdout.write_all(&text).and_then(|()| stdout.flush())
    };
    spawn_blocking(write).await?
}
