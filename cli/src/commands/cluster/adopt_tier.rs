//! `kelda cluster adopt-tier`.

use std::io::{self, IsTerminal as _};

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{AdoptTierRequest, TierState};

use crate::{
    commands::confirm::confirmed,
    failure::{Exit, Failure},
    output::write_line,
    printable::printable,
};

const QUESTION: &str = "This cluster will delete objects in its --tier. No other cluster may still need them. Adopt the store?";

/// Let this cluster alone use the store in the nodes' --tier; asks first
///
/// Use it after a recovery, for a copy of a cluster, at the end of a move of the store, or to replace a lost one. The cluster then
/// uploads and deletes there, so no other cluster may still use the objects. `kelda topic verify` lists the records that the
/// store lacks, which then count as damaged.
#[derive(Debug, Args)]
pub(crate) struct AdoptTier {
    /// Do not ask for confirmation; a script must give it
    #[arg(long, short)]
    yes: bool,
    /// End a move although the nodes differ in their --tier, since they reach one store by different paths
    #[arg(long)]
    allow_different_paths: bool,
}

impl AdoptTier {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        if !self.yes && !io::stdin().is_terminal() {
            let message = "nothing was changed: add --yes if no other cluster needs the objects";
            return Err(Failure::new(Exit::Usage, message));
        }
        if !self.yes && !confirmed(QUESTION)? {
            return Err(Failure::failed("nothing was changed"));
        }
        let request = AdoptTierRequest {
            allow_different_paths: self.allow_different_paths,
        };
        match client.cluster().adopt_tier(request).await?.tier {
            Some(tier) if tier.state() == TierState::Ok && tier.problem.is_empty() => {
                write_line(&format!("adopted {}", printable(&tier.location)))
            }
            Some(tier) => Err(Failure::failed(tier.problem)),
            None => Err(Failure::failed(
                "the node has no store: start it with --tier",
            )),
        }
    }
}
