//! The trace of a record goes on through workers, retries, dead letters, jobs and Kafka's port.

use std::future::ready;

use kelda_kafka::batch::{Compression, Producer};
use kelda_proto::v1::{Header, LogRecord};
use support::{
    cluster::{Cluster, Options, Ports},
    kafka::{self, Kafka},
    record,
    wait::eventually,
};

use super::collector::{CALLER, Collector, TOPIC, TRACESTATE, pairs, sampled};
use crate::cluster::backup::operator::Operator;

const ONLY_CALLERS: &str = "OTEL_TRACES_SAMPLER=parentbased_always_off";

/// The flags that put a record into a trace.
fn in_trace(trace: u128) -> String {
    format!(
        "-H traceparent={} -H tracestate={TRACESTATE}",
        sampled(trace)
    )
}

/// Waits for so many appends to a topic below the caller of a trace.
async fn sends(collector: &Collector, trace: u128, topic: &str, count: usize) {
    let name = format!("send {topic}");
    let look = || {
        let mut spans = collector.trace(trace);
        spans.retain(|it| it.name == name && it.parent == CALLER && it.tracestate == TRACESTATE);
        ready((spans.len() >= count).then_some(()))
    };
    eventually(&format!("{count} spans {name:?}"), look).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_and_its_outputs_stay_in_the_trace_through_retries_and_a_dead_letter() {
    let collector = Collector::start().await;
    let operator = Operator::of(collector.nodes(1, &[ONLY_CALLERS]).await);
    let seen = operator.script(&format!(
        r#"kelda topic create printed >&2; kelda topic create produced >&2
        kelda produce orders job --delay 1ms {}
        work() {{
            TRACESTATE=of=worker kelda consume orders -g q --mode queue --attempts-max 2 --retry-delay 0 --output printed \
                --follow --max "$1" --exec 'echo "$TRACEPARENT $TRACESTATE" >>seen; '"$2"
        }}
        work 2 false
        until kelda dlq list q | grep -q nacked; do sleep 0.05; done
        kelda dlq retry q >&2
        work 1 'echo done; kelda produce produced done'
        cat seen"#,
        in_trace(1)
    ));
    let context = format!("{} {TRACESTATE}", sampled(1));
    assert_eq!(Vec::from_iter(seen.lines()), [&context; 3]);
    for topic in ["q.dlq", "printed", "produced"] {
        sends(&collector, 1, topic, 1).await;
        let headers = operator.ok(&format!("consume {topic} --format %h"));
        assert!(headers.contains(&sampled(1)), "{topic}: {headers}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unique_and_repeating_jobs_keep_their_traces() {
    let collector = Collector::start().await;
    let operator = Operator::of(collector.nodes(1, &[ONLY_CALLERS]).await);
    let seen = operator.script(&format!(
        "kelda group create q --topic orders --mode queue >&2
        kelda produce orders job --unique-key a -g q {} >&2
        kelda schedule set orders tick job --every 1s {} >&2
        kelda consume orders -g q --follow --max 2 --exec 'echo $TRACEPARENT'",
        in_trace(1),
        in_trace(2)
    ));
    assert_eq!(Vec::from_iter(seen.lines()), [sampled(1), sampled(2)]);
    sends(&collector, 1, TOPIC, 1).await;
}

#[tokio::test]
async fn a_record_keeps_its_trace_on_its_way_through_kafkas_port() {
    let collector = Collector::start().await;
    let endpoint = format!("OTEL_EXPORTER_OTLP_ENDPOINT={}", collector.url());
    let node = Options {
        environment: pairs(&[&endpoint, "OTEL_BSP_SCHEDULE_DELAY=20", ONLY_CALLERS]),
        ..Options::new("node1", &Ports::client().with_kafka())
    };
    let mut cluster = Cluster::empty();
    cluster.found(vec![node]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let mut client = Kafka::connect(kafka::addresses(&cluster)[0]).await;
    for (offset, compression) in (0..).zip([Compression::None, Compression::Gzip]) {
        let trace = 1 + offset as u128;
        let headers = [
            ("traceparent", sampled(trace)),
            ("tracestate", TRACESTATE.to_owned()),
        ];
        let headers = headers.map(|(key, value)| Header::nullable(key.into(), Some(value.into())));
        let traced = LogRecord {
            headers: headers.to_vec(),
            ..record("x")
        };
        let batch = kafka::batch_with(&[traced], Producer::NONE, compression);
        client.produce(TOPIC, 0, batch).await;
        let send = collector.top(trace, "send orders").await;
        assert_eq!(send.tracestate, TRACESTATE);
        collector.child(&send, "propose").await;
        let fetched = eventually("the record is fetched", async || {
            let mut client = Kafka::connect(kafka::addresses(&cluster)[0]).await;
            kafka::records(&client.fetch(TOPIC, 0, offset).await).pop()
        });
        assert_eq!(fetched.await.1.headers, headers);
    }
}
