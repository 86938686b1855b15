//! Nodes without a cluster that found one together, as `--bootstrap-expect` says.
//!
//! All of them name each other, so all that see every one of them choose the same founder: the one with the smallest
//! name. It founds a cluster of one node, which the others join as they would any other. There must never be a second
//! one, so
//!
//! - nobody founds who hears of a node with a cluster: it joins that;
//! - the founder waits until each of the others has consented to *this start* of it. Nobody with a cluster consents, so a
//!   founder that was wiped and comes back learns that its cluster lives, however old the news are that it hears: if
//!   anybody was in that cluster, that one never consents;
//! - a node consents to one founder only, and writes its name down before it says so. Where more nodes start than
//!   `--bootstrap-expect` says, some may see one founder and some another, and two that had the consent of the same node
//!   would found two clusters. So a node that has consented does not found itself, either;
//! - a founder writes its marker before it tells anybody. If it dies then, the others wait for it: nobody else may found.
//!
//! If that founder is gone for good, nobody can know whether it had founded, but the operator. If no node has a cluster,
//! the data directories of those that consented are deleted: there is nothing else in them yet. They say so.

use std::{collections::BTreeMap, mem, path::Path, time::Duration};

use kelda_proto::internal::v1::{JoinRequest, JoinResponse};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    StartError,
    identity::{self, Identity},
    waiting::{ADMISSION, BRIEF, Waiting},
};
use crate::{
    config::Config,
    consensus::CatalogGroup,
    membership::{Announcement, Founding, Membership, View},
    middleware::Keys,
    storage,
    types::NodeId,
};

/// How long a step may last before the node says why it waits.
const PATIENCE: Duration = Duration::from_secs(10);
/// Pause before those that have, or will have, a cluster are asked again.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// A node on its way to a cluster.
pub(super) struct Bootstrap<'a> {
    pub(super) name: &'a str,
    pub(super) membership: &'a dyn Membership,
    /// What this node tells of itself.
    pub(super) announcement: Announcement,
    pub(super) request: JoinRequest,
    pub(super) keys: Keys,
    /// Where it writes down to whom it consents; nowhere if it keeps nothing.
    pub(super) data_dir: Option<&'a Path>,
}

/// What to do as things stand.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Join one of these, which have a cluster.
    Join(Vec<String>),
    /// Not all are there, or too many.
    Wait { here: String },
    /// Consent to this start of another node, and ask it to join until it has founded.
    Consent {
        founder: String,
        start: u64,
        address: String,
    },
    /// The founder would be another one than the one that this node has consented to.
    Refuse { founder: String, agreed: String },
    /// All others are to consent to this node.
    Ask,
    /// All have.
    Found,
}

impl Bootstrap<'_> {
    /// Waits until this node has joined, or is the one to found: `None`.
    pub(super) async fn run(mut self, waiting: &Waiting) -> Result<Option<Identity>, StartError> {
        let mut own = self.announcement.founding.unwrap_or_default();
        let mut view = self.membership.watch();
        let mut agreed = match self.data_dir {
            Some(dir) => storage::read_founder(dir)?,
            None => None,
        };
        let (mut last, mut since) = (None, Instant::now());
        let mut refusal = String::new();
        // Each trouble is told of once.
        let mut told = Vec::new();
        loop {
            let now = view.borrow_and_update().clone();
            let step = plan(&now, self.name, own, agreed.as_deref());
            let step = step.map_err(StartError::Refused)?;
            let trouble = mem::discriminant(&step);
            if last.replace(trouble) != Some(trouble) {
                since = Instant::now();
            }
            let targets = match &step {
                Step::Found => return Ok(None),
                Step::Join(targets) => targets.clone(),
                Step::Ask | Step::Wait { .. } | Step::Refuse { .. } => Vec::new(),
                Step::Consent {
                    founder,
                    start,
                    address,
                } => {
                    if agreed.is_none() {
                        if let Some(dir) = self.data_dir {
                            storage::write_founder(dir, founder)?;
                        }
                        agreed = Some(founder.clone());
                    }
                    if own.consent != *start {
                        own.consent = *start;
                        self.tell(own)?;
                    }
                    vec![address.clone()]
                }
            };
            // All may be dropped: who asks again with its token is given the same id.
            tokio::select! {
                joined = self.join(&targets, &mut refusal) => return joined.map(Some),
                changed = view.changed() => if changed.is_err() {
                    return Err(StartError::Refused("gossip has stopped".to_owned()));
                },
                () = sleep_until(since + step.calls_wait()), if !waiting.is_refusing() => waiting.refuse(ADMISSION),
                () = sleep_until(since + PATIENCE), if !told.contains(&trouble) => {
                    told.push(trouble);
                    step.complain(own.expect, &refusal);
                }
            }
        }
    }

    fn tell(&mut self, own: Founding) -> Result<(), StartError> {
        self.announcement.founding = Some(own);
        let told = self.membership.announce(self.announcement.clone());
        told.map_err(|error| StartError::Refused(error.to_string()))
    }

    /// Asks until one has let this node in, or refuses it for good. One that has no cluster yet answers once it has.
    async fn join(
        &self,
        peer_addresses: &[String],
        refusal: &mut String,
    ) -> Result<Identity, StartError> {
        loop {
            for address in peer_addresses {
                match identity::ask(address, &self.request, &self.keys).await {
                    Ok(JoinResponse {
                        cluster_id,
                        node_id: node_id @ 1..,
                        ..
                    }) => {
                        tracing::info!(cluster = cluster_id, node = node_id, "joined");
                        let node = NodeId(node_id);
                        return Ok(Identity { cluster_id, node });
                    }
                    Ok(answer) if !answer.try_again => {
                        return Err(StartError::Refused(answer.refusal));
                    }
                    Ok(answer) => *refusal = format!("{address}: {}", answer.refusal),
                    Err(reason) => *refusal = format!("{address}: {reason}"),
                }
            }
            sleep(ASK_AGAIN).await;
        }
    }
}

