//! The spans of produces and reads, and how their context travels.

use std::collections::BTreeSet;

use kelda_proto::{
    batch, payload,
    v1::{self, Compression, produce_service_client::ProduceServiceClient},
};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;

use super::collector::{
    Collector, Span, TOPIC, TRACESTATE, one_record, produces, sampled, with_parent,
};
use support::{
    appender::{Appender, hello},
    cluster::Cluster,
    connect, consume_service,
    reader::follow,
    record,
    wait::{eventually, soon},
};

const PRODUCE: &str = "kelda.v1.ProduceService/Produce";
const SEND: &str = "send orders";
const RECEIVE: &str = "receive orders";
const ONLY_CALLERS: &str = "OTEL_TRACES_SAMPLER=parentbased_always_off";

fn record_in(traceparent: String) -> v1::LogRecord {
    let header = |key: &str, value: String| v1::Header {
        key: key.to_owned(),
        value: value.into(),
        null_value: false,
    };
    v1::LogRecord {
        headers: vec![
            header("traceparent", traceparent),
            header("tracestate", "of=record".to_owned()),
        ],
        ..record("x")
    }
}

fn count(spans: &[Span], name: &str) -> usize {
    spans.iter().filter(|it| it.name == name).count()
}

/// Produces on a follower until a trace is complete that no election or retry has disturbed.
async fn forwarded_trace(collector: &Collector, cluster: &Cluster) -> u128 {
    let is_complete = |trace: &u128| {
        let spans = collector.trace(*trace);
        ["forward", "replicate", "apply"].map(|name| count(&spans, name)) == [1, 2, 3]
    };
    let attempt = async |trace| {
        let follower = &cluster[(cluster.leader(TOPIC, 0, None).await + 1) % 3];
        produces(follower, with_parent(&sampled(trace), one_record())).await;
        (1..trace).find(is_complete)
    };
    let mut traces = 1..;
    eventually("a trace over three nodes", || {
        attempt(traces.next().expect("endless"))
    })
    .await
}

#[tokio::test]
async fn a_produce_on_a_follower_is_one_trace_over_three_nodes() {
    let collector = Collector::start().await;
    let cluster = collector.nodes(3, &[]).await;
    let trace = forwarded_trace(&collector, &cluster).await;

    let call = collector.top(trace, PRODUCE).await;
    assert_eq!((call.kind, call.failed), (SpanKind::Server, false));
    call.has(&[
        "service.name=kelda",
        "rpc.system.name=grpc",
        &format!("rpc.method={PRODUCE}"),
        "rpc.response.status_code=OK",
        "server.address=127.0.0.1",
        "network.peer.address=127.0.0.1",
    ]);
    let port: u16 = call.attributes["server.port"].parse().unwrap();
    assert!(cluster.addresses().iter().any(|it| it.port() == port));
    let send = collector.child(&call, SEND).await;
    assert_eq!(send.kind, SpanKind::Client);
    send.has(&[
        "messaging.system=kelda",
        "messaging.operation.type=send",
        "messaging.destination.name=orders",
        "messaging.batch.message_count=1",
    ]);
    collector.child(&send, "wait for room").await;
    let forward = collector.child(&send, "forward").await;
    let led = collector.child(&forward, SEND).await;
    assert_ne!(led.node(), call.node());
    collector.child(&led, "wait in accumulator").await;
    let propose = collector.child(&led, "propose").await;
    propose.has(&["messaging.destination.partition.id=0"]);

    let spans = collector.trace(trace);
    for span in &spans {
        assert_eq!(span.tracestate, TRACESTATE, "{span:?}");
    }
    let replicated = spans
        .iter()
        .filter(|it| it.name == "replicate" && it.parent == propose.id);
    let mut nodes = BTreeSet::new();
    for parent in replicated.chain([&propose]) {
        let commit = collector.child(parent, "storage commit").await;
        assert_eq!(collector.child(parent, "apply").await.node(), commit.node());
        nodes.insert(commit.node().to_owned());
    }
    assert_eq!(Vec::from_iter(nodes), ["node1", "node2", "node3"]);
    for root in collector.state().spans.iter().filter(|it| it.parent == 0) {
        assert!(
            root.name.starts_with("kelda.v1."),
            "no client began {root:?}"
        );
    }
}

#[tokio::test]
async fn an_entry_for_a_dead_follower_has_one_failed_span_however_often_it_is_retried() {
    let collector = Collector::start().await;
    let mut cluster = collector.nodes(3, &[ONLY_CALLERS]).await;
    let leader = cluster.leader(TOPIC, 0, None).await;
    cluster[(leader + 1) % 3].kill();
    // The second failure is that of a retry, which carries the first entry too.
    for trace in 1..=2 {
        let produce = || produces(&cluster[leader], with_parent(&sampled(trace), one_record()));
        eventually("an ack", || async { produce().await.then_some(()) }).await;
        collector
            .span("replicate", |it| it.trace == trace && it.failed)
            .await;
    }
    let spans = collector.trace(1);
    let failures = spans
        .iter()
        .filter(|it| it.name == "replicate" && it.failed);
    let mut seen = BTreeSet::new();
    for it in failures {
        assert!(seen.insert((it.parent, &it.attributes)), "again: {it:?}");
    }
}

