//! From a URL to the request of the contract. `tests/system/web/rest` has the routes with real nodes.

use http::Request;
use kelda_proto::v1::{GroupMode, SettleAction, StartPosition};

use crate::{
    queue::Receive,
    route::{Operation, Refused},
};

const NOW_MS: i64 = 1_769_860_800_000;

/// Parses `METHOD URL`, with a header on each further line.
fn parse(text: &str) -> Result<Operation, Refused> {
    let mut lines = text.lines();
    let (method, url) = lines.next().unwrap().split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(url);
    for (name, value) in lines.map(|it| it.split_once(": ").unwrap()) {
        request = request.header(name, value);
    }
    Operation::parse(&mut request.body(()).unwrap().into_parts().0, NOW_MS)
}

fn refusal(text: &str) -> String {
    match parse(text) {
        Err(Refused::Invalid(status)) => status.message().to_owned(),
        other => panic!("{text}: {other:?}"),
    }
}

#[test]
fn a_start_is_read_as_people_type_it() {
    for (forms, expected) in [
        ("earliest START", StartPosition::earliest()),
        ("latest%0D end", StartPosition::latest()),
        ("0", StartPosition::at(0)),
        ("1500 1,500 1.5k", StartPosition::at(1500)),
        ("9007199254740993", StartPosition::at((1 << 53) + 1)),
        (
            "90m -1h30m 1.5+hours%20ago",
            StartPosition::at_time_ms(NOW_MS - 5_400_000),
        ),
        (
            "@1769860800 2026-01-31T13:00:00+01:00 2026-01-31T13:00%2B01 2026-01-31+12:00+UTC",
            StartPosition::at_time_ms(NOW_MS),
        ),
    ] {
        for form in forms.split(' ') {
            let Ok(Operation::Read(read)) = parse(&format!("GET /topics/t/?from={form}&")) else {
                panic!("{form}")
            };
            assert_eq!(read.request.start, Some(expected), "{form}");
        }
    }
}

#[test]
fn a_flag_may_stand_alone() {
    for (query, expected) in [
        ("", (false, false)),
        ("follow&skip_damaged=0", (true, false)),
        ("follow=false&Skip-Damaged=True", (false, true)),
    ] {
        let Ok(Operation::Read(read)) = parse(&format!("GET /topics/t?{query}")) else {
            panic!("{query}")
        };
        assert_eq!((read.request.follow, read.request.skip_damaged), expected);
    }
}

#[test]
fn a_refusal_names_the_parameter_and_the_cause() {
    for (request, expected) in [
        ("GET /topics/t?form=0", "form: unknown parameter"),
        ("GET /topics/t?filter=+", "filter: give an expression"),
        (
            "GET /topics/t?filter=a&&b",
            "b: unknown parameter; write the &&",
        ),
        ("GET /topics/t?from=", "from: expected earliest"),
        ("GET /topics/t?from=-5", "from: expected earliest"),
        ("GET /topics/t?from=2026-01-31+12:00", "from: the time zone"),
        ("GET /topics/t?from=7:0=x", "from: expected the position"),
        ("GET /topics/t?from=%ff", "from: it must be UTF-8"),
        ("GET /topics/t\nlast-event-id: 5", "Last-Event-ID: expected"),
        ("GET /topics/t?from=0&last=1", "last: it cannot be combined"),
        ("GET /topics/t?max=1&max=2", "max: give it only once"),
        ("GET /topics/t?last=-1", "last: it must not be negative"),
        ("GET /topics/t?partition=3G", "partition: the number is too"),
        ("GET /topics/t?follow=maybe", "follow: expected true"),
        ("GET /topics/t?format=xml", "format: expected json or sse"),
        ("GET /topics/t/0/x", "offset: it must be a number"),
        (
            "POST /topics/t?key=a\nkelda-key: b",
            "key: a record has one",
        ),
        ("POST /topics/t?header=a", "header: expected name=value"),
        ("POST /topics/t?header==a", "header: expected name=value"),
        ("POST /topics/t\nkelda-kye: a", "kelda-kye: unknown header"),
        (
            "POST /topics/t?key_header=id",
            "key_header: the request has no",
        ),
        (
            "POST /topics/t?key_header=Cookie",
            "key_header: cookie holds",
        ),
        (
            "POST /topics/t?copy_header=a,Authorization",
            "copy_header: authorization holds",
        ),
        ("POST /topics/t?delay=1s&deliver_at=0", "delay: it cannot"),
        ("POST /topics/t?deliver_at=60", "deliver_at: 60 is read as"),
        ("POST /topics/t?ttl=30", "ttl: expected a duration"),
        ("POST /groups/g/receive?max=0", "max: expected a number"),
        ("POST /groups/g/receive?max=1001", "max: expected a number"),
        ("POST /groups/g/receive?wait=61s", "wait: the longest wait"),
        ("POST /groups/g/ack", "receipt: give 1 to 1000"),
        ("POST /groups/g/ack?receipt=null", "receipt: expected"),
        (
            "POST /groups/g/ack?receipt=t:0:9223372036854775807:1",
            "receipt: expected",
        ),
    ] {
        let message = refusal(request);
        assert!(message.starts_with(expected), "{request}: {message}");
    }
}

