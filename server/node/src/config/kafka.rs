//! The settings of the port for Kafka's clients.

use clap::ValueEnum;
use kelda_kafka_port::Compression;

use super::{Advertised, Config};

/// The codec of the batches that Kafka's consumers get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum KafkaCompression {
    /// Every client can read it
    None,
    /// Fast
    Lz4,
    /// Small
    Zstd,
}

impl Config {
    /// Where Kafka's clients are told to find this node.
    pub fn advertised_to_kafka(&self) -> Advertised {
        let given = self.advertise_kafka_address.clone().unwrap_or_default();
        Advertised {
            host: given.host.or(self.advertised_to_clients().host),
            port: given.port,
        }
    }

    pub(crate) fn kafka(&self, advertised_address: String) -> kelda_kafka_port::Config {
        kelda_kafka_port::Config {
            advertised_address,
            auto_create: self.kafka_auto_create,
            caps_replicas: self.kafka_caps_replicas,
            compression: match self.kafka_compression {
                KafkaCompression::None => Compression::None,
                KafkaCompression::Lz4 => Compression::Lz4,
                KafkaCompression::Zstd => Compression::Zstd,
            },
            skips_lost: self.kafka_skip_lost,
        }
    }

    pub(super) fn check_kafka(&self, require: &mut impl FnMut(bool, &str)) {
        let taken = [
            Some(self.port),
            self.legacy_port,
            Some(self.cluster_port),
            self.raft_port(),
        ];
        require(
            self.kafka_port
                .is_none_or(|port| port == 0 || !taken.contains(&Some(port))),
            "--kafka-port must differ from --port, from --legacy-port, from --cluster-port, and from that port + 1000",
        );
        require(
            self.kafka_port.is_some() || self.advertise_kafka_address.is_none(),
            "--advertise-kafka-address needs --kafka-port",
        );
    }
}
