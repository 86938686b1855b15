//! NATS JetStream and Redis Streams, each with an fsync before every ack.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
};

use anyhow::{Context as _, Result, ensure};

use super::{Server, TOPIC, wire::Protocol};
use crate::{broker::free_address, cases::restart::repeat_until_done};

/// A running server. It is killed when it is dropped.
pub(super) struct Rival {
    pub(super) server: Server,
    child: Child,
}

impl Rival {
    /// Starts those that are on the PATH, with their data in `directory`, and names the others.
    pub(super) fn start_all(directory: &Path) -> Result<Vec<Self>> {
        let rivals = [nats(directory)?, redis(directory)?];
        Ok(rivals.into_iter().flatten().collect())
    }

    fn start(
        protocol: Protocol,
        address: SocketAddr,
        command: &mut Command,
    ) -> Result<Option<Self>> {
        let child = match command.stdout(Stdio::null()).stderr(Stdio::null()).spawn() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let program = command.get_program().display();
                eprintln!("{protocol} is not measured: {program} is not on the PATH");
                return Ok(None);
            }
            child => child?,
        };
        let server = Server {
            protocol,
            address,
            pid: child.id(),
        };
        let rival = Self { server, child };
        repeat_until_done(|| Ok(TcpStream::connect(address).map(drop)?))?;
        Ok(Some(rival))
    }
}

impl Drop for Rival {
    fn drop(&mut self) {
        // Both fail only if the process has ended already, which is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn redis(directory: &Path) -> Result<Option<Rival>> {
    let address = free_address()?;
    let mut command = Command::new("redis-server");
    command
        .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
        .args(["--appendonly", "yes", "--appendfsync", "always"])
        // A log keeps what it has written.
        .args(["--save", "", "--auto-aof-rewrite-percentage", "0", "--dir"])
        .arg(directory);
    Rival::start(Protocol::Redis, address, &mut command)
}

fn nats(directory: &Path) -> Result<Option<Rival>> {
    let (address, config) = (free_address()?, directory.join("nats.conf"));
    let jetstream = format!("store_dir: {directory:?}, sync_interval: always");
    let text = format!("listen: \"{address}\"\njetstream {{ {jetstream} }}\n");
    fs::write(&config, text)?;
    let mut command = Command::new("nats-server");
    let rival = Rival::start(Protocol::Nats, address, command.arg("--config").arg(config))?;
    if rival.is_some() {
        create_stream(address)?;
    }
    Ok(rival)
}

fn create_stream(address: SocketAddr) -> Result<()> {
    let body = format!(r#"{{"name":"{TOPIC}","subjects":["{TOPIC}"],"storage":"file"}}"#);
    let mut socket = TcpStream::connect(address)?;
    write!(
        socket,
        "CONNECT {{\"verbose\":false}}\r\nSUB answer 1\r\nPUB $JS.API.STREAM.CREATE.{TOPIC} answer {}\r\n{body}\r\n",
        body.len()
    )?;
    let mut lines = BufReader::new(socket).lines().map_while(Result::ok);
    let answer = lines.find(|line| line.starts_with('{'));
    let answer = answer.context("NATS does not answer")?;
    ensure!(!answer.contains("\"error\""), "NATS refuses: {answer}");
    Ok(())
}
