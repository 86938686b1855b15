//! Runs commands against a cluster, in a directory of their own whose folder `b` holds the backups.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;
use support::{
    PATIENCE,
    cluster::{Build, Cluster},
    wait::eventually,
};
use tempfile::TempDir;

/// Options that cut the 600 kB of `orders` into many calls and objects.
pub(crate) const PIECEMEAL: &str = "--rate 300kB --segment-bytes 8kB";

pub(crate) struct Operator {
    pub(crate) cluster: Cluster,
    pub(crate) environment: Vec<(&'static str, String)>,
    home: TempDir,
}

/// A command in the background. Dropping it kills it.
pub(crate) struct Running {
    child: Child,
    outputs: TempDir,
}

#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Operator {
    pub(crate) fn of(cluster: Cluster) -> Self {
        Self {
            cluster,
            environment: Vec::new(),
            home: tempfile::tempdir().expect("a directory"),
        }
    }

    /// One node whose topic `orders` has 600 records.
    pub(crate) async fn with_orders() -> Self {
        let operator = Self::of(Cluster::single().await);
        operator.ok("topic create orders");
        operator.produce("orders", "first", 600);
        operator
    }

    /// Adds compressed batches, logs that start inside a batch or are empty, consumer groups, dead letters and a quota.
    pub(crate) fn add_everything(&self) {
        self.script(
            "kelda topic create events --partitions 4 --retention 3d --record-bytes-max 64KiB
            for p in 0 1 2; do seq 50 | kelda produce events -p $p -k key -H a=b --compression zstd; done
            kelda topic trim events -p 1 --before 7
            kelda topic trim events -p 2 --before latest
            kelda topic create jobs
            echo later | kelda produce jobs --delay 1d
            seq 6 | kelda produce jobs
            kelda consume jobs -g audit --max 3
            kelda consume jobs -g workers --mode queue --attempts-max 1 --max 6 --exec 'grep -v 4'
            until kelda dlq list workers | grep nacked; do sleep 0.05; done
            kelda quota set topic/jobs records-in 5000",
        );
    }

    /// Records of 1 kB, in batches of a few.
    pub(crate) fn produce(&self, topic: &str, key: &str, count: usize) {
        // The node joins waiting batches, unless they are compressed. Base64 of random bytes keeps its size all the same.
        self.script(&format!(
            "(head -c {} /dev/urandom | base64 | tr -d '\\n' | fold -w 1000; echo) >input
            kelda produce {topic} --file input --key {key} --batch-bytes 5kB --compression lz4",
            count * 750
        ));
    }

    /// Every record with its offset and time.
    pub(crate) fn records(&self, topic: &str) -> Vec<String> {
        let records = self.ok(&format!(
            "consume {topic} --skip-damaged --format %p/%o/%T/%k/%h/%v\\n"
        ));
        let mut records = Vec::from_iter(records.lines().map(str::to_owned));
        records.sort();
        records
    }

    /// All that a restore must bring back.
    pub(crate) fn state(&self) -> Vec<String> {
        let fields = |list: &Value, names: &[&str]| {
            let row = |it: &Value| {
                String::from_iter(
                    names
                        .iter()
                        .map(|name| format!("{} ", it.get(name).expect(name))),
                )
            };
            Vec::from_iter(items(list).iter().map(row))
        };
        let mut state = fields(&self.json("quota list"), &["subject", "kind", "per_second"]);
        for topic in items(&self.json("topic list")) {
            let name = text(&topic["name"]);
            if name != "__groups" {
                state.push(format!("{name} {}", topic["config"]));
                // Unlike `topic describe`, this always asks the leaders.
                let logs = self.json(&format!("topic trim {name} --before latest --dry-run"));
                state.extend(fields(&logs["partitions"], &["end_offset"]));
                state.extend(self.records(name));
            }
        }
        for group in items(&self.json("group list")) {
            let name = text(&group["name"]);
            state.push(format!("{name} {}", group["mode"]));
            let partitions = &self.json(&format!("group describe {name}"))["partitions"];
            let positions = items(partitions).iter().map(|it| it["position"].clone());
            state.extend(fields(
                &positions.collect(),
                &["topic", "partition", "offset"],
            ));
            state.extend(fields(partitions, &["scheduled_records"]));
        }
        state
    }

    /// A coordinator learns of a restored topic a moment after it opens.
    pub(crate) async fn gets_state(&self, expected: &[String]) {
        eventually("the old state is back", async || {
            let found = self.state();
            println!(
                "differs: {:?}",
                found.iter().zip(expected).find(|(a, b)| a != b)
            );
            (found == expected).then_some(())
        })
        .await;
    }

    /// Lets a command with [`PIECEMEAL`] take a minute, so that a test can act in the middle of it.
    pub(crate) fn slow_down(&self, kind: &str) {
        self.ok(&format!("quota set topic {kind} 10kB"));
    }

