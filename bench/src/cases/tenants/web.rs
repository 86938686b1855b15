//! The other tenant's producer over Connect. Its request is large enough to need room, and turns for gzip and for JSON.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use h2::client::SendRequest;
use http::Request;
use prost::bytes::Bytes;
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use super::inputs::PRODUCE;
use crate::attacks::HONEST_TOPIC;

/// Of the record's value in base64.
const VALUE_BYTES: usize = 32 << 10;
/// Between two requests.
const PAUSE: Duration = Duration::from_millis(10);

/// Sends one record at a time.
pub(super) struct Producer {
    address: SocketAddr,
    token: String,
    body: Bytes,
}

impl Producer {
    /// `directory` has its token.
    pub(super) fn new(address: SocketAddr, directory: &Path) -> Result<Self> {
        let value = "A".repeat(VALUE_BYTES);
        let request = serde_json::json!({
            "topic": HONEST_TOPIC,
            "recordSet": {"records": [{"value": value}]},
        });
        let file = directory.join("request.json");
        fs::write(&file, request.to_string())?;
        let gzip = Command::new("gzip").arg("-c").arg(file).output();
        let gzip = gzip.context("cannot run gzip")?;
        ensure!(gzip.status.success(), "gzip failed");
        Ok(Self {
            address,
            token: fs::read_to_string(directory.join("honest.token"))?,
            body: gzip.stdout.into(),
        })
    }

    /// The 99th percentile in milliseconds, and errors. A request that fails counts with the time that it took.
    pub(super) async fn measure(&self, run: Duration) -> Result<(f64, f64)> {
        let (begun, mut times, mut errors) = (Instant::now(), Vec::new(), 0.0);
        let mut sender = None;
        while begun.elapsed() < run {
            let sent = Instant::now();
            let produced = timeout(run, self.produce(&mut sender)).await;
            times.push(sent.elapsed());
            if let Err(error) = produced.context("no response").and_then(|it| it) {
                if errors < 1.0 {
                    eprintln!("JSON in gzip: {error:#}");
                }
                errors += 1.0;
            }
            sleep(PAUSE).await;
        }
        times.sort();
        let p99 = times.get(times.len() * 99 / 100);
        let p99 = p99.context("nothing was sent")?;
        Ok((p99.as_secs_f64() * 1000.0, errors))
    }

    /// `kept` has the connection, unless that has failed.
    async fn produce(&self, kept: &mut Option<SendRequest<Bytes>>) -> Result<()> {
        let sender = match kept.take() {
            Some(sender) => sender,
            None => self.connect().await?,
        };
        let request = Request::post(format!("http://localhost{PRODUCE}"))
            .header("content-type", "application/json")
            .header("content-encoding", "gzip")
            .header("authorization", format!("Bearer {}", self.token))
            .body(())?;
        let mut sender = sender.ready().await?;
        let (response, mut body) = sender.send_request(request, false)?;
        body.send_data(self.body.clone(), true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut said = Vec::new();
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            said.extend_from_slice(&data);
        }
        *kept = Some(sender);
        let said = String::from_utf8_lossy(&said);
        ensure!(head.status.is_success(), "{}: {said}", head.status);
        Ok(())
    }

    async fn connect(&self) -> Result<SendRequest<Bytes>> {
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        let (sender, connection) = h2::client::handshake(socket).await?;
        tokio::spawn(connection);
        Ok(sender)
    }
}
