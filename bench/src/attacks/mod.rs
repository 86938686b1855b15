//! Clients that take all they can get, or make a node work for nothing. `kelda-bench overload` measures what an honest client
//! beside them has to bear; `tests/system/faults` sees that it gets what it asks for.

pub(crate) mod raw;

use std::{
    future::{pending, poll_fn},
    net::SocketAddr,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use h2::client::{Builder, Connection, ResponseFuture, SendRequest};
use http::Request;
use kelda_proto::{
    batch, payload,
    v1::{self, Compression, LogRecord, RecordBatch},
};
use prost::{Message, bytes::Bytes};
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{sleep, timeout},
};

/// How many times slower than before an honest client may become, by its 99th percentile.
pub(crate) const SLOWER_MAX: u32 = 20;
/// How long a node may take to be at rest after an attack.
pub(crate) const REST_MAX: Duration = Duration::from_secs(10);
/// For an attack in full size, see [`Attack::begin`].
pub(crate) const WHOLE: usize = 1;
/// The topic of the honest client.
pub(crate) const HONEST_TOPIC: &str = "honest";

const MIB: usize = 1 << 20;
/// Window of clients that read what they get.
const WINDOW: u32 = 64 << 20;
/// How long a call of the preparation may take, and how long to wait for a node that does not come to rest.
const PATIENCE: Duration = Duration::from_secs(60);
/// Partitions of a wide topic, the most that there can be.
const PARTITIONS_MAX: usize = 10_000;
/// Records of a request, the most that there can be.
const RECORDS_MAX: usize = 65_536;
/// Connections that do nothing.
const SILENT: usize = 10_000;
/// How long to wait for a stream that the node does not allow yet.
const STREAM_WAIT: Duration = Duration::from_secs(1);
/// At rest: no more than this part of a core, for so long.
const REST_CPU: f64 = 0.05;
const REST: Duration = Duration::from_secs(1);

/// One kind of attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attack {
    /// Streams of stored records that nobody reads.
    UnreadStreams,
    /// Streams of batches that unpack to a thousand times their size; nobody reads them.
    UnreadBombs,
    /// Fetches of millions of empty records, which take more room than their bytes.
    EmptyRecords,
    /// Streams that follow as many partitions as there can be.
    WideStreams,
    /// Produces of as many records as there can be, each for another partition.
    ScatteredRecords,
    /// Streams and connections that do nothing.
    Idlers,
    /// Pages and health watches that nobody reads.
    UnreadPages,
    /// SETTINGS that change the window of all streams again and again.
    Settings,
    /// Connections that reset all their streams, each of which makes the HTTP/2 library log a warning.
    Resets,
    /// Pages of another origin that try to delete the honest client's topic.
    ForeignPages,
}

/// An attack that is under way, until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct Running {
    tasks: JoinSet<()>,
    silent: Vec<TcpStream>,
}

impl Attack {
    /// All kinds.
    pub(crate) const ALL: [Self; 10] = [
        Self::UnreadStreams,
        Self::UnreadBombs,
        Self::EmptyRecords,
        Self::WideStreams,
        Self::ScatteredRecords,
        Self::Idlers,
        Self::UnreadPages,
        Self::Settings,
        Self::Resets,
        Self::ForeignPages,
    ];

