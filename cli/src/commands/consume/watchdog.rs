//! Runs the commands of `--exec` so that none outlives the worker.
//!
//! A worker that is killed can do nothing more, and the kernel's death signal would reach only a command's shell. So a second
//! process knows the running commands, and kills them when its input ends.

use std::{
    io::{self, Read as _, Write as _},
    os::unix::process::CommandExt as _,
    process::{Child, ChildStdin, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use bytes::Bytes;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::timeout,
};

use super::outputs::PRINTED_BYTES_MAX;

/// Reads lines of a verb and a process id. It follows children too, since tools such as `timeout` leave the process group.
const SCRIPT: &str = r#"
trap '' HUP INT TERM
tree() {
  echo "-$1 $1"
  for list in /proc/$1/task/*/children; do
    children=; read -r children <"$list"
    for child in $children; do tree "$child"; done
  done
}
running=' '
while read -r verb id; do
  case $verb in
    add) running="$running$id " ;;
    remove) running="${running%% $id *} ${running#* $id }" ;;
    kill) kill -s KILL -- $(tree "$id") ;;
  esac
done
for id in $running; do kill -s KILL -- $(tree "$id"); done
"#;

/// A killed process may hang in the kernel, or a detached one may hold its input open.
const KILL_TIME_MAX: Duration = Duration::from_secs(5);

/// The input of that process.
pub(super) struct Watchdog(ChildStdin);

/// A command. Dropping it before its end kills it.
pub(super) struct Running<'a> {
    watchdog: &'a Watchdog,
    leader: Pid,
    status: JoinHandle<io::Result<(ExitStatus, Bytes)>>,
}

impl Watchdog {
    pub(super) fn start() -> io::Result<Self> {
        let mut process = shell(SCRIPT)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self(process.stdin.take().expect("it is piped")))
    }

    /// Starts a shell command, after `prepare` has set its environment.
    pub(super) fn run(
        &self,
        command: &str,
        input: Vec<u8>,
        prepare: impl FnOnce(&mut Command),
    ) -> io::Result<Running<'_>> {
        // The shell waits for an empty line, so that nothing runs before the watchdog knows of it.
        let mut shell = shell(&format!("read -r _ || exit; {command}"));
        prepare(&mut shell);
        let mut child = shell.spawn()?;
        let leader = Pid::from_child(&child);
        self.tell("add", leader).map_err(|_| {
            io::Error::other("its watchdog process has ended: start the worker again")
        })?;
        let status = spawn_blocking(move || {
            let printed = exchange(&mut child, &input);
            Ok((child.wait()?, printed?))
        });
        Ok(Running {
            watchdog: self,
            leader,
            status,
        })
    }

    fn tell(&self, verb: &str, leader: Pid) -> io::Result<()> {
        (&self.0).write_all(format!("{verb} {}\n", leader.as_raw_nonzero()).as_bytes())
    }
}

impl Running<'_> {
    /// Returns its status, and its standard output if that is piped. Safe to cancel.
    pub(super) async fn wait(&mut self) -> io::Result<(ExitStatus, Bytes)> {
        (&mut self.status).await?
    }

    /// Kills it with its descendants, and waits for that, so that its records do not run twice at once.
    pub(super) async fn kill(mut self) {
        self.start_kill();
        let _ = timeout(KILL_TIME_MAX, self.wait()).await;
    }

    fn start_kill(&self) {
        if !self.status.is_finished() && self.watchdog.tell("kill", self.leader).is_err() {
            // It fails if they have just ended.
            let _ = kill_process_group(self.leader, Signal::KILL);
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.start_kill();
        // If the watchdog has ended, the next command reports that.
        let _ = self.watchdog.tell("remove", self.leader);
    }
}

/// Writes the input, and reads piped output up to one byte beyond its limit.
fn exchange(child: &mut Child, input: &[u8]) -> io::Result<Bytes> {
    let mut stdin = child.stdin.take().expect("it is piped");
    let mut feed = move || {
        // A command need not read its input.
        let _ = stdin.write_all(b"\n").and_then(|()| stdin.write_all(input));
    };
    let mut printed = Vec::new();
    match child.stdout.take() {
        // Both at once, since a filter reads no further while its output is full.
        Some(stdout) => thread::scope(|scope| {
            thread::Builder::new().spawn_scoped(scope, feed)?;
            let mut limited = stdout.take(PRINTED_BYTES_MAX as u64 + 1);
            limited.read_to_end(&mut printed).map(drop)
        })?,
        None => feed(),
    }
    Ok(printed.into())
}

fn shell(script: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    // A command handles the records of others, and may well log its environment.
    shell.env_remove(crate::client::token::VARIABLE);
    // In a process group of its own, no signal to that of the worker reaches it, such as the terminal's Ctrl-C.
    shell
        .args(["-c", script])
        .stdin(Stdio::piped())
        .process_group(0);
    shell
}
