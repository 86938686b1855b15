//! `kelda serve`.

use clap::{Arg, Args};
use kelda_server::config::CLUSTER_PORT;

use super::{directory, flags::Flags, run::run, security};
use crate::{failure::Failure, output::write_stdout};

/// Run a broker: a node of a cluster, or a single one
#[derive(Debug, Args)]
#[command(mut_args(with_cluster))]
pub(crate) struct Serve {
    #[command(flatten)]
    flags: Flags,
}

/// In its place: a flag that is changed alone goes to the end of the help.
fn with_cluster(flag: Arg) -> Arg {
    if flag.get_id() == "cluster_port" {
        flag.default_value(CLUSTER_PORT)
    } else {
        flag
    }
}

impl Serve {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let config = self.flags.load()?;
        directory::check_alone(&config)?;
        let security = security::summary(&config)
            .map(|it| format!("security: {it}\n"))
            .unwrap_or_default();
        run(vec![config], async |nodes| {
            for node in nodes {
                // Without a reader the node serves all the same.
                let _ = write_stdout(format!("ready {}\n{security}", node.address()).as_bytes());
            }
            Ok(())
        })
    }
}
