//! All metrics of a node, kept with the OpenTelemetry API, read as Prometheus text, and pushed over OTLP.
//!
//! Durations are OpenTelemetry histograms: recording one was measured at 20 ns without labels and 80 ns with two,
//! and at 160 and 240 ns when two threads do nothing but record into the same one. That is noise beside a request,
//! so scrapes need no home-made histogram. Counters of every record and byte are plain atomics that are read when a
//! scrape asks.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_proto::v1::{LatencyBucket, NodeStats};
use opentelemetry::metrics::{Histogram, MeterProvider as _};
use opentelemetry_sdk::metrics::{Instrument, SdkMeterProvider, Stream};
use prometheus::{Registry, TextEncoder};

use super::{
    GossipMetrics, GroupMetrics, Instruments, LimitMetrics, LogMetrics, Plane, RpcMetrics,
    ScheduleMetrics, TableMetrics, TierMetrics, TopicMetrics, Trace, Traffic, clock,
    history::{NODE_COUNTS, NodeHistory, Past, Sharded},
    instruments::DURATION_BOUNDS,
    logging, network,
    otlp::{self, Export},
    process,
};

/// Series that an instrument may have; more share one that is named so. It takes memory for all of them when it is made, so
/// only those by method, status code or peer have many.
const FEW_SERIES: usize = 24;
const MANY_SERIES: usize = 512;
/// Topics that have a history at a time, in each shard.
const TOPIC_HISTORIES_MAX: usize = 4096;

/// The metrics of one node, and the root of its traces. Made once, passed to whoever counts something; recording never
/// blocks and never fails.
pub struct Metrics {
    registry: Registry,
    /// Keeps the instruments' pipeline alive.
    _provider: SdkMeterProvider,
    instruments: Instruments,
    trace_root: Trace,
    produce_records: Arc<AtomicU64>,
    produce_bytes: Arc<AtomicU64>,
    produce_duration: Histogram<f64>,
    clients: ClientProduces,
    history: NodeHistory,
    topic_histories: Sharded<3>,
    fetch_records: Arc<AtomicU64>,
    fetch_bytes: Arc<AtomicU64>,
    fetch_damaged: Arc<AtomicU64>,
    fetch_duration: Histogram<f64>,
    peer_messages: Arc<AtomicU64>,
    traffic: [Traffic; 3],
    topics: Arc<TopicMetrics>,
    groups: GroupMetrics,
    tables: TableMetrics,
    tier: TierMetrics,
    schedules: ScheduleMetrics,
    log: LogMetrics,
    limits: LimitMetrics,
    rpc: RpcMetrics,
    gossip: GossipMetrics,
}

/// Produces of this node's own clients, for `StatsService`. The metrics cannot serve it: they count a forwarded record on two
/// nodes, and their histogram can be read only together with gauges that scan every partition.
#[derive(Default)]
struct ClientProduces {
    records: AtomicU64,
    bytes: AtomicU64,
    buckets: [AtomicU64; DURATION_BOUNDS.len() + 1],
}

/// How many get series of their own.
#[derive(Clone, Copy, Debug, Default)]
pub struct NamedMax {
    /// Topics.
    pub topics: usize,
    /// Consumer groups.
    pub groups: usize,
}

impl Metrics {
    /// Makes the metrics of a node that runs this version of the software: without series by topic, and only for scrapes.
    pub fn new(version: &str) -> Arc<Self> {
        Self::with(version, NamedMax::default(), None)
    }

