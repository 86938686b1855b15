//! The daily work of an operator, with the binary as node and as command.

mod advertised;
mod drain;
mod names;
mod process;

use std::{
    fs::{self, File},
    io::Write as _,
    process::{Child, Stdio},
};

use support::{
    PATIENCE,
    cluster::{Cluster, Options, Ports},
    wait::{eventually, eventually_after},
};
use tempfile::TempDir;

/// A run of the binary, killed when it is dropped.
struct Run {
    child: Child,
    outputs: TempDir,
}

impl Run {
    fn start(line: &str) -> Self {
        let outputs = tempfile::tempdir().expect("a directory");
        let file = |name| File::create(outputs.path().join(name)).expect("a file");
        let mut command = Options::new("", &Ports::alone()).command();
        command
            .args(line.split_whitespace())
            .stdin(Stdio::piped())
            .stdout(file("stdout"))
            .stderr(file("stderr"));
        Self {
            child: command.spawn().expect("the binary starts"),
            outputs,
        }
    }

    /// A command against the first node.
    fn against(cluster: &Cluster, line: &str) -> Self {
        Self::start(&format!("{line} --server {}", cluster[0].address()))
    }

    fn stdout(&self) -> String {
        fs::read_to_string(self.outputs.path().join("stdout")).expect("text")
    }

    fn stderr(&self) -> String {
        fs::read_to_string(self.outputs.path().join("stderr")).expect("text")
    }

    /// Waits until one of its outputs has this text.
    async fn prints(&self, text: &str) {
        eventually(text, async || {
            (self.stdout() + &self.stderr())
                .contains(text)
                .then_some(())
        })
        .await;
    }

    /// Closes its input, and waits for its exit code.
    async fn code(&mut self) -> Option<i32> {
        drop(self.child.stdin.take());
        let look = || std::future::ready(self.child.try_wait().expect("it is ours"));
        eventually_after(2 * PATIENCE, "the command ends", look)
            .await
            .code()
    }

    async fn fails(mut self, code: i32, text: &str) {
        let ended = self.code().await;
        assert!(
            ended == Some(code) && self.stderr().contains(text),
            "{text}: {ended:?}: {}",
            self.stderr()
        );
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The output of a command that must succeed, with single spaces between its words.
async fn ok(cluster: &Cluster, line: &str) -> String {
    let mut run = Run::against(cluster, &format!("{line} --timeout 1m"));
    assert_eq!(run.code().await, Some(0), "{line}: {}", run.stderr());
    Vec::from_iter(run.stdout().split_whitespace()).join(" ")
}

/// Produces the record `one` to a partition of `orders`.
async fn produce(cluster: &Cluster, partition: i32) {
    let mut run = Run::against(
        cluster,
        &format!("produce orders --partition {partition} --timeout 1m"),
    );
    let input = run.child.stdin.as_mut().expect("it is piped");
    input.write_all(b"one\n").expect("it reads");
    assert_eq!(run.code().await, Some(0), "{}", run.stderr());
}
