//! `kelda bench`: measures a broker with as little work in the client as there can be.
//!
//! The generated stubs are used directly: batches are packed once and sent many times, and read without being
//! unpacked. Each thread has its own runtime and connections, which on two cores doubles the rate of unary calls
//! against one runtime of two threads. Consumer groups are measured through the library, on one thread.

mod consume;
mod delivery;
mod latency;
mod options;
mod payload;
mod produce;
mod queue;
mod report;
mod stream;
mod threads;
mod unary;
mod workers;

use clap::Subcommand;
use kelda_client::Client;
use kelda_proto::v1::GetStatusRequest;
use tokio::time::timeout;

use crate::{client::ClientOptions, failure::Failure, output::write_stderr};

/// Measurements.
#[derive(Debug, Subcommand)]
pub(crate) enum Bench {
    Produce(produce::Produce),
    Consume(consume::Consume),
    Latency(latency::Latency),
    Delivery(delivery::Delivery),
    Queue(queue::Queue),
}

impl Bench {
    /// Runs the measurement.
    pub(crate) fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        match self {
            Self::Produce(command) => command.run(options),
            Self::Consume(command) => command.run(options),
            Self::Latency(command) => command.run(options),
            Self::Delivery(command) => command.run(options),
            Self::Queue(command) => command.run(options),
        }
    }
}

/// Connects, and warns of each side whose build would distort the figures.
async fn connect(options: &ClientOptions) -> Result<Client, Failure> {
    let client = options.connect().await?;
    let warn = |side| {
        write_stderr(&format!(
            "warning: {side} is not optimised, so the figures understate Kelda's speed: use a release build"
        ));
    };
    if matches!(env!("OPT_LEVEL"), "0" | "1") {
        warn("this program");
    }
    let mut service = client.cluster_service();
    let status = timeout(options.timeout, service.get_status(GetStatusRequest {})).await;
    // Nodes before 0.5 do not tell. The measurement itself reports a node that fails.
    if matches!(status, Ok(Ok(it)) if it.metadata().contains_key("kelda-unoptimised")) {
        warn("the node");
    }
    Ok(client)
}
