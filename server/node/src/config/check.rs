//! What is wrong with a configuration: all mistakes at once, each with the flag to change.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use super::{
    Config, Error, RAFT_PORT_OFFSET, directories::identity, memory::MEMORY_BYTES_MIN, peer_address,
};
use crate::{
    machine::catalog::{validate_node_name, validate_rack},
    storage::WRITERS_MAX,
    telemetry::logging,
    types::Address,
};

const CLUSTER_PORT_MAX: u16 = u16::MAX.saturating_add_signed(-RAFT_PORT_OFFSET);
const MIB: usize = 1 << 20;
/// Two of the largest request or answer, and what the last frame of one may bring of the next: a connection takes half.
pub(super) const TRANSFER_BYTES_MIN: usize = 34 * MIB;
pub(super) const IN_FLIGHT_BYTES_MIN: usize = 32 * MIB;
/// Nodes that found a cluster together, at most: all of them must be there at once.
const BOOTSTRAP_EXPECT_MAX: usize = 9;
/// Shorter intervals only burn a core; longer ones make gossip blind.
const GOSSIP_INTERVALS: RangeInclusive<Duration> =
    Duration::from_millis(10)..=Duration::from_secs(3600);
/// Each has four series.
const METRICS_TOPICS_MAX: usize = 10_000;
/// Each has eleven series, and is measured after each scrape.
const METRICS_GROUPS_MAX: usize = 5000;
/// At lower rates appends would time out before their turn.
const PEER_MESSAGES_MIN: u64 = 100;
const PEER_BYTES_MIN: u64 = 16 << 20;
const GOSSIP_NODES_MAX: usize = 100;
/// What a node tells of itself must fit, encrypted, and UDP carries no more.
const GOSSIP_PACKET_BYTES: RangeInclusive<usize> = 1024..=65_000;

impl Config {
    fn check_cluster(&self, require: &mut impl FnMut(bool, &str)) {
        require(
            self.cluster_port <= CLUSTER_PORT_MAX,
            "--cluster-port must be at most 64535: calls between nodes use the port + 1000",
        );
        require(
            self.raft_port()
                .is_none_or(|raft| ![self.cluster_port, raft].contains(&self.port)),
            "--port must differ from --cluster-port, and from that port + 1000",
        );
        let taken = [Some(self.port), Some(self.cluster_port), self.raft_port()];
        require(
            self.legacy_port
                .is_none_or(|port| port == 0 || !taken.contains(&Some(port))),
            "--legacy-port must differ from --port, from --cluster-port, and from that port + 1000",
        );
        require(
            self.cluster_port != 0 || self.seeds.is_empty(),
            "--seeds needs a --cluster-port other than 0",
        );
        require(
            self.cluster_port != 0 || self.advertise_cluster_address.is_none(),
            "--advertise-cluster-address needs a --cluster-port other than 0",
        );
        require(
            self.advertised_to_nodes()
                .port
                .is_none_or(|port| port <= CLUSTER_PORT_MAX),
            "the port of --advertise-cluster-address must be at most 64535: calls between nodes use the port + 1000",
        );
        for seed in &self.seeds {
            require(
                peer_address(seed).is_some(),
                &format!("--seeds has {seed}, whose port must be at most {CLUSTER_PORT_MAX}"),
            );
        }
        require(
            validate_rack(&self.rack).is_ok(),
            "--rack must have at most 64 bytes and no control characters",
        );
        self.check_bootstrap(require);
        self.check_gossip(require);
    }

    fn check_writers(&self, require: &mut impl FnMut(bool, &str)) {
        let dirs = self.data_dir.len();
        require(
            self.ephemeral || (1..=WRITERS_MAX).contains(&dirs),
            "--data-dir must name 1 to 32 directories",
        );
        let places: BTreeSet<_> = self.data_dir.iter().map(|it| identity(it)).collect();
        require(places.len() == dirs, "--data-dir names a directory twice");
        require(
            self.storage_writers == 0 || (dirs..=WRITERS_MAX).contains(&self.storage_writers),
            "--storage-writers must be at least the number of --data-dir, and at most 32",
        );
    }

    fn check_bootstrap(&self, require: &mut impl FnMut(bool, &str)) {
        let (expect, seeds) = (self.bootstrap_expect, self.seeds.len());
        if expect == 0 {
            return;
        }
        require(
            self.cluster_port != 0,
            "--bootstrap-expect needs a --cluster-port other than 0",
        );
        require(
            expect <= BOOTSTRAP_EXPECT_MAX,
            "--bootstrap-expect must be at most 9: let further nodes join later, with --seeds alone",
        );
        // Exactly the same nodes for all: were there more to choose from, two parts of them could found a cluster each.
        require(
            expect == seeds || expect == seeds + 1,
            &format!(
                "--bootstrap-expect is {expect}, but --seeds has {seeds} nodes: name all nodes, or all but this one"
            ),
        );
        let distinct: BTreeSet<&Address> = self.seeds.iter().collect();
        require(distinct.len() == seeds, "--seeds names a node twice");
    }

    fn check_gossip(&self, require: &mut impl FnMut(bool, &str)) {
        for (flag, interval) in [
            ("--gossip-interval", self.gossip_interval),
            (
                "--gossip-push-pull-interval",
                self.gossip_push_pull_interval,
            ),
            ("--gossip-probe-interval", self.gossip_probe_interval),
            ("--gossip-probe-timeout", self.gossip_probe_timeout),
            ("--gossip-metadata-interval", self.gossip_metadata_interval),
        ] {
            require(
                GOSSIP_INTERVALS.contains(&interval),
                &format!("{flag} must be 10ms to 1h"),
            );
        }
        require(
            self.gossip_probe_timeout < self.gossip_probe_interval,
            "--gossip-probe-timeout must be below --gossip-probe-interval",
        );
        require(
            (1..=GOSSIP_NODES_MAX).contains(&self.gossip_nodes),
            "--gossip-nodes must be 1 to 100",
        );
        require(
            GOSSIP_PACKET_BYTES.contains(&self.gossip_packet_bytes),
            "--gossip-packet-bytes must be 1024 to 65000",
        );
        require(
            self.gossip_key_file.is_none() || self.cluster_port != 0,
            "--gossip-key-file needs a --cluster-port other than 0",
        );
    }