#[test]
fn a_webhook_is_refused_rather_than_stored_in_part() {
    for (request, expected) in [
        (
            "POST /topics/t?copy_header=x-*-id",
            "copy_header: a * stands",
        ),
        (
            "POST /topics/t?copy_header=Cookie*",
            "copy_header: cookie holds",
        ),
        (
            "POST /topics/t?copy_header=x-auth-*",
            "copy_header: x-auth-* would",
        ),
        ("POST /topics/t?unwrap", "unwrap needs a CloudEvent"),
        ("POST /topics/t?access_token=", "access_token: expected"),
        (
            "POST /topics/t?access_token=a\nauthorization: b",
            "access_token: give it or",
        ),
        ("GET /topics/t?access_token=a", "access_token: unknown"),
        (
            "POST /topics/t?copy_header=Kelda-*",
            "copy_header: kelda-* would",
        ),
    ] {
        let message = refusal(request);
        assert!(message.starts_with(expected), "{request}: {message}");
    }
}

#[test]
fn lists_have_limits() {
    for (route, element, most) in [
        ("topics/t", "header=a=b&", 64),
        ("groups/g/ack", "receipt=t:0:0:1&", 1000),
    ] {
        let request = |count| format!("POST /{route}?{}", element.repeat(count));
        assert!(parse(&request(most)).is_ok());
        assert!(refusal(&request(most + 1)).contains(&most.to_string()));
    }
}

#[test]
fn a_produce_takes_its_times_and_conditions() {
    for due in ["delay=1h", "deliver_at=2026-01-31T14:00+01:00"] {
        let url = format!(
            "POST /topics/a%2Eb?{due}&ttl=2s&timestamp=1769860800&partition=3&expected_offset=4"
        );
        let Ok(Operation::Produce(produce)) = parse(&url) else {
            panic!("{url}")
        };
        let (request, record) = (&produce.request, &produce.record);
        assert_eq!(
            (&*request.topic, request.partition, request.expected_offset),
            ("a.b", Some(3), Some(4))
        );
        let times = [record.timestamp_ms, record.deliver_at_ms, record.ttl_ms];
        assert_eq!(times, [NOW_MS, NOW_MS + 3_600_000, 2000].map(Some));
    }
}

fn stored_headers(request: &str) -> String {
    let Ok(Operation::Produce(produce)) = parse(request) else {
        panic!("{request}")
    };
    let headers = produce.record.headers.iter();
    Vec::from_iter(headers.map(|it| format!("{}={}", it.key, String::from_utf8_lossy(&it.value))))
        .join(" ")
}

#[test]
fn a_prefix_copies_neither_credentials_nor_the_headers_of_the_transfer() {
    let sent = "X-Event: 1\nAuthorization: s\nCookie: s\nX-Api-Key: s\nX-Gitlab-Token: s\nContent-Length: 9\n\
                X-Original-Uri: /?access_token=s\nCE-Authtype: 2\nX-Author: 3\nContent-Type: a/b";
    for (copied, expected) in [
        ("*", "x-event=1 ce-authtype=2 x-author=3 content-type=a/b"),
        ("X-*,x-e*", "x-event=1 x-author=3 content-type=a/b"),
        (
            "ce-*,x-gitlab-token",
            "x-gitlab-token=s ce-authtype=2 content-type=a/b",
        ),
    ] {
        let request = format!("POST /topics/t?copy_header={copied}\n{sent}");
        assert_eq!(stored_headers(&request), expected);
    }
}

#[test]
fn a_prefix_copies_neither_keys_nor_certificates() {
    let request = "POST /topics/t?copy_header=*,x-event-key\nX-Webhook-Key: s\nX-Key: s\nX_Key: s\n\
                   X-Forwarded-Client-Cert: s\nIdempotency-Key: 1\nX-Monkey: 2\nX-Event-Key: 3\nce-key: 4";
    let expected = "idempotency-key=1 x-monkey=2 x-event-key=3 ce-key=4";
    assert_eq!(stored_headers(request), expected);
}

