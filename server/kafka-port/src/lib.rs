//! The front end for Kafka's clients. It translates their requests, and the broker decides.
//!
//! Start reading at `connection/mod.rs`, which reads requests and writes responses. `dispatch.rs` takes each request through the
//! client stack to its handler. `failure.rs` chooses the error codes.

mod call;
mod configs;
mod connection;
mod dispatch;
mod failure;
mod fetch;
mod groups;
mod list_offsets;
mod metadata;
mod methods;
mod produce;
mod refusal_log;
mod refused;
mod responses;
mod sasl;
mod topics;
mod transactions;

use std::sync::Arc;

use futures::future::BoxFuture;
use kelda_admission::{
    Method, Pool,
    front_end::{FrontEnd, Host, Link, Stream},
};
use kelda_broker::Broker;
use kelda_telemetry::Metrics;

pub(crate) use call::{Call, Connection};
pub(crate) use failure::Failure;
pub use kelda_kafka::batch::Compression;
use refusal_log::RefusalLog;

/// How the port behaves.
#[derive(Clone, Debug)]
pub struct Config {
    /// Where clients reach it, as `host:port`. An IPv6 address is in brackets.
    pub advertised_address: String,
    /// Whether a client creates a topic by asking for its metadata.
    pub auto_create: bool,
    /// Whether a new topic gets fewer replicas than it asks for if nodes are lacking.
    pub caps_replicas: bool,
    /// The codec of fetched batches.
    pub compression: Compression,
    /// Whether a fetch skips records that are damaged on every replica.
    pub skips_lost: bool,
}

/// The state that all connections of the port share.
pub struct Port {
    broker: Broker,
    config: Config,
    metrics: Arc<Metrics>,
    partitions: Arc<Pool>,
    refusals: RefusalLog,
}

impl Port {
    /// A port that serves `broker` once a server hands it connections.
    pub fn new(broker: Broker, config: Config, metrics: Arc<Metrics>, host: &Host) -> Self {
        Self {
            broker,
            config,
            metrics,
            partitions: Arc::clone(&host.partitions),
            refusals: RefusalLog::default(),
        }
    }
}

impl FrontEnd for Port {
    fn methods(&self) -> Vec<Method> {
        methods::all()
    }

    fn serve(self: Arc<Self>, stream: Box<dyn Stream>, link: Link) -> BoxFuture<'static, ()> {
        Box::pin(connection::serve(self, stream, link))
    }
}