impl Step {
    /// How long calls wait for it before they are refused.
    fn calls_wait(&self) -> Duration {
        match self {
            // All founders are there, and need only some rounds of gossip.
            Self::Ask | Self::Consent { .. } | Self::Found => PATIENCE,
            Self::Join(_) | Self::Wait { .. } | Self::Refuse { .. } => BRIEF,
        }
    }

    fn complain(&self, expect: u32, refusal: &str) {
        match self {
            Self::Wait { here } => tracing::warn!(
                here,
                "waiting until all {expect} nodes are up to bootstrap the cluster: start the missing ones, or correct --bootstrap-expect and --seeds"
            ),
            Self::Refuse { founder, agreed } => tracing::warn!(
                founder,
                "this node has agreed that only {agreed} may found the cluster: start {agreed}, and no more nodes than --bootstrap-expect says; if {agreed} is gone for good and no node belongs to a cluster, stop this node, which has no records to save yet, and delete its data directory"
            ),
            Self::Join(_) => tracing::warn!(
                refusal,
                "a cluster exists, but has not admitted this node: it needs a majority of its nodes for that; if they are lost for good, see `kelda cluster recover --help`"
            ),
            Self::Consent { founder, .. } => tracing::warn!(
                refusal,
                "waiting until {founder} has founded the cluster: see its log"
            ),
            Self::Ask => tracing::warn!(
                "waiting until the other nodes agree that this one founds the cluster: see their logs"
            ),
            Self::Found => {}
        }
    }
}

/// Decides, from what gossip has heard and whom this node has agreed to. The error is for the operator.
fn plan(view: &View, me: &str, own: Founding, agreed: Option<&str>) -> Result<Step, String> {
    let others = || view.alive().filter(|node| node.name != me);
    let has_cluster = others().filter(|node| !node.announcement.cluster_id.is_empty());
    let has_cluster: Vec<String> = has_cluster
        .map(|node| node.announcement.peer_address.clone())
        .collect();
    if !has_cluster.is_empty() {
        return Ok(Step::Join(has_cluster));
    }
    let mut founders = BTreeMap::from([(me, (own, ""))]);
    for node in others() {
        // One that does not say so only joins.
        let Some(theirs) = node.announcement.founding else {
            continue;
        };
        if theirs.expect != own.expect {
            return Err(format!(
                "node {} at {} has --bootstrap-expect {}, and this node {}: use the same value on all nodes",
                node.name, node.address, theirs.expect, own.expect
            ));
        }
        let address = node.announcement.peer_address.as_str();
        founders.insert(&node.name, (theirs, address));
    }
    if u32::try_from(founders.len()) != Ok(own.expect) {
        let here: Vec<&str> = founders.into_keys().collect();
        let here = here.join(", ");
        return Ok(Step::Wait { here });
    }
    let founder = founders.first_key_value();
    if let Some((name, _)) = founder
        && let Some(agreed) = agreed.filter(|agreed| agreed != name)
    {
        return Ok(Step::Refuse {
            founder: (*name).to_owned(),
            agreed: agreed.to_owned(),
        });
    }
    if let Some((name, (theirs, address))) = founder
        && *name != me
    {
        return Ok(Step::Consent {
            founder: (*name).to_owned(),
            start: theirs.start,
            address: (*address).to_owned(),
        });
    }
    let mut rest = founders.iter().filter(|(name, _)| **name != me);
    let agreed = rest.all(|(_, (theirs, _))| theirs.consent == own.start);
    Ok(if agreed { Step::Found } else { Step::Ask })
}

/// Waits until the nodes that `--bootstrap-expect` names have joined. The founder is alone at first: a client would find a
/// healthy cluster of one, and its topics would get one replica.
pub(super) async fn wait_for_nodes(catalog: &CatalogGroup, config: &Config) {
    /// Some rounds of gossip, by which the others hear of the new cluster.
    const WAIT_MAX: Duration = Duration::from_secs(20);
    let (mut catalog, expected) = (catalog.watch(), config.bootstrap_expect);
    let joined = catalog.wait_for(|catalog| {
        // Those that were removed since count too. Ids begin with 1.
        let joining = catalog.nodes().filter(|node| !node.present).count();
        catalog.next_node().0 > (expected + joining) as u64
    });
    if tokio::time::timeout(WAIT_MAX, joined).await.is_err() {
        tracing::warn!(
            expected,
            "serving with fewer nodes than --bootstrap-expect: new topics may get fewer replicas"
        );
    }
}

#[cfg(test)]
mod tests;
