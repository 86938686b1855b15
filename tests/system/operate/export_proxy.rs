//! A collector behind a proxy.

use std::future::ready;

use support::{cluster::Cluster, forward_proxy::ForwardProxy, wait::eventually};

use super::collector::{Collector, one_record, produces, sampled, with_parent};

/// A node that has one trace to export.
async fn node(collector: &Collector, proxy: &ForwardProxy, more: &str) -> Cluster {
    let variables = proxy.variables("HTTP_PROXY");
    let [named, exceptions] = variables.map(|(name, value)| format!("{name}={value}"));
    let variables = [
        named.as_str(),
        &exceptions,
        "KELDA_USE_ENV_PROXY=true",
        more,
    ];
    let cluster = collector.nodes(1, &variables).await;
    assert!(produces(&cluster[0], with_parent(&sampled(1), one_record())).await);
    cluster
}

#[tokio::test]
async fn grpc_takes_a_tunnel_even_if_the_first_frame_comes_with_the_proxys_response() {
    let (collector, proxy) = (Collector::start().await, ForwardProxy::start_with(true));
    let _cluster = node(&collector, &proxy, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc").await;
    collector.top(1, "kelda.v1.ProduceService/Produce").await;
    let connect = collector.url().replace("http://", "CONNECT ") + " HTTP/1.1";
    assert_eq!(proxy.take().first(), Some(&connect));
    assert!(
        !collector
            .state()
            .headers
            .contains_key("proxy-authorization")
    );
}

#[tokio::test]
async fn http_is_forwarded_and_the_log_names_the_proxy() {
    let (collector, proxy) = (Collector::down(), ForwardProxy::start());
    let protocol = "OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf";
    let cluster = node(&collector, &proxy, protocol).await;
    let named = format!("through the proxy {} of HTTP_PROXY", proxy.address());
    eventually("the warning", || ready(cluster[0].log().find(&named))).await;
    let post = format!("POST {}/v1/traces HTTP/1.1", collector.url());
    assert!(proxy.take().contains(&post));
    let log = cluster[0].log();
    assert!(
        !log.contains("status 407") && !log.contains("right%40"),
        "{log}"
    );
}
