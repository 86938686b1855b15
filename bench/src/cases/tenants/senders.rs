//! The connections that repeat a request, and connect again when the node ends them.

use std::{
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};
use futures::future::try_join_all;
use h2::{RecvStream, client::SendRequest};
use http::{HeaderMap, Request, Response};
use prost::bytes::Bytes;
use tokio::{net::TcpStream, task::JoinSet, time::sleep};

pub(super) const CONNECTIONS: u32 = 200;
/// Streams that fill the window of their connection.
const WAITING_STREAMS: usize = 4;
/// Between a response and the next request, and between two counts of the connections.
const PAUSE: Duration = Duration::from_millis(50);
/// How long the node may take until it has responded to each kind of request.
const BEGIN_MAX: Duration = Duration::from_secs(30);

/// A request that is sent again and again.
pub(super) struct Call {
    pub(super) path: &'static str,
    pub(super) headers: &'static [(&'static str, &'static str)],
    pub(super) token: Option<String>,
    pub(super) body: Bytes,
    /// Otherwise several are begun, and stay open until the node ends them.
    pub(super) ends: bool,
}

/// All senders. They stop when this is dropped.
pub(super) struct Senders {
    loads: Vec<Arc<Load>>,
    tasks: JoinSet<()>,
}

/// What the senders of one request share.
struct Load {
    call: Call,
    connected: AtomicU32,
    has_response: AtomicBool,
    /// A refusal which shows that the request does not reach the code that it should load.
    mistake: OnceLock<String>,
}

impl Senders {
    /// Divides the connections among the calls, and waits until the node has responded to each call.
    pub(super) async fn begin(address: SocketAddr, calls: Vec<Call>) -> Result<Self> {
        let load = |call| Load {
            call,
            connected: AtomicU32::new(0),
            has_response: AtomicBool::new(false),
            mistake: OnceLock::new(),
        };
        let loads: Vec<_> = calls.into_iter().map(load).map(Arc::new).collect();
        let mut tasks = JoinSet::new();
        for load in loads.iter().cycle().take(CONNECTIONS as usize) {
            tasks.spawn(Arc::clone(load).keep_sending(address));
        }
        let begun = Instant::now();
        while let Some(load) = loads.iter().find(|it| !it.has_response.load(Relaxed)) {
            let path = load.call.path;
            ensure!(begun.elapsed() < BEGIN_MAX, "{path} has got no response");
            sleep(PAUSE).await;
        }
        Ok(Self { loads, tasks })
    }

    /// Counts the connections for so long.
    pub(super) fn mean_connected(&self, run: Duration) -> f64 {
        let (begun, mut sum, mut counts) = (Instant::now(), 0_u32, 0_u32);
        while begun.elapsed() < run {
            let connected = self.loads.iter().map(|it| it.connected.load(Relaxed));
            sum += connected.sum::<u32>();
            counts += 1;
            thread::sleep(PAUSE);
        }
        f64::from(sum) / f64::from(counts.max(1))
    }

    /// Stops them. Fails if a request has missed its aim.
    pub(super) fn end(self) -> Result<()> {
        drop(self.tasks);
        for load in &self.loads {
            if let Some(mistake) = load.mistake.get() {
                bail!("{} was no load: {mistake}", load.call.path);
            }
        }
        Ok(())
    }
}

impl Load {
    async fn keep_sending(self: Arc<Self>, address: SocketAddr) {
        loop {
            // The node may end a connection as it likes. The count shows if it takes none.
            drop(self.connect_and_send(address).await);
            sleep(PAUSE / 10).await;
        }
    }

    async fn connect_and_send(&self, address: SocketAddr) -> Result<()> {
        let socket = TcpStream::connect(address).await?;
        let (sender, connection) = h2::client::handshake(socket).await?;
        let streams = if self.call.ends { 1 } else { WAITING_STREAMS };
        let streams: Vec<_> = (0..streams).map(|_| self.repeat(sender.clone())).collect();
        self.connected.fetch_add(1, Relaxed);
        tokio::select! {
            _ = connection => {}
            _ = try_join_all(streams) => {}
        }
        self.connected.fetch_sub(1, Relaxed);
        Ok(())
    }

    async fn repeat(&self, mut sender: SendRequest<Bytes>) -> Result<()> {
        let call = &self.call;
        loop {
            let mut request = Request::post(format!("http://localhost{}", call.path));
            for (name, value) in call.headers {
                request = request.header(*name, *value);
            }
            if let Some(token) = &call.token {
                request = request.header("authorization", format!("Bearer {token}"));
            }
            let request = request.body(())?;
            sender = sender.ready().await?;
            let (response, mut body) = sender.send_request(request, false)?;
            body.send_data(call.body.clone(), call.ends)?;
            // A refusal or a reset is the node's right.
            if let Ok(response) = response.await {
                drop(self.read(response).await);
            }
            drop(body);
            sleep(PAUSE).await;
        }
    }

    async fn read(&self, response: Response<RecvStream>) -> Result<()> {
        let (head, mut body) = response.into_parts();
        if matches!(head.status.as_u16(), 401 | 404 | 405 | 415 | 501) {
            self.mistake.get_or_init(|| head.status.to_string());
        }
        self.check_code(&head.headers);
        self.has_response.store(true, Relaxed);
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
        }
        self.check_code(&body.trailers().await?.unwrap_or_default());
        Ok(())
    }

    fn check_code(&self, headers: &HeaderMap) {
        let code = headers.get("grpc-status").and_then(|it| it.to_str().ok());
        // NOT_FOUND, UNIMPLEMENTED and UNAUTHENTICATED.
        if let Some(code @ ("5" | "12" | "16")) = code {
            self.mistake.get_or_init(|| format!("gRPC code {code}"));
        }
    }
}