    /// As [`Metrics::new`], with series by topic and consumer group, and an export to a collector.
    pub fn with(version: &str, named_max: NamedMax, export: Option<&Export>) -> Arc<Self> {
        let registry = Registry::new();
        let provider = provider(&registry, named_max, export);
        let instruments = Instruments(provider.meter("kelda"));
        register_log_and_version(&instruments, version.to_owned());
        process::register(&instruments);
        otlp::register(&instruments, export);
        let tally = |name, help| instruments.tally(name, help);
        Arc::new(Self {
            trace_root: export.map(|it| it.root.clone()).unwrap_or_default(),
            produce_records: tally(
                "kelda.produce.records",
                "Number of records acknowledged to producers.",
            ),
            produce_bytes: tally(
                "kelda.produce.bytes",
                "Payload bytes acknowledged to producers.",
            ),
            produce_duration: instruments.histogram(
                "kelda.produce.duration_seconds",
                "Time from receiving records to acknowledging them.",
            ),
            clients: ClientProduces::default(),
            history: NodeHistory::new(),
            topic_histories: Sharded::new(TOPIC_HISTORIES_MAX),
            fetch_records: tally(
                "kelda.fetch.records",
                "Number of records sent to consumers.",
            ),
            fetch_bytes: tally("kelda.fetch.bytes", "Payload bytes sent to consumers."),
            fetch_damaged: tally(
                "kelda.fetch.damaged_records",
                "Number of damaged records that readers have skipped.",
            ),
            fetch_duration: instruments.histogram(
                "kelda.fetch.duration_seconds",
                "Time to answer a fetch, including the wait for records.",
            ),
            peer_messages: tally(
                "kelda.peer.messages",
                "Number of messages sent to other nodes: Raft messages, replies and calls.",
            ),
            traffic: network::register(&instruments),
            topics: TopicMetrics::new(&instruments, named_max.topics),
            groups: GroupMetrics::new(&instruments, named_max.groups),
            tables: TableMetrics::new(&instruments),
            tier: TierMetrics::new(&instruments),
            schedules: ScheduleMetrics::new(&instruments),
            log: LogMetrics::new(&instruments),
            limits: LimitMetrics::new(&instruments),
            rpc: RpcMetrics::new(&instruments),
            gossip: GossipMetrics::new(&instruments),
            registry,
            _provider: provider,
            instruments,
        })
    }

    /// Everything, in the text format of Prometheus 0.0.4.
    pub fn render(&self) -> String {
        // The encoder fails only on families that it finds inconsistent; nothing is a truer answer than half.
        TextEncoder::new()
            .encode_to_string(&self.registry.gather())
            .unwrap_or_default()
    }

    /// Records of one request were acknowledged, after `elapsed`.
    pub fn produced(&self, records: u64, bytes: u64, elapsed: Duration) {
        self.produce_records.fetch_add(records, Relaxed);
        self.produce_bytes.fetch_add(bytes, Relaxed);
        self.produce_duration.record(elapsed.as_secs_f64(), &[]);
    }

    /// Call it beside [`Metrics::produced`], unless another node has forwarded the request.
    pub fn produced_for_client(&self, records: u64, bytes: u64, elapsed: Duration) {
        self.history.advance(clock::now_ms(), || self.counters());
        self.clients.records.fetch_add(records, Relaxed);
        self.clients.bytes.fetch_add(bytes, Relaxed);
        let seconds = elapsed.as_secs_f64();
        let bucket = DURATION_BOUNDS.partition_point(|bound| *bound < seconds);
        self.clients.buckets[bucket].fetch_add(1, Relaxed);
    }

    /// The counters of produces and fetches, without the other fields.
    pub fn counters(&self) -> NodeStats {
        let read = |counter: &AtomicU64| counter.load(Relaxed).cast_signed();
        let buckets = self
            .clients
            .buckets
            .iter()
            .enumerate()
            .map(|(index, count)| LatencyBucket {
                upper_bound_us: DURATION_BOUNDS
                    .get(index)
                    .map(|it| (it * 1e6).round() as i64),
                count: read(count),
            });
        NodeStats {
            produced_records: read(&self.clients.records),
            produced_bytes: read(&self.clients.bytes),
            consumed_records: read(&self.fetch_records),
            consumed_bytes: read(&self.fetch_bytes),
            produce_latency: buckets.collect(),
            ..NodeStats::default()
        }
    }

    /// The growth of [`Metrics::counters`] in the last minutes, up to a time of this node's clock.
    pub fn past(&self, now_ms: i64) -> Past<NODE_COUNTS> {
        self.history.past(now_ms, || self.counters())
    }

    /// By topic id: the records and bytes that this node has appended as a leader, and the records that it has deleted.
    pub fn topic_histories(&self) -> &Sharded<3> {
        &self.topic_histories
    }

    /// Records were handed to a reader, by a fetch or a stream.
    pub fn fetched(&self, records: u64, bytes: u64) {
        self.history.advance(clock::now_ms(), || self.counters());
        self.fetch_records.fetch_add(records, Relaxed);
        self.fetch_bytes.fetch_add(bytes, Relaxed);
    }

    /// A fetch or a stream has skipped damaged records.
    pub fn skipped_damaged(&self, records: u64) {
        self.fetch_damaged.fetch_add(records, Relaxed);
    }

    /// A fetch was answered after `elapsed`.
    pub fn fetch_answered(&self, elapsed: Duration) {
        self.fetch_duration.record(elapsed.as_secs_f64(), &[]);
    }

