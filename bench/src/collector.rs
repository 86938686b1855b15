//! A receiver of OTLP over gRPC. It reads every export to its end and accepts it, but decodes nothing: a real collector
//! would not share its cores with the broker.

use std::net::SocketAddr;

use anyhow::Result;
use h2::{RecvStream, server::SendResponse};
use http::{HeaderMap, HeaderValue, Response};
use prost::bytes::Bytes;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::{Builder, Runtime},
};

/// Room for a whole export, so that none waits for flow control.
const WINDOW_BYTES: u32 = 4 << 20;
/// An empty gRPC message, which says that all was taken.
const ACCEPTED: &[u8] = &[0; 5];

/// See the module. It ends when it is dropped.
pub(crate) struct Collector {
    address: SocketAddr,
    _runtime: Runtime,
}

impl Collector {
    /// Listens on a free port.
    pub(crate) fn start() -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?;
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // The broker counts a failure as dropped spans.
                tokio::spawn(serve(stream));
            }
        });
        Ok(Self {
            address,
            _runtime: runtime,
        })
    }

    /// Its endpoint.
    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

async fn serve(stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut connection = h2::server::Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .handshake::<_, Bytes>(stream)
        .await?;
    while let Some(call) = connection.accept().await {
        let (request, response) = call?;
        tokio::spawn(accept(request.into_body(), response));
    }
    Ok(())
}

async fn accept(mut export: RecvStream, mut response: SendResponse<Bytes>) -> Result<()> {
    while let Some(data) = export.data().await {
        export.flow_control().release_capacity(data?.len())?;
    }
    let head = Response::builder().header("content-type", "application/grpc");
    let mut body = response.send_response(head.body(())?, false)?;
    body.send_data(Bytes::from_static(ACCEPTED), false)?;
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    Ok(body.send_trailers(trailers)?)
}
