//! `kelda doctor`. Each file measures one thing and judges it; `finding` has the form of the results.

mod certificates;
mod clock;
mod cluster;
mod directory;
mod disk;
mod finding;
mod kafka;
mod mount;
mod own_node;
mod ports;
mod resources;
mod secrets;
mod seeds;
mod tier;

use std::path::PathBuf;

use clap::{Arg, Args};
use kelda_server::config::{self, CLUSTER_PORT, Config};

use self::{
    finding::{Finding, Report, Status},
    own_node::OwnNode,
};
use crate::{
    client::ClientOptions,
    commands::broker,
    failure::Failure,
    output::{OutputOption, counted},
    page,
};

/// Check whether this machine is fit to run a node, and say how to fix each problem
///
/// It checks the data directory, disk space and speed, fsync, the limit of open files, memory, ports, seeds, versions,
/// clocks, secrets, the expiry of certificates, the advertised Kafka addresses, and the store of tiered topics.
/// Run it as the user of the node, before or while the node runs, and with the node's settings: it takes
/// all flags and environment variables of `kelda serve`. It writes about 32 MiB to a temporary file on the data disk.
///
/// Versions and clocks are compared with the cluster of --server or --context, otherwise with that of the node itself if it runs.
/// The exit code is 1 if a check failed.
///
/// JSON: status (ok, warning or failed), findings [{check, status (also skipped), detail, fix (or null)}].
#[derive(Debug, Args)]
#[command(mut_args(hide_setting))]
pub(crate) struct Doctor {
    /// Exit with 1 after warnings too
    #[arg(long)]
    strict: bool,
    /// Check only whether a client on this machine reaches the cluster and its Kafka addresses
    ///
    /// Give it the client's credentials, which need no grant. It logs in at each advertised Kafka address, as the client would.
    #[arg(long)]
    client: bool,
    #[command(flatten)]
    output: OutputOption,
    /// TOML file with the settings of the node
    #[arg(long, env = "KELDA_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    settings: config::Flags,
}

/// The help of `serve` has the settings.
fn hide_setting(flag: Arg) -> Arg {
    let is_own = ["strict", "client", "output", "config"].contains(&flag.get_id().as_str());
    flag.hide(!is_own)
}

impl Doctor {
    pub(crate) async fn run(mut self, mut options: ClientOptions) -> Result<(), Failure> {
        if self.client {
            options.resolve()?;
        } else {
            options.resolve_if_named()?;
        }
        for server in &options.options().servers {
            page::host_and_port(server)?;
        }
        let report = Report::new(if self.client {
            Box::pin(examine_client(&options)).await
        } else {
            self.settings.set_default("cluster-port", CLUSTER_PORT);
            let config = broker::load(self.config.as_deref(), &self.settings)?;
            Box::pin(examine(&config, &options)).await
        });
        self.output.output.print(&report, Report::text)?;
        let least = if self.strict {
            Status::Warning
        } else {
            Status::Failed
        };
        match report.count_from(least) {
            0 => Ok(()),
            count => Err(Failure::failed(format!(
                "found {} to fix",
                counted(count, "problem")
            ))),
        }
    }
}

async fn examine_client(options: &ClientOptions) -> Vec<Finding> {
    let (contacts, mut findings) = cluster::servers(options, true).await;
    if !contacts.is_empty() {
        findings.extend(kafka::check(&contacts, true, options.timeout).await);
    }
    findings
}

async fn examine(config: &Config, options: &ClientOptions) -> Vec<Finding> {
    // These block, so they come before anything that has a timeout.
    let mut findings = directory::check(config);
    findings.extend([resources::open_files(config), resources::memory(config)]);
    findings.extend(secrets::check(config));
    let timeout = options.timeout;
    let ((own, certificate), seeds) = tokio::join!(
        own_node::find(config, options),
        seeds::check(config, timeout)
    );
    if !matches!(own, OwnNode::Running(_))
        && let Some(store) = &config.tier.store
    {
        findings.push(tier::from_here(store, timeout).await);
    }
    let (ports, own) = match own {
        OwnNode::Absent => (ports::check(config, None), None),
        OwnNode::Running(it) => (
            ports::check(config, it.reading.status.node.as_ref()),
            Some(*it),
        ),
        OwnNode::Closed(finding) => (vec![finding], None),
    };
    findings.extend(ports);
    findings.extend(seeds);
    let (contacts, of_servers) = if options.names_a_cluster() {
        cluster::servers(options, false).await
    } else {
        (Vec::from_iter(own), Vec::from_iter(certificate))
    };
    findings.extend(of_servers);
    findings.extend(contacts.iter().flat_map(certificates::reported));
    findings.extend(kafka::check(&contacts, false, timeout).await);
    if let Some(contact) = contacts.first() {
        findings.extend(Box::pin(tier::of_nodes(contact, timeout)).await);
    }
    findings.push(cluster::versions(&contacts));
    findings.extend(clock::check(&contacts, timeout).await);
    findings
}
