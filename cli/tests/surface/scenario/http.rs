//! The HTTP routes for records and queues, and calls in JSON.

use serde_json::Value;

use super::Session;

const JSON: &str = "content-type: application/json\r\n";

pub(super) fn routes(session: &mut Session<'_>) {
    session.steps("topic create web --partitions 1");
    records(session);
    typed(session);
    queue(session);
    session.route_only("GET /openapi.json");
    let call = "POST /kelda.v1.TopicService/GetTopic";
    session.exchange(call, JSON, r#"{"name":"missing"}"#);
    session.route_only("GET /kelda.v1.StatsService/GetClusterStats?encoding=json&message=%7B%7D");
    session.metrics(&["kelda_topic_invalid_records_total"]);
}

fn records(session: &mut Session<'_>) {
    let headers = "kelda-key: k\r\nkelda-header-name: value\r\nidempotency-key: once\r\n";
    session.exchange("POST /topics/web", headers, "value");
    let again = "POST /topics/web, with the same idempotency key";
    session.exchange_as(again, "POST /topics/web", headers, "other");
    for parameters in [
        "key=%FF&header=name=%FE&partition=0&expected_offset=1&timestamp=2026-01-31T12:00:00Z",
        "delay=1ms&ttl=1h",
        "deliver_at=2026-01-31T12:00:00Z",
        "key_header=x-id&idempotency_header=x-id&copy_header=x-id",
    ] {
        let request = format!("POST /topics/web?{parameters}");
        session.exchange(&request, "x-id: 7\r\n", "value");
    }
    for request in [
        "POST /topics/web?key=k&tombstone",
        "POST /topics/missing",
        "GET /topics/web",
        "GET /topics/web?last=2&partition=0&max=1&follow&format=json&skip_damaged&raw",
        "GET /topics/web?format=sse",
        "GET /topics/web?filter=offset==0",
        "GET /topics/web?unknown=1",
        "GET /topics/web/0/0",
        "GET /topics/web/0/5",
        "GET /topics/web/0/99",
    ] {
        session.exchange(request, "", "");
    }
    session.steps("topic trim web --before 1");
    session.exchange("GET /topics/web?from=0&on_out_of_range=earliest", "", "");
}

fn typed(session: &mut Session<'_>) {
    let schema = b"message M { optional int32 a = 1; }";
    session.feed("topic create sales --proto - --message M", schema);
    session.exchange("POST /topics/sales", JSON, r#"[{"a":1},{"a":2}]"#);
    session.exchange("POST /topics/sales?key=invalid", JSON, r#"{"a":"text"}"#);
    session.steps("schema update sales --validation count");
    let binary = "content-type: application/protobuf\r\n";
    session.exchange("POST /topics/sales?key=counted", binary, "\n");
    for path in ["", "/0/0", "/0/0?raw", "/0/2"] {
        session.exchange(&format!("GET /topics/sales{path}"), "", "");
    }
}

fn queue(session: &mut Session<'_>) {
    let receive = "POST /groups/web/receive?topic=web&max=1&wait=60s&mode=queue&from=earliest&lease=1m&filter=offset%3C4&raw";
    for verb in [
        "extend?lease=1m&",
        "release?delay=1ms&",
        "nack?delay=1ms&reason=busy&",
        "ack?",
        "reject?reason=bad&",
    ] {
        let received: Value =
            serde_json::from_str(&session.exchange(receive, "", "")).unwrap_or_default();
        let receipt = received["records"][0]["receipt"].as_str();
        let step = format!("POST /groups/web/{verb}receipt=RECEIPT");
        let request = step.replace("RECEIPT", receipt.unwrap_or_default());
        session.exchange_as(&step, &request, "", "");
    }
}

pub(super) fn keys(session: &mut Session<'_>) {
    session.steps("topic create stock --compact --key-index");
    for (method, query, condition) in [
        ("PUT", "", "if-none-match: *"),
        ("PUT", "?ttl=1h&header=name=value", "if-match: 0"),
        ("PUT", "", "if-match: 9"),
        ("GET", "", "if-none-match: *"),
    ] {
        let request = format!("{method} /topics/stock/keys/tea{query}");
        let (step, header) = (
            format!("{request}, {condition}"),
            format!("{condition}\r\n"),
        );
        session.exchange_as(&step, &request, &header, "");
    }
    for request in [
        "GET /topics/stock/keys/tea",
        "HEAD /topics/stock/keys/tea",
        "GET /topics/stock/keys/missing",
        "GET /topics/stock/keys",
        "GET /topics/stock/keys?prefix=t&keys_only",
        "GET /topics/stock/revisions/tea?after=0",
        "GET /topics/stock/watch?key=tea&max=1",
        "DELETE /topics/stock/keys/tea",
    ] {
        session.exchange(request, "", "");
    }
    session.steps("topic compact stock");
    session.until("topic describe stock -o json", &[".behind_ms integer"]);
}

pub(super) fn events(session: &mut Session<'_>) {
    session.steps("topic create events");
    let origin = "webhook-request-origin: example.com\r\n";
    session.exchange("OPTIONS /topics/events", origin, "");
    let event = r#"{"specversion":"1.0","id":"1","source":"/hall","type":"opened","data":1}"#;
    let structured = "content-type: application/cloudevents+json\r\n";
    session.exchange("POST /topics/events?unwrap", structured, event);
}