    fn check_browsers(&self, require: &mut impl FnMut(bool, &str)) {
        for origin in &self.allowed_origins {
            require(
                is_origin(origin),
                &format!(
                    "--allowed-origins has {origin:?}: use an origin such as https://console.example or http://localhost:3000"
                ),
            );
        }
        for host in &self.allowed_hosts {
            let is_name = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            require(
                !host.trim_start_matches('.').is_empty() && host.chars().all(is_name),
                &format!(
                    "--allowed-hosts has {host:?}: use a name without a port, such as kelda.example or .example"
                ),
            );
        }
    }

    fn check_memory(&self, require: &mut impl FnMut(bool, &str)) {
        require(
            self.memory
                .bytes
                .is_none_or(|it| it == 0 || it >= MEMORY_BYTES_MIN),
            "--memory must be 0 or at least 64 MiB: give it with a unit, such as 512MiB",
        );
        require(
            self.in_flight_bytes >= IN_FLIGHT_BYTES_MIN,
            "--in-flight-bytes must be at least 32 MiB, the size of two requests",
        );
        require(
            self.in_flight_bytes <= u32::MAX as usize,
            "--in-flight-bytes must be below 4 GiB",
        );
        require(
            self.session_bytes >= MIB as u64,
            "--session-bytes must be at least 1 MiB",
        );
        for (flag, bytes) in [
            ("--key-index-bytes", self.key_index_bytes),
            ("--compaction-bytes", self.compaction_bytes as u64),
        ] {
            require(bytes >= 1024, &format!("{flag} must be at least 1 KiB"));
        }
        require(
            !(1..1024).contains(&self.compaction_bytes_per_second),
            "--compaction-bytes-per-second must be at least 1 KiB, or 0",
        );
        require(
            self.receive_bytes >= TRANSFER_BYTES_MIN,
            "--receive-bytes must be at least 34 MiB, the size of two requests",
        );
        require(
            self.answer_bytes >= TRANSFER_BYTES_MIN,
            "--answer-bytes must be at least 34 MiB, the size of two responses",
        );
        require(
            self.cache_bytes >= MIB,
            "--cache-bytes must be at least 1 MiB",
        );
        require(
            self.volume_bytes >= MIB as u64,
            "--volume-bytes must be at least 1 MiB",
        );
    }

    /// Lists all mistakes at once.
    pub fn validate(&self) -> Result<(), Error> {
        let mut mistakes = Vec::new();
        let mut require = |holds: bool, mistake: &str| {
            if !holds {
                mistakes.push(mistake.to_owned());
            }
        };
        require(
            validate_node_name(&self.node_id).is_ok(),
            "--node-id must have 1 to 64 of the characters a-z A-Z 0-9 . _ -",
        );
        self.check_cluster(&mut require);
        self.check_security(&mut require);
        self.check_browsers(&mut require);
        self.check_kafka(&mut require);
        self.check_memory(&mut require);
        self.check_writers(&mut require);
        self.check_tier(&mut require);
        require(
            !self.retention_interval.is_zero(),
            "--retention-interval must not be 0",
        );
        require(
            !self.rebalance_interval.is_zero(),
            "--rebalance-interval must not be 0",
        );
        require(
            !self.load_report_interval.is_zero(),
            "--load-report-interval must not be 0",
        );
        require(
            !self.members_interval.is_zero(),
            "--members-interval must not be 0",
        );
        require(
            !self.scrub_interval.is_zero(),
            "--scrub-interval must not be 0: --scrub-bytes-per-second 0 turns the scrub off",
        );
        require(self.connections_max > 0, "--connections-max must not be 0");
        require(self.calls_max > 0, "--calls-max must not be 0");
        require(self.streams_max > 0, "--streams-max must not be 0");
        require(self.watches_max > 0, "--watches-max must not be 0");
        require(
            self.metrics_topics_max <= METRICS_TOPICS_MAX,
            "--metrics-topics-max must be at most 10000",
        );
        require(
            self.metrics_groups_max <= METRICS_GROUPS_MAX,
            "--metrics-groups-max must be at most 5000",
        );
        require(
            self.peer_messages_per_second >= PEER_MESSAGES_MIN,
            "--peer-messages-per-second must be at least 100",
        );
        require(
            self.peer_bytes_per_second >= PEER_BYTES_MIN,
            "--peer-bytes-per-second must be at least 16 MiB, the size of one request",
        );
        if let Err(Error(found)) = self.otlp() {
            mistakes.extend(found);
        }
        if let Err(error) = logging::check(&self.log) {
            mistakes.push(format!("--log: {error}"));
        }
        if mistakes.is_empty() {
            Ok(())
        } else {
            Err(Error(mistakes))
        }
    }
}

/// Whether a browser would write an origin so: in lower case, with its port only if that is not the usual one.
fn is_origin(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once("://") else {
        return false;
    };
    let usual = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => return false,
    };
    let authority = rest.parse::<http::uri::Authority>();
    authority.is_ok_and(|it| it.as_str() == rest.to_ascii_lowercase() && !rest.contains('@'))
        && !rest.ends_with(usual)
}