    /// A message to another node is on its way.
    pub fn peer_message_sent(&self) {
        self.peer_messages.fetch_add(1, Relaxed);
    }

    /// Bytes and connections of a plane.
    pub fn traffic(&self, plane: Plane) -> Traffic {
        self.traffic[plane as usize].clone()
    }

    /// Records and bytes by topic.
    pub fn topics(&self) -> &TopicMetrics {
        &self.topics
    }

    /// Lag and counts by consumer group.
    pub fn consumer_groups(&self) -> &GroupMetrics {
        &self.groups
    }

    /// Compaction, the key index and the calls about keys.
    pub fn tables(&self) -> &TableMetrics {
        &self.tables
    }

    /// Tiered storage.
    pub fn tier(&self) -> &TierMetrics {
        &self.tier
    }

    /// Those of schedules.
    pub fn schedules(&self) -> &ScheduleMetrics {
        &self.schedules
    }

    /// The way of records into the log.
    pub fn log(&self) -> &LogMetrics {
        &self.log
    }

    /// Waits for budgets and quotas.
    pub fn limits(&self) -> &LimitMetrics {
        &self.limits
    }

    /// Rate, errors and durations of RPCs.
    pub fn rpc(&self) -> &RpcMetrics {
        &self.rpc
    }

    /// What gossip brings in and sends out.
    pub fn gossip(&self) -> &GossipMetrics {
        &self.gossip
    }

    /// For metrics that are read from the state of another room.
    pub fn instruments(&self) -> &Instruments {
        &self.instruments
    }

    /// Where the traces of this node begin: nowhere without a collector.
    pub fn trace_root(&self) -> &Trace {
        &self.trace_root
    }
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").finish_non_exhaustive()
    }
}

fn provider(registry: &Registry, named_max: NamedMax, export: Option<&Export>) -> SdkMeterProvider {
    let exporter = opentelemetry_prometheus::exporter()
        .with_registry(registry.clone())
        .without_target_info()
        .scope_info_enabled(false)
        .build()
        .expect("an empty registry takes a collector");
    let limit_series = move |instrument: &Instrument| {
        let series = match instrument.name() {
            // In and out.
            "kelda.topic.records" | "kelda.topic.bytes" => 2 * named_max.topics + FEW_SERIES,
            // By an operator, and by the breaker.
            "kelda.group.paused" => 2 * named_max.groups + FEW_SERIES,
            "kelda.group.stalled" => {
                super::group_metrics::STALLS.len() * (named_max.groups + 1) + FEW_SERIES
            }
            name if name.starts_with("kelda.group.") => named_max.groups + FEW_SERIES,
            "kelda.key.calls" => 2 * FEW_SERIES,
            "kelda.rpc.duration"
            | "kelda.clock_skew"
            | "kelda.replica_lag.entries"
            | "kelda.peer.silences" => MANY_SERIES,
            _ => FEW_SERIES,
        };
        Stream::builder()
            .with_cardinality_limit(series)
            .build()
            .ok()
    };
    let provider = SdkMeterProvider::builder()
        .with_reader(exporter)
        .with_view(limit_series);
    match export {
        Some(export) => export.read(provider).build(),
        None => provider.build(),
    }
}

