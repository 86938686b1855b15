//! Producers on one thread, each of which sends its next record when the last is acknowledged.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::{Server, wire::Wire};
use crate::cases::block_on;

/// How long after the end of a run the last ack may come.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Load {
    pub(super) connections: usize,
    /// On each connection.
    pub(super) in_flight: usize,
    pub(super) record_bytes: usize,
    pub(super) time: Duration,
}

pub(super) struct Done {
    pub(super) count: usize,
    pub(super) per_second: f64,
    /// Exact with one record in flight on a connection.
    pub(super) p50_ms: f64,
}

impl Load {
    pub(super) fn run(&self, server: &Server) -> Result<Done> {
        block_on(async {
            let connecting = (0..self.connections).map(|_| TcpStream::connect(server.address));
            let sockets = try_join_all(connecting).await?;
            let started = Instant::now();
            let producing = sockets.into_iter().map(|socket| {
                let wire = Wire::new(server.protocol, self.record_bytes);
                let producing = produce(socket, wire, self.in_flight, started + self.time);
                async { tokio::spawn(producing).await? }
            });
            let all = timeout(self.time + PATIENCE, try_join_all(producing));
            let mut times = all.await.context("acks are missing")??.concat();
            times.sort_unstable();
            let median = times.get(times.len() / 2).context("nothing was sent")?;
            Ok(Done {
                count: times.len(),
                per_second: times.len() as f64 / started.elapsed().as_secs_f64(),
                p50_ms: median.as_secs_f64() * 1e3,
            })
        })
    }
}

/// Gives the time that each ack took.
async fn produce(
    mut socket: TcpStream,
    mut wire: Wire,
    in_flight: usize,
    end: Instant,
) -> Result<Vec<Duration>> {
    socket.set_nodelay(true)?;
    let (mut sent, mut times) = (VecDeque::new(), Vec::new());
    let mut unread = Vec::with_capacity(16 << 10);
    loop {
        let now = Instant::now();
        while sent.len() < in_flight && now < end {
            wire.request();
            sent.push_back(now);
        }
        if sent.is_empty() {
            return Ok(times);
        }
        socket.write_all(&wire.unsent).await?;
        wire.unsent.clear();
        let read = socket.read_buf(&mut unread).await?;
        ensure!(read > 0, "the server closed a connection");
        let acks = wire.acks(&mut unread)?;
        ensure!(acks <= sent.len(), "there are more acks than records");
        times.extend(sent.drain(..acks).map(|at| at.elapsed()));
    }
}
