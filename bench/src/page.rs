//! The metrics page of a node, over bare HTTP/1.1.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Result, ensure};

/// How long it may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The whole response.
pub(crate) fn metrics(node: SocketAddr) -> Result<String> {
    let mut stream = TcpStream::connect(node)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(
        answer.starts_with("HTTP/1.1 200"),
        "/metrics was not answered"
    );
    Ok(answer)
}

/// Sum of the series of a metric, or nothing if it has none. With its labels, `name` is one series.
pub(crate) fn sum(page: &str, name: &str) -> Option<f64> {
    let series = page.lines().filter_map(|line| {
        let rest = line.strip_prefix(name)?;
        (rest.starts_with(' ') || rest.starts_with('{'))
            .then(|| rest.rsplit_once(' ')?.1.parse::<f64>().ok())?
    });
    series.reduce(|sum, value| sum + value)
}