    /// What it is, with its figures.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::UnreadStreams => "600 unread streams of 8 MiB messages",
            Self::UnreadBombs => "60 unread streams of batches that unpack to 16 MiB",
            Self::EmptyRecords => "8 readers of 16 MiB of empty records",
            Self::WideStreams => "20 streams of 10,000 partitions",
            Self::ScatteredRecords => "4 producers of 65,536 records for 10,000 partitions",
            Self::Idlers => "1,200 idle streams and 10,000 silent connections",
            Self::UnreadPages => "20,000 unread pages and 20,000 unread health watches",
            Self::Settings => "8 connections with 250 streams that change their windows",
            Self::Resets => "4 clients that connect and reset 100 streams, again and again",
            Self::ForeignPages => "4 pages of another origin that delete the honest topic",
        }
    }

    /// How many MiB a node with default settings may grow by: the budgets that the attack uses, and 100 MB.
    pub(crate) fn memory_mib_max(self) -> u32 {
        const BUDGET_MIB: u32 = 256;
        const BESIDE_MIB: u32 = 95;
        match self {
            // Records in flight, and their answers.
            Self::ScatteredRecords => 2 * BUDGET_MIB + BESIDE_MIB,
            _ => BUDGET_MIB + BESIDE_MIB,
        }
    }

    /// Creates and fills the topic that it needs. Its number of partitions is divided by `parts`.
    pub(crate) async fn prepare(self, address: SocketAddr, parts: usize) -> Result<()> {
        let (name, partition_count) = match self {
            Self::WideStreams | Self::ScatteredRecords => ("wide", PARTITIONS_MAX / parts),
            _ => ("attacked", 1),
        };
        let mut tasks = JoinSet::new();
        let connection = open(address, WINDOW, &mut tasks).await?;
        let create = v1::CreateTopicRequest {
            name: name.to_owned(),
            partition_count: i32::try_from(partition_count)?,
            replication_factor: 1,
            ..Default::default()
        };
        prepare_by(&connection, CREATE, &create).await?;
        let (batch, count) = match self {
            Self::UnreadStreams => (pack(&[value(MIB - 100)], Compression::None)?, 32),
            Self::UnreadBombs => (pack(&vec![value(MIB - 100); 15], Compression::Zstd)?, 4),
            Self::EmptyRecords => {
                let empty = vec![LogRecord::default(); RECORDS_MAX];
                (pack(&empty, Compression::None)?, 128)
            }
            _ => return Ok(()),
        };
        let produce = v1::ProduceRequest {
            topic: name.to_owned(),
            payload: payload::batch(batch),
            ..Default::default()
        };
        for _ in 0..count {
            prepare_by(&connection, PRODUCE, &produce).await?;
        }
        Ok(())
    }

    /// Begins it. The numbers of its scattered records and silent connections are divided by `parts`. What the node refuses is
    /// no error: that is its right.
    pub(crate) async fn begin(self, address: SocketAddr, parts: usize) -> Result<Running> {
        let mut running = Running::default();
        match self {
            Self::UnreadStreams => {
                let consume = consume("attacked", 8 * MIB);
                running.stall(address, 3, 200, CONSUME, &consume).await?;
            }
            Self::UnreadBombs => {
                let consume = consume("attacked", 1);
                running.stall(address, 1, 60, CONSUME, &consume).await?;
            }
            Self::WideStreams => {
                let consume = consume("wide", 0);
                running.stall(address, 1, 20, CONSUME, &consume).await?;
            }
            Self::EmptyRecords => {
                let fetch = v1::FetchRequest {
                    topic: "attacked".to_owned(),
                    bytes_max: 16 << 20,
                    ..Default::default()
                };
                running.repeat(address, 8, FETCH, &fetch).await?;
            }
            Self::ScatteredRecords => {
                let key = |number: usize| LogRecord {
                    key: Some(Bytes::from(number.to_string())),
                    ..LogRecord::default()
                };
                let records = (0..RECORDS_MAX / parts).map(key).collect();
                let scattered = v1::ProduceRequest {
                    topic: "wide".to_owned(),
                    payload: payload::records(records),
                    ..Default::default()
                };
                running.repeat(address, 4, PRODUCE, &scattered).await?;
            }
            Self::Idlers => {
                let consume = consume("attacked", 0);
                running.stall(address, 6, 200, CONSUME, &consume).await?;
                for _ in 0..SILENT / parts {
                    running.silent.push(TcpStream::connect(address).await?);
                }
            }
            Self::UnreadPages => {
                running.stall(address, 100, 200, METRICS, &()).await?;
                running.stall(address, 100, 200, WATCH, &()).await?;
            }
            Self::Settings => {
                let consume = consume("attacked", 0);
                for _ in 0..8 {
                    running.churn(address, 250, &consume).await?;
                }
            }
            Self::Resets => running.flood(address, 4, &raw::resets()),
            Self::ForeignPages => running.flood(address, 4, &foreign_delete()),
        }
        Ok(running)
    }
}

/// How long it takes until a node has next to nothing to do. `cpu` says how much CPU time it has used.
pub(crate) async fn until_rest(cpu: impl AsyncFn() -> Result<Duration>) -> Result<Duration> {
    let begun = Instant::now();
    loop {
        let (before, since) = (cpu().await?, begun.elapsed());
        sleep(REST).await;
        let used = cpu().await?.saturating_sub(before);
        if used < REST.mul_f64(REST_CPU) || since > PATIENCE {
            return Ok(since);
        }
    }
}

const CREATE: &str = "/kelda.v1.TopicService/CreateTopic";
const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
const FETCH: &str = "/kelda.v1.ConsumeService/Fetch";
const CONSUME: &str = "/kelda.v1.ConsumeService/Consume";
const WATCH: &str = "/grpc.health.v1.Health/Watch";
const METRICS: &str = "/metrics";

fn foreign_delete() -> Vec<u8> {
    let delete = v1::DeleteTopicRequest {
        name: HONEST_TOPIC.to_owned(),
        ..Default::default()
    };
    raw::foreign_call("/kelda.v1.TopicService/DeleteTopic", &framed(&delete))
}

/// A message as gRPC sends it.
pub(crate) fn framed(message: &impl Message) -> Vec<u8> {
    let length = u32::try_from(message.encoded_len()).expect("no attack is that large");
    [&[0][..], &length.to_be_bytes(), &message.encode_to_vec()].concat()
}

fn value(bytes: usize) -> LogRecord {
    LogRecord {
        value: Some(Bytes::from(vec![0; bytes])),
        ..LogRecord::default()
    }
}

fn pack(records: &[LogRecord], compression: Compression) -> Result<RecordBatch> {
    batch::pack(records, compression).context("the batch is too large")
}

fn consume(topic: &str, message_bytes_max: usize) -> v1::ConsumeRequest {
    v1::ConsumeRequest {
        topic: topic.to_owned(),
        follow: true,
        message_bytes_max: i32::try_from(message_bytes_max).unwrap_or(i32::MAX),
        ..Default::default()
    }
}