fn register_log_and_version(instruments: &Instruments, version: String) {
    instruments.observe_counters(
        "kelda.log.lines_dropped",
        "Number of log lines dropped because the log output was not read fast enough.",
        |series| series.show(logging::dropped() as f64, &[]),
    );
    // A label is the usual way to join the version to other series.
    instruments.observe_gauges(
        "kelda.build_info",
        "Always 1; the label is the version.",
        move |series| series.show(1.0, &[("version", &version)]),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_line(text: &str, line: &str) -> bool {
        text.lines().any(|l| l == line)
    }

    #[test]
    fn a_new_node_shows_every_counter_at_zero_and_no_noise() {
        let text = Metrics::new("1.2.3").render();
        for line in [
            "# HELP kelda_produce_records_total Number of records acknowledged to producers.",
            "# TYPE kelda_produce_records_total counter",
            "kelda_produce_records_total 0",
            "kelda_produce_bytes_total 0",
            "kelda_fetch_records_total 0",
            "kelda_fetch_bytes_total 0",
            "kelda_storage_commit_entries_total 0",
            "kelda_storage_commit_bytes_total 0",
            "kelda_peer_messages_total 0",
            "kelda_log_lines_dropped_total 0",
            "kelda_build_info{version=\"1.2.3\"} 1",
            "kelda_rpc_in_flight 0",
            "kelda_shed_total{kind=\"call\"} 0",
            "# TYPE process_cpu_seconds_total counter",
            "# TYPE process_resident_memory_bytes gauge",
            "# TYPE process_open_fds gauge",
            "# TYPE process_start_time_seconds gauge",
        ] {
            assert!(has_line(&text, line), "{line} is not in\n{text}");
        }
        assert!(!text.contains("otel_scope"), "{text}");
        assert!(!text.contains("target_info"), "{text}");
    }

    #[test]
    fn what_was_recorded_is_shown() {
        let metrics = Metrics::new("1");
        metrics.produced(3, 300, Duration::from_millis(2));
        metrics.produced(1, 50, Duration::from_secs(20));
        metrics.fetched(4, 350);
        metrics.fetch_answered(Duration::from_micros(90));
        metrics.log().committed(2, 4096, Duration::from_millis(1));
        metrics.produced_for_client(1, 1, Duration::from_millis(2));
        metrics.produced_for_client(1, 1, Duration::from_secs(20));
        let buckets = metrics.counters().produce_latency;
        let used: Vec<_> = buckets
            .iter()
            .filter(|it| it.count == 1)
            .map(|it| it.upper_bound_us)
            .collect();
        assert_eq!(used, [Some(2500), None]);
        let text = metrics.render();
        for line in [
            "kelda_produce_records_total 4",
            "kelda_produce_bytes_total 350",
            "kelda_fetch_records_total 4",
            "kelda_fetch_bytes_total 350",
            "# TYPE kelda_produce_duration_seconds histogram",
            "kelda_produce_duration_seconds_bucket{le=\"0.001\"} 0",
            "kelda_produce_duration_seconds_bucket{le=\"0.0025\"} 1",
            "kelda_produce_duration_seconds_bucket{le=\"10\"} 1",
            "kelda_produce_duration_seconds_bucket{le=\"+Inf\"} 2",
            "kelda_produce_duration_seconds_count 2",
            "kelda_fetch_duration_seconds_bucket{le=\"0.0001\"} 1",
            "kelda_storage_commit_entries_total 2",
            "kelda_storage_commit_bytes_total 4096",
            "kelda_storage_commit_duration_seconds_count 1",
        ] {
            assert!(has_line(&text, line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn a_family_is_described_once_however_many_series_it_has() {
        let metrics = Metrics::new("1");
        metrics.rpc().opened(&"a/B".into());
        metrics.rpc().opened(&"a/C".into());
        let text = metrics.render();
        let described = |name: &str| text.matches(&format!("# TYPE {name} ")).count();
        assert_eq!(described("kelda_open_streams"), 1, "{text}");
        assert!(
            has_line(&text, "kelda_open_streams{rpc_method=\"a/B\"} 1"),
            "{text}"
        );
    }

    #[test]
    fn a_gauge_is_read_at_each_scrape_while_there_is_something_to_read() {
        let metrics = Metrics::new("1");
        let topics = Arc::new(AtomicU64::new(2));
        let weak = Arc::downgrade(&topics);
        metrics
            .instruments()
            .observe_gauge("kelda.topics", "Topics.", move || {
                Some(weak.upgrade()?.load(Relaxed).cast_signed())
            });
        assert!(has_line(&metrics.render(), "kelda_topics 2"));
        topics.store(5, Relaxed);
        assert!(has_line(&metrics.render(), "kelda_topics 5"));
        assert!(has_line(&metrics.render(), "# HELP kelda_topics Topics."));
        drop(topics);
        assert!(!metrics.render().contains("kelda_topics"));
    }

    #[test]
    fn quotes_backslashes_and_newlines_in_labels_are_escaped() {
        let text = Metrics::new("a\"} 2\nb\\").render();
        let line = r#"kelda_build_info{version="a\"} 2\nb\\"} 1"#;
        assert!(has_line(&text, line), "{text}");
    }

    #[test]
    fn two_nodes_in_one_process_do_not_share_metrics() {
        let (one, other) = (Metrics::new("1"), Metrics::new("1"));
        one.fetched(1, 1);
        assert!(has_line(&one.render(), "kelda_fetch_records_total 1"));
        assert!(has_line(&other.render(), "kelda_fetch_records_total 0"));
    }
}
