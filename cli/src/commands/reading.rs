//! Everything that one node says about itself and its cluster, for `top` and `doctor`.

use std::time::Duration;

use kelda_client::{Client, Options};
use kelda_proto::v1::{GetStatusRequest, GetStatusResponse, ListNodesRequest, Node};

use crate::{
    client::{Security, refused},
    failure::{Exit, Failure},
    page,
    parse::metrics::Metrics,
};

/// The answers of one node.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) status: GetStatusResponse,
    pub(super) nodes: Vec<Node>,
    pub(super) metrics: Metrics,
}

/// Asks the node at one address. Unlike other commands, it neither retries nor goes on to another node.
pub(super) struct Reader {
    pub(super) address: String,
    /// Only the metrics need a grant.
    pub(super) with_metrics: bool,
    security: Security,
    timeout: Duration,
    client: Option<Client>,
}

impl Reader {
    pub(super) fn new(address: &str, security: &Security, timeout: Duration) -> Self {
        Self {
            address: address.to_owned(),
            with_metrics: true,
            security: security.clone(),
            timeout,
            client: None,
        }
    }

    /// Ends within the timeout.
    pub(super) async fn read(&mut self) -> Result<Reading, Failure> {
        let timeout = self.timeout;
        let outcome = tokio::time::timeout(timeout, Box::pin(self.ask())).await;
        outcome.map_err(|_| {
            let message = format!("{} does not answer within {timeout:?}", self.address);
            Failure::new(Exit::Unreachable, message)
        })?
    }

    async fn ask(&mut self) -> Result<Reading, Failure> {
        // It is put back only if it works.
        let client = self.client.take();
        // A page explains a failure of TLS better than the library does.
        let path = if self.with_metrics {
            "/metrics"
        } else {
            "/health/live"
        };
        let page = page::get(&self.address, path, &self.security, self.timeout).await?;
        if !page.status().is_success() {
            let (address, status) = (&self.address, page.status());
            let cause = page::refusal(&page)
                .map(|it| format!(": {it}"))
                .unwrap_or_default();
            return Err(Failure::failed(format!(
                "{address} answers {status} for {path}{cause}"
            )));
        }
        let client = match client {
            Some(client) => client,
            None => Client::try_connect(self.options()).await?,
        };
        let mut service = client.cluster_service();
        let status = service.get_status(GetStatusRequest {}).await;
        let status = status.map_err(refused)?.into_inner();
        let nodes = service.list_nodes(ListNodesRequest {}).await;
        let nodes = nodes.map_err(refused)?.into_inner().nodes;
        self.client = Some(client);
        Ok(Reading {
            status,
            nodes,
            metrics: match self.with_metrics {
                true => Metrics::parse(&String::from_utf8_lossy(page.body())),
                false => Metrics::default(),
            },
        })
    }

    pub(super) fn options(&self) -> Options {
        Options {
            servers: vec![self.address.clone()],
            tls: self.security.tls.clone(),
            token: self.security.token.clone(),
            connect_timeout: self.timeout,
            keepalive_timeout: Duration::from_secs(1),
            ..Options::default()
        }
    }
}
