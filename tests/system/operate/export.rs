//! The export over OTLP: its settings, logs, metrics, and collectors that fail.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
};

use kelda_proto::v1;
use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTracePartialSuccess,
    common::v1::KeyValue,
    metrics::v1::{Metric, NumberDataPoint, metric::Data, number_data_point::Value},
};

use super::collector::{Collector, id, one_record, pair, produces, sampled, with_parent};
use support::{cluster::Node, pages, wait::eventually};

const PRODUCE: &str = "kelda.v1.ProduceService/Produce";
const DROPPED: &str = "telemetry was dropped";
/// The one metric that is only pushed.
const CONVENTIONAL: &str = "rpc_server_call_duration_seconds";

/// Waits until more than `count` spans are `exported` or `dropped`, and returns how many.
async fn spans_over(node: &Node, outcome: &str, count: f64) -> f64 {
    let series = format!("kelda_otlp_{outcome}_total{{signal=\"traces\"}}");
    let look = || async {
        pages::metric(node.address(), &series)
            .await
            .filter(|it| *it > count)
    };
    eventually(&series, look).await
}

/// Produces until a span arrives.
async fn spans_arrive(collector: &Collector, node: &Node) {
    eventually("spans arrive", || async {
        assert!(produces(node, one_record()).await);
        collector.state().spans.first().map(|_| ())
    })
    .await;
    spans_over(node, "exported", 0.0).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn the_export_is_off_until_the_flag_is_given_and_a_stop_sends_the_rest() {
    let collector = Collector::start().await;
    let variables = [
        "OTEL_EXPORTER_OTLP_ENDPOINT=",
        "OTEL_EXPORTER_OTLP_HEADERS=authorization=Bearer%20abc",
        "OTEL_SERVICE_NAME=log",
        "OTEL_RESOURCE_ATTRIBUTES=zone=north,service.name=other",
        "OTEL_BSP_SCHEDULE_DELAY=3600000",
    ];
    let mut cluster = collector.nodes(1, &variables).await;
    let node = &mut cluster[0];
    let has_thread = |node: &Node| node.threads().iter().any(|it| it == "otlp");
    assert!(!has_thread(node));
    node.kill();

    node.options.arguments = vec!["--otlp-endpoint".to_owned(), collector.url()];
    node.start();
    node.ready(1).await;
    assert!(has_thread(node));
    assert!(produces(node, with_parent(&sampled(1), one_record())).await);
    assert!(node.terminate().await.success());
    let call = collector.top(1, PRODUCE).await;
    call.has(&["service.name=log", "zone=north"]);
    let state = collector.state();
    assert_eq!(state.headers.get("authorization").unwrap(), "Bearer abc");
    assert_eq!(pushed(&state.metrics)["kelda_produce_records_total"], 1.0);
    assert!(state.logs.is_empty(), "nobody asked for the log");
}

#[tokio::test]
async fn rejected_spans_are_counted_and_logged_and_not_sent_again() {
    // A message without a count is a warning, and no more can be rejected than were sent.
    for (rejected_spans, of_two) in [(0, 0), (1, 1), (i64::MAX, 2)] {
        let collector = Collector::start().await;
        collector.state().response.partial_success = Some(ExportTracePartialSuccess {
            rejected_spans,
            error_message: "over the limit".to_owned(),
        });
        let in_pairs = [
            "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=2",
            "OTEL_BSP_SCHEDULE_DELAY=3600000",
        ];
        let cluster = collector.nodes(1, &in_pairs).await;
        let node = &cluster[0];
        assert!(produces(node, one_record()).await);
        eventually("the reason", || ready(node.log().find("over the limit"))).await;
        eventually("both ends agree", || async {
            let counted = [
                spans_over(node, "dropped", -1.0).await,
                spans_over(node, "exported", -1.0).await,
            ];
            let calls = collector.state().calls;
            (counted == [of_two, 2 - of_two].map(|it| (it * calls) as f64)).then_some(())
        })
        .await;
        let spans = &collector.state().spans;
        assert_eq!(
            BTreeSet::from_iter(spans.iter().map(|it| it.id)).len(),
            spans.len()
        );
    }
}

#[tokio::test]
async fn spans_outlive_the_absence_of_their_collector() {
    let collector = Collector::down();
    let cluster = collector
        .nodes(1, &["OTEL_BSP_EXPORT_TIMEOUT=3600000"])
        .await;
    let node = &cluster[0];
    assert!(produces(node, with_parent(&sampled(1), one_record())).await);
    eventually("a retry", || ready(node.log().find("is retried"))).await;
    collector.listen().await;
    collector.top(1, PRODUCE).await;
    assert_eq!(spans_over(node, "dropped", -1.0).await, 0.0);
    assert_eq!(node.log().matches("is retried").count(), 1);
}

#[tokio::test]
async fn a_log_line_has_the_ids_of_its_span_on_stderr_and_at_the_collector() {
    let collector = Collector::start().await;
    let variables = [
        "OTEL_LOGS_EXPORTER=otlp",
        "OTEL_BLRP_SCHEDULE_DELAY=20",
        "KELDA_LOG=middleware=debug",
    ];
    let cluster = collector.nodes(1, &variables).await;
    let wrong = v1::ProduceRequest {
        topic: "unknown".to_owned(),
        ..one_record()
    };
    assert!(!produces(&cluster[0], with_parent(&sampled(1), wrong)).await);
    let call = collector.top(1, PRODUCE).await;
    call.has(&["rpc.response.status_code=NOT_FOUND"]);
    assert!(!call.failed, "the fault is the client's");

    let ids = format!("trace_id={:032x} span_id={:016x}", call.trace, call.id);
    eventually(&ids, || ready(cluster[0].log().find(&ids))).await;
    let line = eventually("the line is exported", || {
        let state = collector.state();
        ready(state.logs.iter().find(|it| id(&it.trace_id) == 1).cloned())
    })
    .await;
    assert_eq!(id(&line.span_id), call.id);
    assert!(format!("{:?}", line.body).contains("call failed"));
}

#[tokio::test]
async fn a_collector_that_is_down_costs_counted_drops_and_one_line_until_it_is_back() {
    let collector = Collector::down();
    let cluster = collector.nodes(1, &["OTEL_BSP_EXPORT_TIMEOUT=500"]).await;
    let (node, mut dropped) = (&cluster[0], 0.0);
    for _ in 0..3 {
        assert!(produces(node, one_record()).await);
        dropped = spans_over(node, "dropped", dropped).await;
    }
    collector.listen().await;
    spans_arrive(&collector, node).await;
    let log = node.log();
    assert_eq!(log.matches(DROPPED).count(), 1, "{log}");
    assert!(!log.contains("opentelemetry"), "{log}");
}

#[tokio::test]
async fn a_collector_that_hangs_holds_up_no_client_and_no_stop() {
    let collector = Collector::start().await;
    collector.state().hangs = true;
    let variables = [
        "OTEL_BSP_MAX_QUEUE_SIZE=8",
        "OTEL_BSP_EXPORT_TIMEOUT=3600000",
        "OTEL_EXPORTER_OTLP_TIMEOUT=3600000",
    ];
    let mut cluster = collector.nodes(1, &variables).await;
    for _ in 0..10 {
        assert!(produces(&cluster[0], one_record()).await);
    }
    // Each has seven spans. One batch hangs, and one waits.
    spans_over(&cluster[0], "dropped", 70.0 - 16.0).await;
    assert!(cluster[0].terminate().await.success());
}

#[tokio::test]
async fn a_call_without_an_answer_is_repeated() {
    let collector = Collector::start().await;
    collector.state().hangs = true;
    let variables = [
        "OTEL_BSP_EXPORT_TIMEOUT=3600000",
        "OTEL_EXPORTER_OTLP_TIMEOUT=500",
    ];
    let cluster = collector.nodes(1, &variables).await;
    eventually("a second call", || {
        ready((collector.state().calls > 1).then_some(()))
    })
    .await;
    collector.state().hangs = false;
    spans_arrive(&collector, &cluster[0]).await;
    assert_eq!(spans_over(&cluster[0], "dropped", -1.0).await, 0.0);
}

#[tokio::test]
async fn an_export_without_an_answer_is_given_up_and_the_next_one_arrives() {
    let collector = Collector::start().await;
    collector.state().hangs = true;
    let variables = [
        "OTEL_BSP_EXPORT_TIMEOUT=500",
        "OTEL_EXPORTER_OTLP_TIMEOUT=3600000",
    ];
    let cluster = collector.nodes(1, &variables).await;
    spans_over(&cluster[0], "dropped", 0.0).await;
    collector.state().hangs = false;
    spans_arrive(&collector, &cluster[0]).await;
}

#[tokio::test]
async fn push_and_scrape_have_the_same_series_and_values() {
    let collector = Collector::start().await;
    let cluster = collector
        .nodes(1, &["OTEL_METRIC_EXPORT_INTERVAL=200"])
        .await;
    for _ in 0..3 {
        assert!(produces(&cluster[0], one_record()).await);
    }
    // Time and the export itself change the others.
    let resting = [
        "kelda_produce_",
        "kelda_topic",
        "kelda_rpc_",
        "kelda_partitions",
    ];
    let rests = |name: &str| resting.iter().any(|it| name.starts_with(it));
    let comparable = |series: BTreeMap<String, f64>| -> BTreeSet<_> {
        let series = series.into_iter();
        series
            .map(|(name, value)| (rests(&name).then_some(value.to_bits()), name))
            .collect()
    };
    eventually("push and scrape agree on three records", || async {
        let page = scraped(&pages::get(cluster[0].address(), "/metrics").await.text());
        let is_fresh = page["kelda_produce_records_total"] == 3.0;
        let mut push = pushed(&collector.state().metrics);
        push.retain(|name, _| !name.starts_with(CONVENTIONAL));
        let (page, push) = (comparable(page), comparable(push));
        let first = page.symmetric_difference(&push).next();
        let first = first.inspect(|(_, name)| eprintln!("{name} differs"));
        (is_fresh && first.is_none()).then_some(())
    })
    .await;
    let is_named = |it: &Metric| it.name == "kelda.produce.duration" && it.unit == "s";
    assert!(collector.state().metrics.iter().any(is_named));
    let labels = r#"rpc_response_status_code="OK",rpc_system_name="grpc""#;
    let series = format!("{CONVENTIONAL}_count{{rpc_method={PRODUCE:?},{labels}}}");
    assert_eq!(pushed(&collector.state().metrics)[&series], 3.0);
}

/// The series of a page, without buckets.
fn scraped(page: &str) -> BTreeMap<String, f64> {
    let lines = page
        .lines()
        .filter(|it| !it.starts_with('#') && !it.contains("_bucket{"));
    let series = lines.filter_map(|it| it.rsplit_once(' '));
    series
        .map(|(name, value)| (name.to_owned(), value.parse().expect("a number")))
        .collect()
}

/// The same of a push, named as a collector names them for Prometheus.
fn pushed(metrics: &[Metric]) -> BTreeMap<String, f64> {
    let mut series = BTreeMap::new();
    for metric in metrics {
        let number = |end, it: &NumberDataPoint| {
            let value = match it.value.expect("a value") {
                Value::AsDouble(value) => value,
                Value::AsInt(value) => value as f64,
            };
            (name(metric, end, &it.attributes), value)
        };
        match metric.data.as_ref().expect("data") {
            Data::Gauge(gauge) => series.extend(gauge.data_points.iter().map(|it| number("", it))),
            Data::Sum(sum) => {
                let end = if sum.is_monotonic { "_total" } else { "" };
                series.extend(sum.data_points.iter().map(|it| number(end, it)));
            }
            Data::Histogram(histogram) => {
                for it in &histogram.data_points {
                    series.insert(name(metric, "_count", &it.attributes), it.count as f64);
                    series.insert(name(metric, "_sum", &it.attributes), it.sum());
                }
            }
            other => panic!("Prometheus text has no {other:?}"),
        }
    }
    series
}

fn name(metric: &Metric, end: &str, labels: &[KeyValue]) -> String {
    let unit = match metric.unit.as_str() {
        "s" => "_seconds",
        "By" => "_bytes",
        _ => "",
    };
    let name = format!("{}{unit}{end}", metric.name.replace('.', "_"));
    let label = |(key, value): (String, String)| format!("{}={value:?}", key.replace('.', "_"));
    let mut labels: Vec<_> = labels.iter().map(pair).map(label).collect();
    labels.sort_unstable();
    if labels.is_empty() {
        name
    } else {
        format!("{name}{{{}}}", labels.join(","))
    }
}
