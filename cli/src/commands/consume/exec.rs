//! `--exec`: runs the command for a job, and judges how it has ended.

use std::{
    ffi::OsStr,
    io,
    os::unix::{ffi::OsStrExt as _, process::ExitStatusExt as _},
    process::{Command, ExitStatus},
    time::Duration,
};

use kelda_client::{Job, JobContext, Verdict};
use rustix::process::Signal;
use tokio::time::{sleep, timeout};

use super::{
    group::{Ack, GroupOptions},
    startable::{self, Startable},
    view::cause_name,
    watchdog::Watchdog,
};
use crate::{
    commands::worker::{Attempts, Control, Membership},
    interrupt::SETTLE_MAX,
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
    watchdog: Watchdog,
}

impl Exec {
    pub(super) fn new(
        command: &str,
        options: &GroupOptions,
        membership: &Membership,
        attempts: Attempts,
    ) -> io::Result<Self> {
        Ok(Self {
            command: command.to_owned(),
            ignores_status: options.ack == Some(Ack::Auto),
            reject_status: options.reject_status,
            time_limit: options.exec_time_limit(membership),
            attempts,
            startable: Startable::default(),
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
    ) -> io::Result<Verdict> {
        let mut running = self
            .watchdog
            .run(&self.command, input, |it| export(it, job, context))?;
        let ended = tokio::select! {
            // They only wait. A command that has ended keeps its result.
            biased;
            status = running.wait() => Ok(status?),
            () = control.killed() => Err(Verdict::Stop),
            _ = context.lost() => Err(Verdict::nack("a kill, since another member may have its records")),
            () = sleep(self.time_limit) => Err(Verdict::nack(format!("a kill after --exec-timeout {:?}", self.time_limit))),
        };
        let verdict = match ended {
            Ok(status) => {
                drop(running);
                self.judge(status, job, context).await?
            }
            Err(verdict) => {
                running.kill().await;
                verdict
            }
        };
        self.attempts.note(job, context, &verdict).await;
        Ok(verdict)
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
