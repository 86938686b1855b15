//! `--exec`: runs the command for a job, and judges how it has ended.

use std::{
    ffi::OsStr,
    io,
    os::unix::{ffi::OsStrExt as _, process::ExitStatusExt as _},
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};

use kelda_client::{Job, JobContext, Output, Verdict};
use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use super::{
    group::{Ack, GroupOptions},
    outputs::OutputTopic,
    startable::{self, Startable},
    view::cause_name,
    watchdog::Watchdog,
};
use crate::{
    commands::worker::{Attempts, Control, Membership},
    interrupt::SETTLE_MAX,
    trace::TraceContext,
};

/// Longest key in the environment of a command; a much longer one would keep the command from starting.
const KEY_BYTES_MAX: usize = 4096;

pub(super) struct Exec {
    command: String,
    ignores_status: bool,
    reject_status: Option<i32>,
    time_limit: Duration,
    attempts: Attempts,
    startable: Startable,
    output: Option<OutputTopic>,
    watchdog: Watchdog,
}

impl Exec {
    pub(super) fn new(
        command: &str,
        options: &GroupOptions,
        membership: &Membership,
        attempts: Attempts,
        output: Option<OutputTopic>,
    ) -> io::Result<Self> {
        Ok(Self {
            command: command.to_owned(),
            ignores_status: options.ack == Some(Ack::Auto),
            reject_status: options.reject_status,
            time_limit: options.exec_time_limit(membership),
            attempts,
            startable: Startable::default(),
            output,
            watchdog: Watchdog::start()?,
        })
    }

    /// Fails if the command cannot start, whatever the record is.
    pub(super) async fn run(
        &self,
        job: &Job,
        context: &JobContext,
        input: Vec<u8>,
        control: &Control,
    ) -> io::Result<Result<Vec<Output>, Verdict>> {
        let trace = TraceContext::of_records(job.records.iter().map(|it| &it.record));
        let mut running = self.watchdog.run(&self.command, input, |shell| {
            export(shell, job, context);
            if let Some(trace) = &trace {
                trace.export(shell);
            }
            if self.output.is_some() {
                shell.stdout(Stdio::piped());
            }
        })?;
        let ended = tokio::select! {
            // They only wait. A command that has ended keeps its result.
            biased;
            ended = running.wait() => Ok(ended?),
            () = control.killed() => Err(Verdict::Stop),
            _ = context.lost() => Err(Verdict::nack("a kill, since another member may have its records")),
            () = sleep(self.time_limit) => Err(Verdict::nack(format!("a kill after --exec-timeout {:?}", self.time_limit))),
        };
        let result = match ended {
            Ok((status, printed)) => {
                drop(running);
                let outputs = match &self.output {
                    Some(topic) => topic.records(job, &printed),
                    None => Ok(Vec::new()),
                };
                match self.judge(status, job, context).await? {
                    Verdict::Ack => outputs,
                    // A command that prints too much dies of its closed pipe, which does not tell the cause.
                    verdict => outputs.and(Err(verdict)),
                }
            }
            Err(verdict) => {
                running.kill().await;
                Err(verdict)
            }
        };
        if let Err(verdict) = &result {
            self.attempts.note(job, context, verdict).await;
        }
        Ok(result)
    }

    async fn judge(
        &self,
        status: ExitStatus,
        job: &Job,
        context: &JobContext,
    ) -> io::Result<Verdict> {
        self.startable
            .check(&self.command, status, job.records[0].attempt)
            .await?;
        let detail = status.to_string();
        let is_rejected = self
            .reject_status
            .is_some_and(|it| status.code() == Some(it));
        // The records of a batch come again one by one, and then only the bad one is rejected.
        if is_rejected && job.records.len() == 1 {
            return Ok(Verdict::Reject { detail });
        }
        // A supervisor signals all processes of a service, and the command may get its signal before the worker does.
        let is_stopped =
            is_terminated(status) && timeout(SETTLE_MAX, context.stopped()).await.is_ok();
        let has_run = !is_stopped && startable::cause(status).is_none();
        if status.success() || (self.ignores_status && has_run && !is_rejected) {
            return Ok(Verdict::Ack);
        }
        Ok(Verdict::nack(detail))
    }
}

/// Whether SIGINT or SIGTERM has ended the shell, or the program that it ran.
fn is_terminated(status: ExitStatus) -> bool {
    let signal = status.signal().or(status.code().map(|code| code - 128));
    [Signal::INT, Signal::TERM]
        .iter()
        .any(|it| signal == Some(it.as_raw()))
}

fn export(shell: &mut Command, job: &Job, context: &JobContext) {
    let first = &job.records[0];
    // Not KELDA_…: those are settings, and the command may well call kelda.
    shell
        .env("RECORD_TOPIC", &job.topic)
        .env("RECORD_PARTITION", job.partition.to_string())
        .env("RECORD_OFFSET", first.offset.to_string())
        .env("RECORD_ATTEMPT", first.attempt.to_string())
        .env("RECORD_COUNT", job.records.len().to_string());
    let key = first.record.key.as_deref();
    let key = key.filter(|key| key.len() <= KEY_BYTES_MAX && !key.contains(&0));
    let cause = context.last_cause(first.offset).and_then(cause_name);
    let epoch = context.epoch().map(|it| it.to_string());
    for (name, value) in [
        ("RECORD_KEY", key.map(OsStr::from_bytes)),
        ("RECORD_LAST_CAUSE", cause.as_ref().map(OsStr::new)),
        ("RECORD_EPOCH", epoch.as_ref().map(OsStr::new)),
    ] {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
}