    pub(crate) fn speed_up(&self, kind: &str) {
        self.ok(&format!("quota delete topic {kind}"));
    }

    /// A slowed backup that has written a segment.
    pub(crate) async fn begin_backup(&self, options: &str) -> Running {
        let before = self.files("b/segments").len();
        self.slow_down("bytes-out");
        let running = self.start(&format!("backup create b {PIECEMEAL} -o json {options}"));
        eventually("a segment is written", async || {
            (self.files("b/segments").len() > before).then_some(())
        })
        .await;
        running
    }

    /// Restores `orders` under a new name, and returns its records.
    pub(crate) fn restored(&self, options: &str) -> Vec<String> {
        self.ok(&format!(
            "backup restore {options} --topic orders --as copy"
        ));
        let records = self.records("copy");
        self.ok("topic delete copy");
        records
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The finished files below a folder, in order.
    pub(crate) fn files(&self, folder: impl AsRef<Path>) -> Vec<PathBuf> {
        let mut files = Vec::new();
        for entry in fs::read_dir(self.home.path().join(folder))
            .into_iter()
            .flatten()
        {
            match entry.expect("listed").path() {
                path if path.is_dir() => files.extend(self.files(path)),
                path if path.to_string_lossy().contains('#') => {}
                path => files.push(path),
            }
        }
        files.sort();
        files
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        self.start(line).wait().exited(0).stdout
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        self.start(&format!("{line} -o json"))
            .wait()
            .exited(0)
            .json()
    }

    /// Asserts the exit code, and a part of standard error.
    #[track_caller]
    pub(crate) fn says(&self, line: &str, code: i32, words: &str) -> Ended {
        self.start(line).wait().exited(code).said(words)
    }

    #[track_caller]
    pub(crate) fn script(&self, script: &str) -> String {
        // Unlike a kill of the shell, this also ends its children.
        let limit = (2 * PATIENCE).as_secs().to_string();
        let timeout = support::root().join("tests/support/timeout");
        let running = self.spawn(Command::new(timeout).args([&limit, "sh", "-exc", script]));
        running.wait().exited(0).stdout
    }

    pub(crate) fn start(&self, line: &str) -> Running {
        self.spawn(Command::new(Build::This.path()).args(line.split_whitespace()))
    }

    pub(crate) fn spawn(&self, command: &mut Command) -> Running {
        let outputs = tempfile::tempdir().expect("a directory");
        let file = |name| File::create(outputs.path().join(name)).expect("a file");
        std::os::unix::fs::symlink(Build::This.path(), outputs.path().join("kelda"))
            .expect("a link");
        let path = std::env::var("PATH").expect("there is one");
        let servers = Vec::from_iter(self.cluster.addresses().iter().map(ToString::to_string));
        command
            .current_dir(&self.home)
            // The AWS_* variables of a developer must not lead a test to a real bucket.
            .env_clear()
            .env("PATH", format!("{}:{path}", outputs.path().display()))
            .env("KELDA_SERVER", servers.join(","))
            .env("KELDA_TIMEOUT", format!("{}s", PATIENCE.as_secs()))
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(file("stdout"))
            .stderr(file("stderr"));
        let child = command.spawn().expect("it starts");
        Running { child, outputs }
    }
}

impl Running {
    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("it is a child").is_some()
    }

    pub(crate) async fn until_it_says(&self, words: &str) {
        eventually(words, async || {
            self.output("stderr").contains(words).then_some(())
        })
        .await;
    }

    pub(crate) fn wait(mut self) -> Ended {
        let started = Instant::now();
        while !self.has_ended() {
            assert!(
                started.elapsed() < 3 * PATIENCE,
                "{}",
                self.output("stderr")
            );
            thread::sleep(Duration::from_millis(5));
        }
        Ended {
            code: self.child.wait().expect("it has ended").code(),
            stdout: self.output("stdout"),
            stderr: self.output("stderr"),
        }
    }

    fn output(&self, name: &str) -> String {
        fs::read_to_string(self.outputs.path().join(name)).expect("it is text")
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Ended {
    #[track_caller]
    pub(crate) fn exited(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{}", self.stderr);
        self
    }

    #[track_caller]
    pub(crate) fn said(self, words: &str) -> Self {
        assert!(self.stderr.contains(words), "no {words}: {}", self.stderr);
        self
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).expect("it is JSON")
    }
}

pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

pub(crate) fn number(value: &Value) -> usize {
    value.as_u64().expect("a number") as usize
}

/// As `assert_eq`, but shows only the first difference.
#[track_caller]
pub(crate) fn assert_same(found: &[String], expected: &[String]) {
    let difference = found.iter().zip(expected).find(|(a, b)| a != b);
    assert_eq!((found.len(), difference), (expected.len(), None));
}
