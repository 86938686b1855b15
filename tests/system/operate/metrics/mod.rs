//! Metrics have the right value after the event that they count.

mod cluster;
mod groups;
mod labels;
mod loss;
mod node;
mod stalled;

use std::{fmt::Debug, net::SocketAddr, ops::RangeBounds};

use kelda_proto::{
    payload,
    v1::{LogRecord, ProduceRequest, produce_service_client::ProduceServiceClient},
};
use tonic::{Status, transport::Channel};

use support::{pages::metric, wait::eventually};

/// Bytes of a record with a value of one byte in a batch: tag and length of both, and the byte.
const RECORD_BYTES: f64 = 5.0;
/// Any time that was measured.
const SOME_SECONDS: std::ops::Range<f64> = 1e-9..600.0;

/// Waits until a series has a value in the range, since a page may be a second old, and returns it.
async fn within(node: SocketAddr, series: &str, range: impl RangeBounds<f64> + Debug) -> f64 {
    let look = async || metric(node, series).await.filter(|it| range.contains(it));
    eventually(&format!("{series} is in {range:?}"), look).await
}

async fn shows(node: SocketAddr, series: &str, value: f64) {
    within(node, series, value..=value).await;
}

async fn produce(channel: &Channel, records: Vec<LogRecord>) -> Result<(), Status> {
    let request = ProduceRequest {
        topic: "orders".to_owned(),
        payload: payload::records(records),
        ..Default::default()
    };
    let mut service = ProduceServiceClient::new(channel.clone());
    service.produce(request).await.map(drop)
}

fn of_topic(what: &str, direction: &str, topic: &str) -> String {
    format!(r#"kelda_topic_{what}_total{{direction="{direction}",topic="{topic}"}}"#)
}

fn of_group(what: &str, group: &str) -> String {
    format!(r#"kelda_group_{what}{{group="{group}"}}"#)
}

fn network(plane: &str, direction: &str) -> String {
    format!(r#"kelda_network_bytes_total{{direction="{direction}",plane="{plane}"}}"#)
}

fn budget(what: &str, name: &str) -> String {
    format!(r#"kelda_budget_{what}{{budget="{name}"}}"#)
}
