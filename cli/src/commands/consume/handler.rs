//! Writes the records of a member to standard output, or to a command.

use std::{
    ffi::OsStr,
    io::{self, ErrorKind, Write as _},
    os::unix::{ffi::OsStrExt as _, process::CommandExt as _},
    process::{Command, ExitStatus, Stdio},
    sync::{Arc, OnceLock},
};

use kelda_client::{Job, Verdict};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::task::spawn_blocking;

use super::{
    Form,
    attempts::Attempts,
    group::{Ack, GroupOptions},
};
use crate::{failure::Failure, output::write_stderr, parse::format::Located};

/// Longest key in the environment of a command; a much longer one would keep the command from starting.
const KEY_BYTES_MAX: usize = 4096;

pub(super) struct Handler {
    form: Form,
    command: Option<String>,
    ignores_status: bool,
    attempts: Attempts,
    /// Why it has stopped the member.
    failure: OnceLock<Failure>,
}

/// Kills the processes of a command that is given up, since another member will get its records.
struct Running(Option<Pid>);

impl Handler {
    pub(super) fn new(form: Form, options: &GroupOptions, attempts: Attempts) -> Self {
        Self {
            form,
            command: options.exec.clone(),
            ignores_status: options.ack == Some(Ack::Auto),
            attempts,
            failure: OnceLock::new(),
        }
    }

    pub(super) async fn handle(self: Arc<Self>, job: Job) -> Verdict {
        let mut text = Vec::new();
        for delivered in &job.records {
            let located = Located {
                topic: &job.topic,
                partition: job.partition,
                offset: delivered.offset,
                record: &delivered.record,
            };
            self.form.write(&located, &mut text);
        }
        let Some(command) = &self.command else {
            return match print(text).await {
                Ok(()) => Verdict::Ack,
                // Like `head`, which has what it wanted.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => Verdict::Stop,
                Err(error) => self.stop(error, "cannot write to standard output"),
            };
        };
        match run(shell(command, &job), text)
            .await
            .and_then(check_started)
        {
            Ok(status) if status.success() || self.ignores_status => Verdict::Ack,
            Ok(status) => {
                write_stderr(&self.attempts.note(&job, status).await);
                Verdict::nack(status.to_string())
            }
            Err(error) => self.stop(error, "cannot run the command"),
        }
    }

    pub(super) fn result(&self) -> Result<(), Failure> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    fn stop(&self, error: io::Error, doing: &str) -> Verdict {
        self.failure
            .get_or_init(|| Failure::from(error).context(doing));
        Verdict::Stop
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // It fails if they have just ended.
            let _ = kill_process_group(leader, Signal::KILL);
        }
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

fn shell(command: &str, job: &Job) -> Command {
    let first = &job.records[0];
    let mut shell = Command::new("/bin/sh");
    // Not KELDA_…: those are settings, and the command may well call kelda.
    shell
        .args(["-c", command])
        .env("RECORD_TOPIC", &job.topic)
        .env("RECORD_PARTITION", job.partition.to_string())
        .env("RECORD_OFFSET", first.offset.to_string())
        .env("RECORD_ATTEMPT", first.attempt.to_string())
        .env("RECORD_COUNT", job.records.len().to_string());
    let key = first.record.key.as_deref();
    match key.filter(|key| key.len() <= KEY_BYTES_MAX && !key.contains(&0)) {
        Some(key) => shell.env("RECORD_KEY", OsStr::from_bytes(key)),
        None => shell.env_remove("RECORD_KEY"),
    };
    shell
}

async fn run(mut shell: Command, input: Vec<u8>) -> io::Result<ExitStatus> {
    // In a process group of its own, the terminal's Ctrl-C does not reach it, and it can finish.
    let mut child = shell.stdin(Stdio::piped()).process_group(0).spawn()?;
    let mut running = Running(Some(Pid::from_child(&child)));
    let status = spawn_blocking(move || {
        let stdin = child.stdin.as_mut().expect("it is piped");
        // A command need not read its input.
        let _ = stdin.write_all(&input);
        child.wait()
    });
    let status = status.await??;
    running.0.take();
    Ok(status)
}

/// A command that the shell cannot start is no fault of the record, and would fail for all others too.
fn check_started(status: ExitStatus) -> io::Result<ExitStatus> {
    let cause = match status.code() {
        Some(126) => "not executable",
        Some(127) => "not found",
        _ => return Ok(status),
    };
    Err(io::Error::other(format!(
        "{cause} ({status}): check --exec; this attempt does not count"
    )))
}
