//! Kafka's transactions, through a client that sends exactly what a test says.

mod offsets;
mod records;
mod reports;
mod restored;
pub(crate) mod writer;

use kelda_kafka::{ErrorCode as Code, messages::*};
use support::{
    TestNode,
    kafka::{Kafka, batch},
    wait::eventually,
};

use writer::{ABORT, COMMIT, Writer};

pub(crate) const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const NOTHING: [&str; 0] = [];

/// A node whose topic has two partitions, and a writer.
async fn start() -> (TestNode, Writer) {
    let (node, kafka) = support::kafka::node().await;
    node.create_topic(TOPIC, 2).await;
    (node, Writer::start(kafka).await)
}