async fn connect(
    address: SocketAddr,
    window: u32,
) -> Result<(SendRequest<Bytes>, Connection<TcpStream, Bytes>)> {
    let stream = TcpStream::connect(address).await?;
    let mut builder = Builder::new();
    builder.initial_window_size(window);
    builder.initial_connection_window_size(WINDOW);
    let connected = timeout(PATIENCE, builder.handshake(stream)).await??;
    Ok(connected)
}

/// A connection that `tasks` keep open. How it ends is for the node to say.
async fn open(
    address: SocketAddr,
    window: u32,
    tasks: &mut JoinSet<()>,
) -> Result<SendRequest<Bytes>> {
    let (sender, connection) = connect(address, window).await?;
    tasks.spawn(async move {
        let _ = connection.await;
    });
    Ok(sender)
}

/// Begins a call; without an answer if the node refuses the stream.
async fn send(
    sender: &SendRequest<Bytes>,
    path: &str,
    message: &impl Message,
) -> Option<ResponseFuture> {
    let method = if path == METRICS { "GET" } else { "POST" };
    let request = Request::builder()
        .method(method)
        .uri(format!("http://localhost{path}"));
    let request = request
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .ok()?;
    let ready = sender.clone().ready();
    let mut sender = timeout(STREAM_WAIT, ready).await.ok()?.ok()?;
    if path == METRICS {
        return Some(sender.send_request(request, true).ok()?.0);
    }
    let (response, mut body) = sender.send_request(request, false).ok()?;
    body.send_data(framed(message).into(), true).ok()?;
    Some(response)
}

/// Reads an answer to its end; says whether the call succeeded.
async fn read(response: ResponseFuture) -> Result<bool> {
    let response = response.await?;
    if response.headers().contains_key("grpc-status") {
        return Ok(response.headers()["grpc-status"] == "0");
    }
    let mut body = response.into_body();
    while let Some(data) = body.data().await {
        let length = data?.len();
        body.flow_control().release_capacity(length)?;
    }
    let trailers = body.trailers().await?.context("an answer without an end")?;
    Ok(trailers.get("grpc-status").is_some_and(|it| it == "0"))
}

async fn prepare_by(sender: &SendRequest<Bytes>, path: &str, message: &impl Message) -> Result<()> {
    let response = send(sender, path, message).await;
    let response = response.context("the node refuses a stream")?;
    ensure!(timeout(PATIENCE, read(response)).await??, "{path} failed");
    Ok(())
}

impl Running {
    /// Lets each client send `bytes` on one connection after the other.
    fn flood(&mut self, address: SocketAddr, clients: usize, bytes: &[u8]) {
        for _ in 0..clients {
            self.tasks.spawn(raw::repeat(address, bytes.to_vec()));
        }
    }

    /// Calls on many streams, none of which lets anything of its answer come.
    async fn stall(
        &mut self,
        address: SocketAddr,
        connections: usize,
        streams: usize,
        path: &'static str,
        message: &impl Message,
    ) -> Result<()> {
        for _ in 0..connections {
            let sender = open(address, 0, &mut self.tasks).await?;
            let mut kept = Vec::new();
            while kept.len() < streams
                && let Some(response) = send(&sender, path, message).await
            {
                kept.push(response);
            }
            self.keep((sender, kept));
        }
        Ok(())
    }

    /// Keeps calls open.
    fn keep(&mut self, calls: (SendRequest<Bytes>, Vec<ResponseFuture>)) {
        self.tasks.spawn(async move {
            let _calls = calls;
            pending::<()>().await;
        });
    }

    /// Calls again and again on connections of their own, and reads the answers.
    async fn repeat(
        &mut self,
        address: SocketAddr,
        clients: usize,
        path: &'static str,
        message: &(impl Message + Clone + 'static),
    ) -> Result<()> {
        let message = Arc::new(message.clone());
        for _ in 0..clients {
            let sender = open(address, WINDOW, &mut self.tasks).await?;
            let message = Arc::clone(&message);
            self.tasks.spawn(async move {
                while let Some(response) = send(&sender, path, message.as_ref()).await {
                    if !matches!(read(response).await, Ok(true)) {
                        // What is refused is tried again a little later, as clients do.
                        sleep(Duration::from_millis(50)).await;
                    }
                }
            });
        }
        Ok(())
    }

    /// Changes the window of all streams whenever the node has taken the change before.
    async fn churn(
        &mut self,
        address: SocketAddr,
        streams: usize,
        message: &impl Message,
    ) -> Result<()> {
        let (sender, mut connection) = connect(address, 0).await?;
        let mut window = 0;
        self.tasks.spawn(poll_fn(move |cx| {
            if connection.poll_unpin(cx).is_ready() {
                return Poll::Ready(());
            }
            if connection.set_initial_window_size(window).is_ok() {
                window = 1 - window;
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        }));
        let mut kept = Vec::new();
        while kept.len() < streams
            && let Some(response) = send(&sender, CONSUME, message).await
        {
            kept.push(response);
        }
        self.keep((sender, kept));
        Ok(())
    }
}
