//! Joins the front end for Kafka's clients to the node's server. Neither of the two crates knows the other.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_admission::front_end::MakeFrontEnd;
use kelda_kafka_port::Port;

use super::StartError;
use crate::{broker::Broker, config::Config, rpc::Listener, telemetry::Metrics};

/// Connections wait through a start of this length, so that a program can be started together with its node.
const QUICK_START: Duration = Duration::from_secs(2);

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

/// Closes new connections if `start` is slow to serve the port. A client would otherwise wait for its timeout before it tries another node.
pub(super) async fn while_starting<T, F: Future<Output = Result<T, StartError>>>(
    listener: Option<Listener>,
    start: impl FnOnce(Option<Listener>) -> F,
) -> F::Output {
    let closing = listener
        .as_ref()
        .map(Listener::close_connections)
        .transpose()?;
    let closing = async {
        let closing = closing?;
        tokio::time::sleep(QUICK_START).await;
        closing.map(Some).await
    };
    tokio::select! {
        biased;
        started = Box::pin(start(listener)) => started,
        Some(never) = closing => match never {},
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use tokio::{io::AsyncReadExt as _, net::TcpStream, time::Instant};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_reset_only_once_the_start_has_become_slow() {
        let listener = Listener::bind(([127, 0, 0, 1], 0).into(), "--kafka-port").unwrap();
        let (address, began) = (listener.address(), Instant::now());
        let reading = async { TcpStream::connect(address).await?.read_u8().await };
        let read = while_starting(Some(listener), |_| async { Ok(reading.await) }).await;
        assert_eq!(
            read.unwrap().unwrap_err().kind(),
            ErrorKind::ConnectionReset
        );
        assert!(began.elapsed() >= QUICK_START);
    }
}
