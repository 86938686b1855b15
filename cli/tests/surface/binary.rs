//! Runs a `kelda` of any release, each time in an empty directory and an empty environment.

use std::{
    fs::{self, File},
    net::TcpListener,
    panic::Location,
    path::{Path, PathBuf},
    process::{Child, Command},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::leases::{Leases, cluster_ports};

/// Longest wait for anything: a machine under load is slow, a hang is a fault.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct Binary {
    path: PathBuf,
}

/// What a process gets beside its arguments.
#[derive(Default)]
pub(crate) struct Setup<'a> {
    pub(crate) input: &'a [u8],
    pub(crate) variables: &'a [(&'a str, &'a str)],
    /// Names and contents of the files in its directory.
    pub(crate) files: &'a [(&'a str, &'a str)],
    /// Commands for a shell that then becomes the binary.
    pub(crate) shell: Option<&'a str>,
}

/// It is killed when it goes out of scope.
pub(crate) struct Process {
    child: Child,
    arguments: String,
    directory: TempDir,
}

pub(crate) struct Ended {
    /// None if a signal ended it.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Ports that no other test takes.
pub(crate) struct Ports {
    /// This port is taken, and never answers.
    pub(crate) taken: u16,
    /// Each is free as a cluster port, and so is the port 1000 above it.
    pub(crate) cluster: [u16; 3],
    _listener: TcpListener,
    _leases: Leases,
}

impl Binary {
    pub(crate) fn this_build() -> Self {
        Self::at(env!("CARGO_BIN_EXE_kelda"))
    }

    pub(crate) fn at(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        assert!(path.is_absolute(), "{path:?} must be an absolute path");
        Self { path }
    }

    /// Runs it to its end. Spaces separate the arguments.
    pub(crate) fn run(&self, arguments: &str) -> Ended {
        self.spawn(arguments, &Setup::default()).wait()
    }

    pub(crate) fn spawn(&self, arguments: &str, setup: &Setup<'_>) -> Process {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name);
        fs::write(path("stdin"), setup.input).expect("written");
        for (name, content) in setup.files {
            fs::write(path(name), content).expect("written");
        }
        let mut command = Command::new(setup.shell.map_or(&*self.path, |_| Path::new("/bin/sh")));
        if let Some(commands) = setup.shell {
            let line = format!(r#"{commands}; exec "$0" "$@""#);
            command.args(["-c", &line]).arg(&self.path);
        }
        let child = command
            .args(arguments.split_whitespace())
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .envs(setup.variables.iter().copied())
            .current_dir(directory.path())
            .stdin(File::open(path("stdin")).expect("it is there"))
            .stdout(File::create(path("stdout")).expect("a file"))
            .stderr(File::create(path("stderr")).expect("a file"))
            .spawn()
            .expect("the binary starts");
        Process {
            child,
            arguments: arguments.to_owned(),
            directory,
        }
    }
}

impl Process {
    pub(crate) fn wait(mut self) -> Ended {
        let has_ended = soon(|| self.has_ended());
        assert!(has_ended, "kelda {} does not end", self.arguments);
        self.end()
    }

    /// Waits for a whole line of standard output that has this text. Without one, the process has ended or hangs.
    #[track_caller]
    pub(crate) fn line_with(&mut self, text: &str) -> Option<String> {
        let mut found = None;
        soon(|| {
            let has_ended = self.has_ended();
            let stdout = self.written("stdout");
            let mut lines = stdout.split_inclusive('\n');
            let line = lines.find(|it| it.ends_with('\n') && it.contains(text));
            found = line.map(|it| it.trim_end().to_owned());
            found.is_some() || has_ended
        });
        found
    }

    /// Waits until a node is ready, and returns its address.
    pub(crate) fn ready(&mut self) -> String {
        let line = self.line_with("ready ");
        let line = line.unwrap_or_else(|| panic!("no node: {}", self.written("stderr")));
        line.trim_start_matches("ready ").to_owned()
    }

    pub(crate) fn signal(mut self, signal: Signal) -> Ended {
        if !self.has_ended() {
            kill_process(Pid::from_child(&self.child), signal).expect("it is a child");
        }
        self.wait()
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("it is a child").is_some()
    }

    fn end(mut self) -> Ended {
        Ended {
            code: self.child.wait().expect("it has ended").code(),
            stdout: self.written("stdout"),
            stderr: self.written("stderr"),
        }
    }

    fn written(&self, name: &str) -> String {
        let bytes = fs::read(self.directory.path().join(name)).expect("it is there");
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Ended {
    /// Whether the binary lacks the command, or one of its flags.
    pub(crate) fn is_unknown(&self) -> bool {
        let causes = ["unrecognized subcommand", "unexpected argument"];
        self.code == Some(2) && causes.iter().any(|it| self.stderr.contains(it))
    }
}

impl Ports {
    pub(crate) fn lease() -> Self {
        let (taken, leases) = cluster_ports(4);
        Self {
            taken,
            cluster: [1, 2, 3].map(|node| taken + node),
            _listener: TcpListener::bind(("127.0.0.1", taken)).expect("the port is leased"),
            _leases: leases,
        }
    }
}

/// Waits until the condition holds, and returns whether it came to.
#[track_caller]
pub(crate) fn soon(mut condition: impl FnMut() -> bool) -> bool {
    let started = Instant::now();
    while started.elapsed() < PATIENCE {
        if condition() {
            return true;
        }
        // Most conditions hold within milliseconds. The others may start a process each time.
        let pause = started.elapsed() / 4;
        thread::sleep(pause.clamp(Duration::from_millis(1), Duration::from_millis(500)));
    }
    eprintln!("waited in vain at {}", Location::caller());
    false
}