#[tokio::test]
async fn a_produce_joins_the_trace_of_a_record_and_links_to_the_first_32() {
    let collector = Collector::start().await;
    let cluster = collector.nodes(1, &[ONLY_CALLERS]).await;
    let records = |first| Vec::from_iter((first..first + 50).map(sampled).map(record_in));
    let request = |payload| v1::ProduceRequest {
        payload,
        ..one_record()
    };
    let packed = batch::pack(&records(200), Compression::Zstd).unwrap();
    for (first, payload) in [
        (100, payload::records(records(100))),
        (200, payload::batch(packed)),
    ] {
        assert!(produces(&cluster[0], request(payload)).await);
        let send = collector.top(first, SEND).await;
        assert_eq!(send.links, Vec::from_iter(first..first + 32));
        assert_eq!(send.tracestate, "of=record");
        collector.child(&send, "propose").await;
    }

    // The context of a call comes before those of its records.
    let mixed = ["nonsense".to_owned(), sampled(7), sampled(7)].map(record_in);
    let mixed = request(payload::records(mixed.to_vec()));
    assert!(produces(&cluster[0], with_parent(&sampled(1), mixed)).await);
    let call = collector.top(1, PRODUCE).await;
    assert_eq!(collector.child(&call, SEND).await.links, [7]);
}

#[tokio::test]
async fn appends_of_a_stream_have_traces_of_their_own_which_a_common_entry_links_to() {
    let collector = Collector::start().await;
    let cluster = collector.nodes(1, &[]).await;
    let service = ProduceServiceClient::new(connect(cluster[0].address()).await);
    let mut stream = Appender::open_on(service, hello(TOPIC)).await.unwrap();
    let is_shared = |it: &Span| it.name == "propose" && !it.links.is_empty();
    let appending = async {
        while !collector.state().spans.iter().any(is_shared) {
            for correlation_id in 1..=8 {
                let payload = payload::records(vec![record("x")]);
                stream
                    .send(v1::ProduceAppend {
                        correlation_id,
                        payload,
                        ..Default::default()
                    })
                    .await;
            }
            for _ in 1..=8 {
                stream.ack().await.unwrap();
            }
        }
    };
    soon("appends share an entry", appending).await;
    let entry = collector.span("propose", is_shared).await;
    assert!(!entry.links.contains(&entry.trace));
    let other = collector.span(SEND, |it| it.trace == entry.links[0]).await;
    assert_eq!(other.parent, 0);
}

#[tokio::test]
async fn a_produce_to_many_partitions_traces_32_of_them() {
    let collector = Collector::start().await;
    let cluster = collector.nodes(1, &[ONLY_CALLERS]).await;
    cluster.create_topic("wide", 36, 1).await;
    let keyed = |key: u32| v1::LogRecord {
        key: Some(key.to_string().into()),
        ..record("x")
    };
    let request = v1::ProduceRequest {
        topic: "wide".to_owned(),
        payload: payload::records((0..500).map(keyed).collect()),
        ..Default::default()
    };
    assert!(produces(&cluster[0], with_parent(&sampled(1), request)).await);
    collector.top(1, PRODUCE).await;
    assert_eq!(count(&collector.trace(1), "apply"), 32);
}

#[tokio::test]
async fn a_fetch_and_a_stream_find_their_start_read_wait_and_deliver() {
    let collector = Collector::start().await;
    let cluster = collector.nodes(1, &[ONLY_CALLERS]).await;
    assert!(produces(&cluster[0], one_record()).await);
    let mut service = consume_service(&connect(cluster[0].address()).await);
    let attributes = [
        "messaging.operation.type=receive",
        "messaging.destination.partition.id=0",
        "messaging.batch.message_count=1",
    ];

    let fetch = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition::at(0)),
        bytes_min: 1000,
        wait_ms_max: 1500,
        ..Default::default()
    };
    service
        .fetch(with_parent(&sampled(1), fetch))
        .await
        .unwrap();
    let call = collector.top(1, "kelda.v1.ConsumeService/Fetch").await;
    let receive = collector.child(&call, RECEIVE).await;
    receive.has(&attributes);
    for step in ["find start", "read", "wait", "deliver"] {
        collector.child(&receive, step).await;
    }

    let stream = service
        .consume(with_parent(&sampled(2), follow(TOPIC)))
        .await
        .unwrap();
    collector.span(RECEIVE, |it| it.trace == 2).await;
    drop(stream);
    let call = collector.top(2, "kelda.v1.ConsumeService/Consume").await;
    let receive = collector.child(&call, RECEIVE).await;
    receive.has(&attributes);
    for (parent, step) in [
        (&call, "find start"),
        (&receive, "read"),
        (&receive, "deliver"),
        (&call, "wait"),
    ] {
        collector.child(parent, step).await;
    }
}

#[tokio::test]
async fn only_sampled_calls_have_spans() {
    let collector = Collector::start().await;
    let never = [
        "OTEL_TRACES_SAMPLER=parentbased_traceidratio",
        "OTEL_TRACES_SAMPLER_ARG=0",
    ];
    let cluster = collector.nodes(1, &never).await;
    for parent in ["nonsense", &sampled(1).replace("-01", "-00"), &sampled(2)] {
        assert!(produces(&cluster[0], with_parent(parent, one_record())).await);
    }
    collector.top(2, PRODUCE).await;
    assert!(collector.state().spans.iter().all(|it| it.trace == 2));
}
