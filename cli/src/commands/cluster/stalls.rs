//! The stalled consumer groups and uploads in `kelda cluster health`.

use std::time::Duration;

use kelda_client::{Client, Error};
use kelda_proto::v1::{GetClusterStatsRequest, GroupStall, GroupStats, NodeStats};
use serde::Serialize;
use tokio::time::timeout;
use tonic::Code;

use crate::{
    client::ClientOptions,
    commands::{group, topic::tier},
    output::counted,
};

/// The health of the nodes is of use without them, above all while the cluster is in trouble.
const PATIENCE: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Stalls {
    stalled_group_count: Option<usize>,
    stalled_groups: Vec<Stalled>,
    /// Absent without tiered storage.
    #[serde(skip_serializing_if = "Option::is_none")]
    tier_problems: Option<Vec<TierProblem>>,
    #[serde(skip)]
    is_incomplete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Stalled {
    group: String,
    stalls: Vec<GroupStall>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct TierProblem {
    node_id: u64,
    problem: String,
}

fn tier_problems(nodes: &[NodeStats]) -> Option<Vec<TierProblem>> {
    let problems = nodes.iter().filter_map(|it| {
        Some(TierProblem {
            node_id: it.node_id,
            problem: tier::problem(it.tier.as_ref()?)?,
        })
    });
    nodes
        .iter()
        .any(|it| it.tier.is_some())
        .then(|| problems.collect())
}

impl Stalls {
    /// They stay unknown if the broker does not say.
    pub(super) async fn ask(options: &ClientOptions) -> Self {
        let asked = timeout(PATIENCE.min(options.timeout), Self::try_ask(options)).await;
        asked.ok().and_then(Result::ok).unwrap_or_default()
    }

    async fn try_ask(options: &ClientOptions) -> Result<Self, Error> {
        let client = Client::try_connect(options.options()).await?;
        let (mut service, request) = (client.stats_service(), GetClusterStatsRequest::default());
        match Box::pin(service.get_cluster_stats(request)).await {
            Ok(answer) => {
                let stats = answer.into_inner();
                Ok(Self {
                    stalled_group_count: stats.stalled_group_count.try_into().ok(),
                    is_incomplete: stats.groups_incomplete,
                    tier_problems: tier_problems(&stats.nodes),
                    ..Self::of(stats.stalled_groups)
                })
            }
            // A team sees its own consumer groups without a grant on the cluster.
            Err(status) if status.code() == Code::PermissionDenied => {
                let listed = client.groups().list_with_damage("").await?;
                let stats = group::stats(&client, &listed.groups).await?;
                Ok(Self::of(stats.into_values().collect()))
            }
            Err(status) => Err(status.into()),
        }
    }

    fn of(mut groups: Vec<GroupStats>) -> Self {
        groups.retain(|it| !it.stalls.is_empty());
        groups.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        let stalled = groups.into_iter().map(|it| Stalled {
            group: it.group,
            stalls: it.stalls,
        });
        Self {
            stalled_group_count: Some(stalled.len()),
            stalled_groups: stalled.collect(),
            is_incomplete: false,
            tier_problems: None,
        }
    }

    /// The first problem, since all nodes usually have the same.
    pub(super) fn tier_text(&self) -> Option<String> {
        let problems = self.tier_problems.as_ref()?;
        let nodes = counted(problems.len(), "node");
        Some(match problems.first() {
            Some(first) => format!("{} (kelda doctor names {nodes})", first.problem),
            None => "ok".to_owned(),
        })
    }

    /// The first so many with their reasons.
    pub(super) fn text(&self, shown_max: usize) -> String {
        let count = match self.stalled_group_count {
            None => return "not known".to_owned(),
            Some(0) if self.is_incomplete => return "none known".to_owned(),
            Some(0) => return "none".to_owned(),
            Some(count) => count,
        };
        let shown = self.stalled_groups.iter().take(shown_max).map(|it| {
            let mut reasons = Vec::from_iter(it.stalls.iter().map(|it| it.reason().to_string()));
            reasons.sort_unstable();
            reasons.dedup();
            format!("{} ({})", it.group, reasons.join(", "))
        });
        let mut shown = Vec::from_iter(shown);
        match count.saturating_sub(shown.len()) {
            0 => {}
            more if shown.is_empty() => shown.push(format!("{more} that you may not see")),
            more => shown.push(format!("{more} more")),
        }
        format!("{}: see kelda group list", shown.join("; "))
    }
}
