//! One node with a tier and Kafka's port: tables, jobs, transactions and files of topics.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
};

use serde_json::Value;

use super::Session;
use crate::{
    Lines,
    binary::{Binary, PATIENCE, Ports, soon},
};

pub(super) fn run(binary: &Binary) -> Lines {
    let mut session = Session::new(binary, "features", String::new());
    let ports = Ports::lease();
    let [kafka, closed, _] = ports.cluster;
    fs::create_dir(session.expand("DIR/tier")).expect("a directory");
    let serve = format!(
        "serve --port 0 --cluster-port 0 --free-floor-bytes 1MiB --retention-interval 1s --tier DIR/tier --kafka-port {kafka}"
    );
    let mut node = session.spawn_with(&serve, b"", &[]);
    session.address = node.ready();
    session.steps(
        "topic create cold --tiered --local-retention 1s -o json
        produce cold value -o json",
    );
    files(&mut session);
    jobs(&mut session);
    push(&mut session, closed);
    stall(&mut session);
    transactions(&mut session, kafka);
    super::http::keys(&mut session);
    super::http::events(&mut session);
    tier(&mut session);
    session.metrics(&[
        "kelda_group_stalled",
        "kelda_retention_hold_seconds",
        "kelda_kafka_errors_total",
        "kelda_tier_request_duration_seconds",
    ]);
    // It ends the stall, which the metrics had to show.
    session.steps("schema revert typed -o json");
    session.lines
}

fn files(session: &mut Session<'_>) {
    let file = include_bytes!("kelda.yaml");
    session.feed("apply -f - --dry-run -o json", file);
    session.feed("apply -f - -o json", file);
    session.feed("apply - --dry-run", file);
    session.feed("apply -", b"topics: {shop.jobs: {unknown: 1}}");
    session.feed("apply - -o json", b"topics: {shop.jobs: {partitions: 1}}");
    let pruned = b"{prefix: shop., topics: {shop.jobs: {}}, groups: {}}";
    session.feed("apply - --prune --dry-run -o json", pruned);
    session.steps(
        "export --prefix shop. -f DIR/kelda.yaml
        apply -f DIR/kelda.yaml --dry-run",
    );
}

fn jobs(session: &mut Session<'_>) {
    session.steps(
        "topic create jobs
        group create q --topic jobs --mode queue-by-key --rank jobs=1 --weight jobs=2 --key-interval 1ms --lease 1m -o json
        group create q --topic jobs
        produce jobs value --group q --unique-key once -o json
        produce jobs other --group q --unique-key once -o json
        consume -g q --exec cat --output shop.jobs
        schedule set shop.jobs often value --every 1s --key k -H name=value --ttl 1h -o json
        schedule create jobs yearly value --cron @yearly --timezone Europe/Berlin -o json
        consume shop.jobs --follow --max 2
        schedule pause shop.jobs often -o json
        schedule list -o json
        schedule resume shop.jobs often -o json
        schedule delete shop.jobs often -o json
        schedule delete jobs missing",
    );
}

/// The queue has no record, so nothing is sent.
fn push(session: &mut Session<'_>, port: u16) {
    session.offline("secrets webhook DIR/hook.secret");
    let url = format!("http://127.0.0.1:{port}/");
    let step = "push jobs -g hook --from latest --secret-file DIR/hook.secret --until-done";
    session.with_variable("KELDA_WEBHOOK_URL", &url, step);
}

/// A new schema lacks the field of a filter.
fn stall(session: &mut Session<'_>) {
    let first = b"message M { optional int32 a = 1; }";
    let second = b"message M { reserved 1; reserved \"a\"; }";
    session.feed("topic create typed --proto - --message M", first);
    session.steps("group create picky --topic typed --mode queue --filter value.a>0");
    session.feed("schema update typed --proto -", second);
    session.feed("schema update typed --proto - --force -o json", second);
    session.steps(
        "produce typed {}
        consume -g picky
        schema validate-proto",
    );
    session.until(
        "group describe picky -o json",
        &[".stalls[].reason", ".lag_ms integer"],
    );
    session.until("cluster health -o json", &["exit 0", "].group"]);
}

fn transactions(session: &mut Session<'_>, port: u16) {
    const INIT_PRODUCER_ID: u8 = 22;
    const ADD_PARTITIONS_TO_TXN: u8 = 24;
    const ID: &[u8] = b"\0\x02id";

    let (timeout_ms, mut response) = (600_000_i32.to_be_bytes(), Vec::new());
    soon(|| {
        response = kafka_call(port, INIT_PRODUCER_ID, &[ID, &timeout_ms]);
        response.starts_with(&[0, 0])
    });
    // Partition 0 of one topic. The unknown topic is for the metric of errors.
    for topic in [b"none", b"jobs"] {
        let producer = &response[2..];
        let fields = [
            ID,
            producer,
            b"\0\0\0\x01\0\x04",
            topic,
            b"\0\0\0\x01\0\0\0\0",
        ];
        kafka_call(port, ADD_PARTITIONS_TO_TXN, &fields);
    }
    let listed = session.feed("transaction list -o json", b"");
    let listed: Value = serde_json::from_str(&listed).unwrap_or_default();
    let step = "transaction abort ID -o json";
    let line = step.replace("ID", listed[0]["id"].as_str().unwrap_or_default());
    let ended = session.spawn(&line, b"").wait();
    session.note(step, &ended);
}

/// Sends version 0 of a request, and returns the response after its correlation id and throttle time.
fn kafka_call(port: u16, api: u8, fields: &[&[u8]]) -> Vec<u8> {
    let request = [&[0, api, 0, 0, 0, 0, 0, 1, 0, 0], &*fields.concat()].concat();
    let mut size = u32::try_from(request.len()).expect("short").to_be_bytes();
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
        .write_all(&[&size, &*request].concat())
        .expect("written");
    stream.read_exact(&mut size).expect("a response");
    let mut response = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut response).expect("a response");
    response.split_off(8)
}

fn tier(session: &mut Session<'_>) {
    let step = "topic describe cold -o json";
    soon(|| {
        let described = session.spawn(step, b"").wait().stdout;
        described.contains("\"local_start_offset\": 1")
    });
    session.until(step, &[".behind_ms integer"]);
    session.steps(
        "consume cold --last 1
        cluster status -o json
        cluster nodes -o json",
    );
}
