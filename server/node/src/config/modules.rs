//! The part of the configuration that each module gets.

use super::{AuthMode, Config, Error};
use crate::{broker, middleware, storage, telemetry::otlp};

impl Config {
    pub(crate) fn writers(&self) -> storage::Writers {
        storage::Writers {
            count: (self.storage_writers > 0).then_some(self.storage_writers),
            more_dirs: self.data_dir.iter().skip(1).cloned().collect(),
        }
    }

    pub(crate) fn storage(&self) -> storage::Config {
        storage::Config {
            data_dir: (!self.ephemeral).then(|| self.first_dir().to_owned()),
            free_floor_bytes: self.free_floor_bytes,
            tail_bytes: self.tail_bytes,
            cache_bytes: self.cache_bytes,
            volume_bytes: self.volume_bytes,
            allows_damage: self.allow_damaged_storage,
        }
    }

    pub(crate) fn broker(&self) -> broker::Config {
        broker::Config {
            in_flight_bytes_max: self.in_flight_bytes,
            retention_interval: self.retention_interval,
            rebalance_interval: self.rebalance_interval,
            load_report_interval: self.load_report_interval,
            members_interval: self.members_interval,
            compaction_bytes: self.compaction_bytes,
            compaction_rate: self.compaction_bytes_per_second,
            key_index_bytes: self.key_index_bytes,
            unlimited_key_index_bytes: self.memory.unlimited_key_index_bytes,
            budgets: self.memory.budgets,
            scrub_bytes_per_second: self.scrub_bytes_per_second,
            scrub_interval: self.scrub_interval,
            quotas: self.quotas.clone(),
            // Known once the port is bound.
            kafka_address: None,
            // Known once its thread runs.
            tier: None,
            oidc_issuers: self.oidc_issuer.clone(),
            ready_after_replacement: self.ready_after_replacement,
            tells_cluster_id: self.cluster_port == 0 || self.requires_cluster_key(),
        }
    }

    pub(crate) fn peer_rates(&self) -> middleware::PeerRates {
        middleware::PeerRates {
            messages: self.peer_messages_per_second,
            bytes: self.peer_bytes_per_second,
        }
    }

    /// What the flag and the `OTEL_…` variables of the process say.
    pub(crate) fn otlp(&self) -> Result<otlp::Settings, Error> {
        otlp::Settings::of_process(self.otlp_endpoint.as_deref())
            .map_err(|error| Error(vec![error.to_string()]))
    }

    pub(crate) fn browsers(&self, tls: Option<kelda_tls::Acceptor>) -> middleware::BrowserConfig {
        let machine = rustix::system::uname();
        let own = [
            self.node_id.as_str(),
            &*machine.nodename().to_string_lossy(),
        ]
        .map(str::to_ascii_lowercase);
        let hosts = self
            .allowed_hosts
            .iter()
            .map(|host| host.to_ascii_lowercase())
            .chain(self.advertised_to_clients().host);
        middleware::BrowserConfig {
            // All of them are headers, or `check` would have refused them.
            allowed_origins: self
                .allowed_origins
                .iter()
                .filter_map(|it| it.parse().ok())
                .collect(),
            allowed_hosts: own.into_iter().chain(hosts).collect(),
            tls,
        }
    }

    /// Nothing with `--auth off`.
    pub(crate) fn authenticator(&self) -> Option<middleware::auth::AuthConfig> {
        Some(middleware::auth::AuthConfig {
            mode: match self.auth_mode() {
                AuthMode::Off => return None,
                AuthMode::Report => middleware::auth::Mode::Report,
                AuthMode::Enforce => middleware::auth::Mode::Enforce,
            },
            stale_timeout: self.auth_stale_timeout,
            failures_per_minute: self.auth_failures_per_minute,
        })
    }

    pub(crate) fn client_stack(&self) -> middleware::stacks::ClientConfig {
        middleware::stacks::ClientConfig {
            shed: middleware::ShedConfig {
                calls_max: self.calls_max,
                streams_max: self.streams_max,
                watches_max: self.watches_max,
            },
            receive_bytes_max: self.receive_bytes,
            answer_bytes_max: self.answer_bytes,
            ..middleware::stacks::ClientConfig::default()
        }
    }
}
