//! Rate, errors and durations of RPCs. Labels follow OpenTelemetry's conventions for RPC servers
//! (`rpc.method`, `rpc.response.status_code`).

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use opentelemetry::{
    KeyValue, StringValue, Value,
    metrics::{Counter, Histogram, UpDownCounter},
};

use super::Instruments;

/// Codes that count as an error of the server, by the semantic conventions for gRPC.
pub const SERVER_FAULTS: [&str; 6] = [
    "UNKNOWN",
    "DEADLINE_EXCEEDED",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
];

/// Metrics of the RPCs that a node answers.
pub struct RpcMetrics {
    duration: Histogram<f64>,
    in_flight: Arc<AtomicI64>,
    open_streams: UpDownCounter<i64>,
    shed: Counter<f64>,
    kafka_errors: Counter<f64>,
}

/// What was turned away because too much was going on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shed {
    /// A unary call.
    Call,
    /// A stream.
    Stream,
    /// A watch of keys.
    Watch,
    /// A question about health or reflection, or a page.
    Probe,
    /// A connection.
    Connection,
    /// A request that was on its way in.
    Request,
}

impl Shed {
    const ALL: [Self; 6] = [
        Self::Call,
        Self::Stream,
        Self::Watch,
        Self::Probe,
        Self::Connection,
        Self::Request,
    ];

    fn label(self) -> KeyValue {
        let kind = match self {
            Self::Call => "call",
            Self::Stream => "stream",
            Self::Watch => "watch",
            Self::Probe => "probe",
            Self::Connection => "connection",
            Self::Request => "request",
        };
        KeyValue::new("kind", kind)
    }
}

impl RpcMetrics {
    pub(super) fn new(instruments: &Instruments) -> Self {
        let in_flight = Arc::new(AtomicI64::new(0));
        let read = Arc::clone(&in_flight);
        instruments.observe_gauge(
            "kelda.rpc.in_flight",
            "Number of RPCs in progress, including streams.",
            move || Some(read.load(Relaxed)),
        );
        let shed = instruments.counter(
            "kelda.shed",
            "Number of calls, streams, probes, connections and partly received requests refused by overload limits.",
        );
        for kind in Shed::ALL {
            // A series that starts at its first event hides that event from rate().
            shed.add(0.0, &[kind.label()]);
        }
        let kafka_errors = instruments.counter(
            "kelda.kafka.errors",
            "Number of requests and connections of Kafka's clients that met an error code.",
        );
        kafka_errors.add(0.0, &kafka_labels(None, None));
        Self {
            duration: instruments.histogram(
                "kelda.rpc.duration_seconds",
                "Duration of an RPC, from its headers to the end of its response.",
            ),
            in_flight,
            open_streams: instruments.up_down_counter(
                "kelda.open_streams",
                "Number of streaming RPCs in progress.",
            ),
            shed,
            kafka_errors,
        }
    }

    /// An RPC has begun. Each call of this is followed by one of [`RpcMetrics::ended`].
    pub fn began(&self) {
        self.in_flight.fetch_add(1, Relaxed);
    }

    /// An RPC has ended with this gRPC code, by its name in capitals.
    pub fn ended(&self, method: &Arc<str>, code: &'static str, elapsed: Duration) {
        self.in_flight.fetch_sub(1, Relaxed);
        let labels = [
            method_label(method),
            KeyValue::new("rpc.response.status_code", code),
        ];
        self.duration.record(elapsed.as_secs_f64(), &labels);
    }

    /// A stream was opened. Each call of this is followed by one of [`RpcMetrics::closed`].
    pub fn opened(&self, method: &Arc<str>) {
        self.open_streams.add(1, &[method_label(method)]);
    }

    /// A stream was closed.
    pub fn closed(&self, method: &Arc<str>) {
        self.open_streams.add(-1, &[method_label(method)]);
    }

    /// A request of a Kafka client has met this code, in any number of its items. The failure of a connection has no API.
    pub fn kafka_error(&self, api: Option<&'static str>, code: Option<&'static str>) {
        self.kafka_errors.add(1.0, &kafka_labels(api, code));
    }

    /// Something was turned away.
    pub fn shed(&self, kind: Shed) {
        self.shed.add(1.0, &[kind.label()]);
    }
}

fn kafka_labels(api: Option<&'static str>, code: Option<&'static str>) -> [KeyValue; 2] {
    [("api", api), ("code", code)].map(|(key, name)| KeyValue::new(key, name.unwrap_or("_OTHER")))
}

/// Counts a reference, copies no text.
fn method_label(method: &Arc<str>) -> KeyValue {
    let method = StringValue::from(Arc::clone(method));
    KeyValue::new("rpc.method", Value::String(method))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Metrics;

    #[test]
    fn an_rpc_is_in_flight_until_it_ends_and_is_counted_by_method_and_code() {
        let metrics = Metrics::new("1");
        let method = Arc::from("kelda.v1.ProduceService/Produce");
        metrics.rpc().began();
        metrics.rpc().began();
        metrics
            .rpc()
            .ended(&method, "NOT_FOUND", Duration::from_millis(3));
        metrics.rpc().shed(Shed::Stream);
        let text = metrics.render();
        for line in [
            "kelda_rpc_in_flight 1",
            "kelda_rpc_duration_seconds_count{rpc_method=\"kelda.v1.ProduceService/Produce\",\
             rpc_response_status_code=\"NOT_FOUND\"} 1",
            "kelda_shed_total{kind=\"stream\"} 1",
            "kelda_shed_total{kind=\"connection\"} 0",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
    }
}
