//! Producers on one thread, each of which sends its next record when the last is acknowledged.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::{
    PRODUCERS, RECORD_BYTES,
    wire::{Protocol, Wire},
};
use crate::cases::block_on;

/// How long after the end of a run the last ack may come.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Done {
    pub(super) count: usize,
    pub(super) per_second: f64,
}

/// Each producer has a connection of its own, because HTTP/1.1 has one request in flight on a connection.
pub(super) fn run(address: SocketAddr, protocol: Protocol, time: Duration) -> Result<Done> {
    block_on(async {
        let sockets = try_join_all((0..PRODUCERS).map(|_| TcpStream::connect(address))).await?;
        let started = Instant::now();
        let producing = sockets.into_iter().map(|socket| {
            let producing = produce(socket, Wire::new(protocol, RECORD_BYTES), started + time);
            async { tokio::spawn(producing).await? }
        });
        let all = timeout(time + PATIENCE, try_join_all(producing));
        let count: usize = all.await.context("acks are missing")??.iter().sum();
        ensure!(count > 0, "nothing was sent");
        Ok(Done {
            count,
            per_second: count as f64 / started.elapsed().as_secs_f64(),
        })
    })
}

/// Returns the number of acks.
async fn produce(mut socket: TcpStream, mut wire: Wire, end: Instant) -> Result<usize> {
    socket.set_nodelay(true)?;
    let (mut sent, mut acks) = (0, 0);
    let mut unread = Vec::with_capacity(16 << 10);
    loop {
        if acks == sent {
            if Instant::now() >= end {
                return Ok(acks);
            }
            wire.request();
            sent += 1;
        }
        socket.write_all(&wire.unsent).await?;
        wire.unsent.clear();
        let read = socket.read_buf(&mut unread).await?;
        ensure!(read > 0, "the server closed a connection");
        acks += wire.acks(&mut unread)?;
        ensure!(acks <= sent, "there are more acks than records");
    }
}