#[test]
fn an_attribute_in_a_header_is_unquoted_and_decoded_once() {
    for (sent, expected) in [
        ("a%20%e2%82%AC+%2541", "a €+%41"),
        (r#""a \"b\" %25""#, r#"a "b" %"#),
        (r#""a" or "b""#, r#""a" or "b""#),
        ("100%", "100%"),
        ("50%ab", "50%ab"),
        ("%20%C0%A0", "%20%C0%A0"),
    ] {
        for query in ["", "copy_header=ce-*"] {
            let request = format!("POST /topics/t?{query}\nCE-A: {sent}\nce-specversion: 1.0");
            let expected = format!("ce-a={expected} ce-specversion=1.0");
            assert_eq!(stored_headers(&request), expected);
        }
    }
}

#[test]
fn the_weights_of_accept_count() {
    for (accept, expected) in [
        ("Text/Event-Stream", true),
        ("text/event-stream; charset=utf-8; q=0.5, */*", true),
        ("text/event-stream;Q=0.000", false),
        ("text/event-stream;q=0.5, application/x-ndjson", false),
    ] {
        let headers = [(http::header::ACCEPT, accept.parse().unwrap())];
        let headers = http::HeaderMap::from_iter(headers);
        assert_eq!(
            crate::call::accepts(&headers, "text/event-stream"),
            expected,
            "{accept}"
        );
    }
}

#[test]
fn a_receive_takes_its_terms() {
    let url = "POST /groups/g/receive?topic=a,b&topic=c&max=1000&wait=0&mode=queue_by_key&from=end&lease=1m";
    let Ok(Operation::Receive(Receive { request, .. })) = parse(url) else {
        panic!("{url}")
    };
    assert_eq!(request.mode(), GroupMode::QueueByKey);
    assert_eq!(request.topics.unwrap().names, ["a", "b", "c"]);
    assert_eq!((request.records_max, request.wait_ms_max), (1000, 1));
    assert_eq!(request.start, Some(StartPosition::latest()));
    assert_eq!(request.config.unwrap().lease_ms, Some(60_000));
}

#[test]
fn a_settlement_takes_its_action_duration_and_reason() {
    let long = format!("reject?reason={}", "x".repeat(300));
    for (call, expected) in [
        ("ack?", (SettleAction::Ack, None, 0)),
        (
            "nack?delay=1s&reason=ab",
            (SettleAction::Nack, Some(1000), 2),
        ),
        ("extend?lease=2s", (SettleAction::Extend, Some(2000), 0)),
        ("release?delay=0", (SettleAction::Release, Some(0), 0)),
        (&long, (SettleAction::Reject, None, 256)),
    ] {
        let url = format!("POST /groups/g/{call}&receipt=t:0:0:1,t:1:2:{}", u64::MAX);
        let Ok(Operation::Settle(request)) = parse(&url) else {
            panic!("{url}")
        };
        let it = &request.settlements[1];
        assert_eq!((it.action(), it.duration_ms, it.detail.len()), expected);
        assert_eq!((it.partition, it.lease_id), (1, u64::MAX));
        assert_eq!((it.ranges[0].start_offset, it.ranges[0].end_offset), (2, 3));
    }
}

#[test]
fn a_wrong_path_or_method_has_its_status() {
    for (request, status, allowed) in [
        ("GET /topics", 404, None),
        ("GET /topics/t/0/0/0", 404, None),
        ("POST /groups/g/done", 404, None),
        ("PUT /topics/t", 405, Some("GET, HEAD, POST, OPTIONS")),
        ("POST /topics/t/0/0", 405, Some("GET, HEAD, OPTIONS")),
        ("GET /groups/g/receive", 405, Some("POST, OPTIONS")),
        (
            "GET /groups/g/ack?receipt=t:0:0:1",
            405,
            Some("POST, OPTIONS"),
        ),
    ] {
        let response = parse(request).unwrap_err().into_response();
        let allow = response
            .headers()
            .get("allow")
            .map(|it| it.to_str().unwrap());
        assert_eq!(
            (response.status().as_u16(), allow),
            (status, allowed),
            "{request}"
        );
    }
}

#[test]
fn the_openapi_document_and_the_manual_have_every_parameter() {
    let manual = include_str!("../../../docs/use/http.md");
    let document = crate::openapi();
    let mut operations = 0;
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let parameters = operation["parameters"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| {
                    it["$ref"]
                        .as_str()
                        .map_or(it, |to| document.pointer(&to[1..]).unwrap())
                });
            let in_query = parameters.filter(|it| it["in"] == "query");
            let names = Vec::from_iter(in_query.map(|it| it["name"].as_str().unwrap()));
            let request = format!(
                "{} {}?x",
                method.to_uppercase(),
                path.replace(['{', '}'], "")
            );
            let message = refusal(&request);
            let taken = message.split_once("takes ").unwrap().1;
            assert_eq!(taken.trim_start_matches("none"), names.join(", "));
            for name in names {
                assert!(manual.contains(&format!("`{name}`")), "{name}");
            }
            operations += 1;
        }
    }
    assert_eq!(operations, 16);
}
