//! A throw-away broker for the tests of a program.

use std::env;
use std::io::{self, BufRead as _, BufReader, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use crate::client::Options;

/// A machine that runs many tests at once is slow.
const START_TIME_MAX: Duration = Duration::from_secs(60);

/// A `kelda dev` on a free port of the loopback address, with its data in memory. Dropping it kills the process.
#[derive(Debug)]
pub struct TestBroker {
    process: Child,
    address: String,
}

impl TestBroker {
    /// Starts the binary that `TEST_KELDA_BINARY` names, otherwise `kelda` from the `PATH`. It blocks until the broker is ready.
    ///
    /// # Errors
    /// If the binary cannot start, ends, or is not ready within a minute. The broker writes its own errors to standard error.
    pub fn start() -> io::Result<TestBroker> {
        let binary = env::var_os("TEST_KELDA_BINARY").filter(|it| !it.is_empty());
        TestBroker::start_binary(binary.unwrap_or_else(|| "kelda".into()))
    }

    /// As [`TestBroker::start`], with this binary.
    pub fn start_binary(binary: impl AsRef<Path>) -> io::Result<TestBroker> {
        let binary = binary.as_ref();
        TestBroker::launch(binary).map_err(|error| {
            let binary = binary.display();
            let message = format!("cannot start {binary}: {error}: give the path of a kelda binary, such as in TEST_KELDA_BINARY");
            io::Error::new(error.kind(), message)
        })
    }

    /// Its `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The default options, with this broker as the server.
    pub fn options(&self) -> Options {
        Options {
            servers: vec![self.address.clone()],
            ..Options::default()
        }
    }

    fn launch(binary: &Path) -> io::Result<TestBroker> {
        let mut command = Command::new(binary);
        // Settings for another broker could make this one join a real cluster.
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"KELDA_") {
                command.env_remove(name);
            }
        }
        command.args(["dev", "--ephemeral", "--port", "0", "--workers", "1"]);
        let mut broker = TestBroker {
            process: command
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .spawn()?,
            address: String::new(),
        };
        let greeting = BufReader::new(broker.process.stdout.take().expect("it is piped"));
        let (found, address) = mpsc::sync_channel(1);
        thread::Builder::new().spawn(move || {
            for line in greeting.lines().map_while(Result::ok) {
                for address in line.split_whitespace().flat_map(str::parse::<SocketAddr>) {
                    // Only the first is awaited.
                    let _ = found.try_send(address);
                }
            }
        })?;
        broker.address = match address.recv_timeout(START_TIME_MAX) {
            Ok(address) => address.to_string(),
            Err(RecvTimeoutError::Timeout) => return Err(ErrorKind::TimedOut.into()),
            Err(_) => return Err(io::Error::other("it ended before it was ready")),
        };
        Ok(broker)
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        // Both fail only if it has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
