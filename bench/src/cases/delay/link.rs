//! Ports that pass connections on to others, with a delay in each direction.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::Result;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpSocket, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    runtime::{Builder, Runtime},
    sync::{mpsc, watch},
    time::{Instant, sleep_until},
};

/// Where its own connections come from, so that they can be told from those of the nodes.
pub(super) const SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);
const CHUNK_BYTES: usize = 256 << 10;
/// On their way in one direction of a connection: more than the window of HTTP/2.
const CHUNKS_MAX: usize = 4096;

type Delay = watch::Receiver<Duration>;

/// Its ports and connections end when it is dropped.
pub(super) struct Link {
    runtime: Runtime,
    delay: watch::Sender<Duration>,
}

impl Link {
    pub(super) fn start() -> Result<Self> {
        let mut runtime = Builder::new_multi_thread();
        Ok(Self {
            runtime: runtime.worker_threads(1).enable_all().build()?,
            delay: watch::Sender::default(),
        })
    }

    pub(super) fn set_delay(&self, delay: Duration) {
        self.delay.send_replace(delay);
    }

    /// Opens a port that leads to this one of loopback.
    pub(super) fn pass_to(&self, port: u16) -> Result<u16> {
        let listener = self.runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let (own, delay) = (listener.local_addr()?.port(), self.delay.subscribe());
        self.runtime.spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(connect(near, port, delay.clone()));
            }
        });
        Ok(own)
    }
}

async fn connect(near: TcpStream, port: u16, delay: Delay) -> io::Result<()> {
    let far = TcpSocket::new_v4()?;
    far.bind(SocketAddr::from((SOURCE, 0)))?;
    let far = far.connect((Ipv4Addr::LOCALHOST, port).into()).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (near, far) = (near.into_split(), far.into_split());
    tokio::try_join!(pass(near.0, far.1, &delay), pass(far.0, near.1, &delay)).map(drop)
}

async fn pass(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: &Delay) -> io::Result<()> {
    let (sender, mut chunks) = mpsc::channel(CHUNKS_MAX);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            let chunk = (Instant::now() + *delay.borrow(), buffer[..length].to_vec());
            if length == 0 || sender.send(chunk).await.is_err() {
                return Ok(());
            }
        }
    };
    let write = async move {
        while let Some((due, chunk)) = chunks.recv().await {
            // A timer would add up to a millisecond where there is to be no delay.
            if due > Instant::now() {
                sleep_until(due).await;
            }
            to.write_all(&chunk).await?;
        }
        Ok(())
    };
    tokio::try_join!(read, write).map(drop)
}
