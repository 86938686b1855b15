//! Quotas as the commands show them: with the words that `set` takes.

use kelda_client::Client;
use kelda_proto::v1::QuotaInfo;
use kelda_server::types::quota::{Key, Kind, Quota};
use serde::Serialize;

use crate::{failure::Failure, output::Table, parse::size};

/// A quota that is in force.
#[derive(Debug, Serialize)]
pub(super) struct View {
    #[serde(skip)]
    pub(super) key: Key,
    subject: String,
    kind: &'static str,
    pub(super) per_second: i64,
    node_per_second: f64,
    pub(super) from_configuration: bool,
}

impl View {
    /// All quotas of the node that answers.
    pub(super) async fn all(client: &Client) -> Result<Vec<Self>, Failure> {
        let quotas = client.cluster().quotas().await?;
        let views: Option<_> = quotas.iter().map(Self::new).collect();
        views.ok_or_else(|| {
            Failure::failed("the broker has a quota that this version does not know: upgrade kelda")
        })
    }

    /// The one with this key, or otherwise with the node's spelling of its OIDC issuer.
    pub(super) async fn find(client: &Client, key: &Key) -> Result<Option<Self>, Failure> {
        let all = Self::all(client).await?;
        let alike = all.into_iter().filter(|view| view.key.is_like(key));
        Ok(alike.min_by_key(|view| view.key != *key))
    }

    fn new(info: &QuotaInfo) -> Option<Self> {
        let Quota { key, per_second } = info.quota.as_ref()?.try_into().ok()?;
        Some(Self {
            subject: key.subject.to_string(),
            kind: key.kind.name(),
            key,
            per_second,
            node_per_second: info.node_per_second,
            from_configuration: info.from_configuration,
        })
    }
}

pub(super) fn table(views: &[View]) -> String {
    let mut table = Table::new(["SUBJECT", "KIND", "RATE", "PER NODE", "SOURCE"]);
    for view in views {
        let source = if view.from_configuration {
            "--quotas"
        } else {
            "cluster"
        };
        table.row([
            view.subject.clone(),
            view.kind.to_owned(),
            rate(view.key.kind, view.per_second as f64),
            rate(view.key.kind, view.node_per_second),
            source.to_owned(),
        ]);
    }
    table.render()
}

pub(super) fn rate(kind: Kind, per_second: f64) -> String {
    match kind {
        Kind::BytesIn | Kind::BytesOut => format!("{}/s", size::human(per_second.ceil() as i64)),
        _ if per_second.fract() == 0.0 => format!("{per_second}/s"),
        _ => format!("{per_second:.2}/s"),
    }
}
