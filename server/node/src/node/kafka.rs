//! Joins the front end for Kafka's clients to the node's server. Neither of the two crates knows the other.

use std::{net::SocketAddr, sync::Arc};

use kelda_admission::front_end::MakeFrontEnd;
use kelda_kafka_port::Port;

use super::StartError;
use crate::{broker::Broker, config::Config, rpc::Listener, telemetry::Metrics};

/// The port, while it is bound and not served yet.
pub(super) struct KafkaPort {
    listener: Listener,
    pub(super) advertised: String,
}

impl KafkaPort {
    pub(super) async fn new(listener: Option<Listener>, config: &Config) -> Option<Self> {
        let listener = listener?;
        let own = SocketAddr::new(
            super::reach::address(config).await,
            listener.address().port(),
        );
        let advertised = config.advertised_to_kafka().or(own);
        Some(Self {
            listener,
            advertised,
        })
    }

    pub(super) fn into_front_end(
        self,
        broker: &Broker,
        config: &Config,
        metrics: &Arc<Metrics>,
    ) -> (Listener, MakeFrontEnd) {
        let (address, advertised) = (self.listener.address(), self.advertised);
        tracing::info!(%address, advertised, "serving Kafka's clients: set --advertise-kafka-address if they cannot reach the advertised address");
        let (broker, config, metrics) = (
            broker.clone(),
            config.kafka(advertised),
            Arc::clone(metrics),
        );
        let make: MakeFrontEnd =
            Box::new(|host| Arc::new(Port::new(broker, config, metrics, host)));
        (self.listener, make)
    }
}

/// Closes new connections until `start` serves the port. A client would otherwise wait for its timeout before it tries another node.
pub(super) async fn while_starting<T, F: Future<Output = Result<T, StartError>>>(
    listener: Option<Listener>,
    start: impl FnOnce(Option<Listener>) -> F,
) -> F::Output {
    let closing = listener
        .as_ref()
        .map(Listener::close_connections)
        .transpose()?;
    let closing = async { Some(closing?.await) };
    tokio::select! {
        biased;
        started = Box::pin(start(listener)) => started,
        Some(never) = closing => match never {},
    }
}
