//! A scratch directory in which the binary runs. The node's data are in `data`, and a salvage goes to `saved`.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{BufRead as _, BufReader},
    net::SocketAddr,
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::LazyLock,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use support::{cluster::Build, wait::soon};
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

use super::image::Image;

pub(super) const CHECK: &str = "storage check --data-dir data -o json";
pub(super) const SALVAGE: &str = "storage salvage --data-dir data --to saved -o json";
/// The exit code after damage or losses.
pub(super) const DAMAGED: i32 = 6;

pub(super) struct Site {
    directory: TempDir,
    pub(super) environment: Vec<(&'static str, OsString)>,
}

/// How a command has ended.
#[derive(Debug)]
pub(super) struct Ran {
    pub(super) code: Option<i32>,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// A node. Dropping it kills it.
pub(super) struct Served {
    process: Process,
    pub(super) address: SocketAddr,
    pub(super) channel: Channel,
}

struct Process(Child);

impl Site {
    pub(super) fn empty() -> Self {
        Self {
            directory: tempfile::tempdir().expect("a directory"),
            environment: Vec::new(),
        }
    }

    pub(super) fn with(image: &Image) -> Self {
        let site = Self::empty();
        image.write(&site.path("data"));
        site
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        static BINARY: LazyLock<PathBuf> =
            LazyLock::new(|| Build::This.path().canonicalize().expect("it exists"));
        let mut command = Command::new(&*BINARY);
        command.args(line.split(' ')).current_dir(&self.directory);
        command.env_clear().envs(self.environment.iter().cloned());
        command
    }

    pub(super) fn try_run(&self, line: &str) -> Ran {
        let output = self.command(line).output().expect("it runs");
        Ran {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    #[track_caller]
    pub(super) fn run(&self, line: &str, code: i32) -> Ran {
        let ran = self.try_run(line);
        assert_eq!(
            ran.code,
            Some(code),
            "{line}: {}{:.3000}",
            ran.stderr,
            ran.stdout
        );
        ran
    }

    #[track_caller]
    pub(super) fn json(&self, line: &str, code: i32) -> Value {
        serde_json::from_str(&self.run(line, code).stdout).expect("JSON")
    }

    /// Starts a node on `data_dir`, which further flags may follow. Fails with the log of one that does not start.
    pub(super) async fn serve(&self, data_dir: &str) -> Result<Served, String> {
        let flags = "--port 0 --cluster-port 0 --workers 1 --free-floor-bytes 1MiB";
        let mut command = self.command(&format!("serve {flags} --data-dir {data_dir}"));
        command.env("KELDA_VOLUME_BYTES", "1MiB");
        command.stderr(File::create(self.path("log")).expect("created"));
        let mut process = Process(command.stdout(Stdio::piped()).spawn().expect("it runs"));
        let output = BufReader::new(process.0.stdout.take().expect("a pipe"));
        let line = tokio::task::spawn_blocking(|| output.lines().next());
        let Ok(Some(Ok(line))) = soon("the node starts or ends", line).await else {
            return Err(fs::read_to_string(self.path("log")).expect("read"));
        };
        let address = line
            .trim_start_matches("ready ")
            .parse()
            .expect("an address");
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let channel = endpoint.timeout(support::PATIENCE).connect_lazy();
        Ok(Served {
            process,
            address,
            channel,
        })
    }
}

impl Served {
    pub(super) async fn stop(self) {
        let Self {
            mut process,
            channel,
            ..
        } = self;
        drop(channel);
        kill_process(Pid::from_child(&process.0), Signal::TERM).expect("it runs");
        let ended = tokio::task::spawn_blocking(move || process.0.wait().expect("it ends"));
        assert!(
            soon("the node stops", ended)
                .await
                .expect("waited")
                .success()
        );
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
