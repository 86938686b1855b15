//! `OTEL_…` variables never keep a node from starting, and say which node and cluster have sent a span.

use std::future::ready;

use super::collector::{Collector, pairs};
use support::{
    cluster::{Cluster, Options, Ports},
    wait::eventually,
};

const CREATE: &str = "kelda.v1.TopicService/CreateTopic";

#[tokio::test]
async fn a_value_that_is_not_supported_gets_one_warning_and_the_others_hold() {
    let collector = Collector::start().await;
    let endpoint =
        format!("OTEL_EXPORTER_OTLP_ENDPOINT={}", collector.url()).replace("http://", "");
    let supported = [
        &endpoint,
        "OTEL_EXPORTER_OTLP_INSECURE=true",
        "OTEL_EXPORTER_OTLP_TIMEOUT=0",
        "OTEL_BSP_EXPORT_TIMEOUT=0",
        "OTEL_BSP_SCHEDULE_DELAY=0",
    ];
    let unsupported = [
        "OTEL_METRICS_EXPORTER=prometheus",
        "OTEL_LOGS_EXPORTER=console",
        "OTEL_TRACES_SAMPLER=parentbased_jaeger_remote",
        "OTEL_SDK_DISABLED=0",
        "OTEL_PROPAGATORS=b3",
        "OTEL_EXPORTER_OTLP_COMPRESSION=zstd",
        "OTEL_EXPORTER_OTLP_HEADERS=s3cret,tenant=s3cret",
    ];
    let mut cluster = collector
        .nodes(1, &[&supported[..], &unsupported].concat())
        .await;
    collector.span(CREATE, |_| true).await;
    assert!(cluster[0].terminate().await.success());

    let log = cluster[0].log();
    for (variables, expected) in [(&supported[..], 0), (&unsupported[..], 1)] {
        for (name, _) in pairs(variables) {
            let warnings = log
                .lines()
                .filter(|it| it.contains("WARN") && it.contains(&name));
            assert_eq!(warnings.count(), expected, "{name} in {log}");
        }
    }
    assert!(!log.contains("s3cret"), "{log}");
    let state = collector.state();
    assert_eq!(state.headers.get("tenant").unwrap(), "s3cret");
    assert!(state.metrics.is_empty() && state.logs.is_empty());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn a_wrong_endpoint_stops_the_start_only_in_keldas_own_setting() {
    let mut cluster = Cluster::empty();
    for (at, wrong) in [
        "KELDA_OTLP_ENDPOINT=no url",
        "OTEL_EXPORTER_OTLP_ENDPOINT=no url",
    ]
    .into_iter()
    .enumerate()
    {
        cluster.add(Options {
            environment: pairs(&[wrong]),
            ..Options::new(&format!("node{at}"), &Ports::client())
        });
        cluster[at].start();
    }
    assert!(!cluster[0].ended().await.success());
    let log = cluster[0].log();
    assert_eq!(
        log.matches("--otlp-endpoint is \"no url\": use a URL")
            .count(),
        1,
        "{log}"
    );

    cluster[1].ready(1).await;
    let warning = "OTEL_EXPORTER_OTLP_ENDPOINT is not valid";
    eventually(warning, || ready(cluster[1].log().find(warning))).await;
    assert!(!cluster[1].threads().iter().any(|it| it == "otlp"));
}

#[tokio::test]
async fn the_instance_is_the_name_of_the_node_unless_a_variable_replaces_it() {
    for (attributes, instance) in [("", "node1"), ("service.instance.id=a%2Cb", "a,b")] {
        let collector = Collector::start().await;
        let cluster = collector
            .nodes(1, &[&format!("OTEL_RESOURCE_ATTRIBUTES={attributes}")])
            .await;
        let id = cluster[0].cluster_id();
        collector.span(CREATE, |_| true).await.has(&[
            &format!("service.instance.id={instance}"),
            &format!("kelda.cluster.id={id}"),
        ]);
    }
}

#[tokio::test]
async fn a_secret_cluster_id_is_sent_as_a_digest() {
    let collector = Collector::start().await;
    let cluster = collector.nodes(3, &[]).await;
    let attributes = collector.span(CREATE, |_| true).await.attributes;
    let secret = cluster[0].cluster_id();
    assert!(!format!("{attributes:?}").contains(&secret));
    assert_eq!(attributes["kelda.cluster.id"].len(), secret.len());
}
