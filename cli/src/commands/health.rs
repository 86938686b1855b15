//! `kelda health`.

use clap::Args;
use futures::future::join_all;
use http::StatusCode;

use crate::{client::ClientOptions, failure::Failure, output::write_line, page};

/// Check whether a node is ready to serve: exit code 0 if it is, otherwise 1
///
/// Made for health checks of containers. It asks each node of --server once for /health/ready, and all must be ready.
/// A restarted node is ready once it has caught up. `cluster health` checks the whole cluster.
#[derive(Debug, Args)]
pub(crate) struct Health {
    /// Check only that the process works, with /health/live; a node that has lost the others is live, but not ready
    #[arg(long)]
    live: bool,
}

impl Health {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let state = if self.live { "live" } else { "ready" };
        let servers = &options.target.servers;
        let checks = servers.iter().map(|it| check(it, state, options));
        let outcomes = join_all(checks).await.into_iter();
        let problems: Vec<String> = outcomes.filter_map(Result::err).collect();
        if problems.is_empty() {
            write_line(state)
        } else {
            // Also if no node can be reached: Docker knows only the codes 0 and 1.
            Err(Failure::failed(problems.join("; ")))
        }
    }
}

async fn check(server: &str, state: &str, options: &ClientOptions) -> Result<(), String> {
    let security = options.target.security.without_token();
    let response = page::get(
        server,
        &format!("/health/{state}"),
        &security,
        options.timeout,
    )
    .await;
    let response = response.map_err(|failure| failure.to_string())?;
    let body: serde_json::Value = serde_json::from_slice(response.body()).unwrap_or_default();
    match response.status() {
        StatusCode::OK => Ok(()),
        _ if body["status"] == "catching_up" => {
            Err(format!("{server} is not {state}: it is catching up"))
        }
        status => Err(format!("{server} is not {state}: it answers {status}")),
    }
}
