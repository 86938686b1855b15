//! `kelda push`: what a receiver gets.

mod failures;
mod proxy;
mod receiver;

use std::{sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use kelda_server::telemetry::clock::now_ms;
use kelda_tls::{Authority, Validity, pem};
use rustix::process::{Pid, Signal, kill_process};
use rustls::ServerConfig;
use serde_json::json;
use sha2::Sha256;

use self::receiver::{Receiver, Reply, Request, status};
use crate::{
    secure::Site,
    support::{Broker, Ended, eventually, json, wait},
};

/// A user whose topic `jobs` has one partition with these lines; a colon ends a key.
fn with_jobs(lines: &str) -> (Site, Broker) {
    let (site, broker) = (Site::new(), Broker::ephemeral());
    site.ok(&format!("context set s --server {}", broker.address));
    site.ok("context use s");
    site.ok("topic create jobs --partitions 1");
    broker.produce(&["jobs", "-K", ":"], lines);
    (site, broker)
}

/// Pushes all of `jobs` with the queue `g`.
#[track_caller]
fn push(site: &Site, url: &str, flags: &str) -> Ended {
    let ended = site.run(&format!("push jobs -g g --until-done --to {url} {flags}"));
    assert_eq!(ended.code, 0, "{ended:?}");
    ended
}

fn signature(secret: &str, request: &Request) -> String {
    let key = STANDARD.decode(secret.trim().strip_prefix("whsec_").expect("a secret"));
    let mut mac = Hmac::<Sha256>::new_from_slice(&key.expect("base64")).expect("any key");
    let (id, time) = (
        &request.headers["webhook-id"],
        &request.headers["webhook-timestamp"],
    );
    mac.update(format!("{id}.{time}.{}", request.body).as_bytes());
    format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
}

#[test]
fn requests_are_signed_and_keep_their_id_until_the_topic_is_another() {
    let (site, broker) = with_jobs("");
    let record = r#"{"key":"a b","value":"{}","timestamp_ms":1,"headers":[{"key":"authorization","value":"forged"},{"key":"x-event","value":"paid"}]}"#;
    broker.produce(&["jobs", "--input-format", "json"], record);
    site.ok("secrets webhook old");
    site.ok("secrets webhook new");
    site.fails("secrets webhook new", 1, "never overwritten");
    site.write("both", &(site.read("new") + &site.read("old")));
    site.write("headers", "Authorization: Bearer right\n");
    let receiver = Receiver::start(|_| status(500));
    let url = format!("{}/in?a=1", receiver.url);
    let flags = "--secret-file both --header-file headers -H x-shop=1 --copy-header X-Event --attempts-max 2 --retry-delay 0";
    assert!(!push(&site, &url, flags).stderr.contains("warning"));
    site.ok("dlq retry g");
    push(&site, &url, flags);
    let requests = receiver.requests();
    assert_eq!(receiver.bodies(), ["{}"; 4]);
    for request in &requests {
        let signatures = ["new", "old"].map(|it| signature(&site.read(it), request));
        assert_eq!(request.headers["webhook-signature"], signatures.join(" "));
        assert_eq!(
            request.headers["webhook-id"],
            requests[0].headers["webhook-id"]
        );
    }
    assert_eq!(requests[1].line, "POST /in?a=1 HTTP/1.1");
    for (name, value) in [
        ("authorization", "Bearer right"),
        ("content-type", "application/json"),
        ("record-attempt", "2"),
        ("record-key", "a%20b"),
        ("x-event", "paid"),
        ("x-shop", "1"),
    ] {
        assert_eq!(requests[1].headers[name], value);
    }

    site.ok("group delete g");
    site.ok("topic delete jobs");
    site.ok("topic create jobs --partitions 1");
    broker.produce(&["jobs", "--input-format", "json"], record);
    let unsigned = push(&site, &url, "--attempts-max 1");
    assert!(unsigned.stderr.contains("requests are not signed"));
    let last = &receiver.requests()[4].headers;
    assert_ne!(last["webhook-id"], requests[0].headers["webhook-id"]);
    assert!(!last.contains_key("webhook-signature") && !last.contains_key("authorization"));
}

#[test]
fn a_request_continues_the_trace_of_its_record_unless_that_is_malformed() {
    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let (site, broker) = with_jobs("");
    for (parent, state) in [(PARENT, "a=b"), (PARENT, "a=\r\nb: c"), ("00-\n", "a=b")] {
        let headers = [("traceparent", parent), ("tracestate", state)];
        let headers = headers.map(|(key, value)| json!({"key": key, "value": value}));
        let record = json!({"value": "x", "headers": headers}).to_string();
        broker.produce(&["jobs", "--input-format", "json"], &record);
    }
    let receiver = Receiver::start(|_| status(200));
    push(&site, &receiver.url, "--concurrency 1");
    let requests = receiver.requests();
    let traces = requests.iter().map(|request| {
        ["traceparent", "tracestate"].map(|it| request.headers.get(it).map(String::as_str))
    });
    assert_eq!(
        Vec::from_iter(traces),
        [
            [Some(PARENT), Some("a=b")],
            [Some(PARENT), None],
            [None, None]
        ]
    );
}

#[test]
fn typed_values_go_as_json_or_binary_and_a_tombstone_is_marked() {
    let (site, broker) = with_jobs("");
    site.write(
        "a.proto",
        "syntax = 'proto3'; message A { string id = 1; int32 n = 2; }",
    );
    site.ok("topic create typed --partitions 1 --proto a.proto --message A");
    let records = "{\"value\":{\"id\":\"x\"}}\n{\"key\":\"k\",\"value\":null}";
    broker.produce(&["typed", "--input-format", "json"], records);
    for (group, flag, body, content_type) in [
        ("a", "--cloudevents", r#"{"id":"x"}"#, "application/json"),
        (
            "b",
            "--emit-defaults",
            r#"{"id":"x","n":0}"#,
            "application/json",
        ),
        ("c", "--raw", "\n\u{1}x", "application/protobuf"),
    ] {
        let receiver = Receiver::start(|_| status(200));
        let url = &receiver.url;
        site.ok(&format!(
            "push typed -g {group} --to {url} --until-done --concurrency 1 {flag}"
        ));
        assert_eq!(receiver.bodies(), [body, ""]);
        let requests = receiver.requests();
        assert_eq!(requests[0].headers["content-type"], content_type);
        assert_eq!(requests[0].headers.contains_key("ce-id"), group == "a");
        assert_eq!(requests[1].headers["record-tombstone"], "true");
    }
}

#[test]
fn a_key_waits_for_its_failed_record_while_other_keys_pass() {
    let (site, _broker) = with_jobs("a:a1\na:a2\nb:b1\na:a3\n");
    let receiver =
        Receiver::start(
            |it| match (it.body.as_str(), it.headers["record-attempt"].as_str()) {
                ("a1", "1" | "2") => status(500),
                _ => status(204),
            },
        );
    push(
        &site,
        &receiver.url,
        "--mode queue-by-key --retry-delay 10ms",
    );
    let (of_a, of_b): (Vec<_>, Vec<_>) = receiver
        .bodies()
        .into_iter()
        .partition(|it| it.starts_with('a'));
    assert_eq!(of_a, ["a1", "a1", "a1", "a2", "a3"]);
    assert_eq!(of_b, ["b1"]);
}

#[test]
fn only_a_new_queue_gets_attempts_for_a_day() {
    let (site, _broker) = with_jobs("");
    let receiver = Receiver::start(|_| status(200));
    let url = &receiver.url;
    site.ok("group create plain --topic jobs --mode queue-by-key");
    site.ok("group create declared --topic jobs --mode queue --attempts-max 5");
    for (group, attempts) in [("new", "300"), ("plain", "5"), ("declared", "5")] {
        site.ok(&format!("push jobs -g {group} --to {url} --until-done"));
        let described = json(&site.ok(&format!("group describe {group} -o json")));
        let wanted = format!("\"attempts_max\":{attempts},");
        assert!(described.to_string().contains(&wanted), "{described}");
    }
    site.ok("group create log --topic jobs --mode log");
    site.fails(&format!("push jobs -g log --to {url}"), 1, "needs a queue");
    let blank = format!("KELDA_WEBHOOK_SECRET= push jobs -g g --to {url}");
    site.fails(&blank, 2, "KELDA_WEBHOOK_SECRET: expected");
}

#[test]
fn an_untrusted_or_expired_certificate_costs_no_attempt() {
    let (site, _broker) = with_jobs("a:1\n");
    let day = Duration::from_secs(86_400);
    let since = now_ms() - 3 * 86_400_000;
    let authority = Authority::generate(Validity::new(since, 10 * day)).unwrap();
    site.write("ca.crt", &authority.pem().certificate);
    let receiver = |days: u32| {
        let hosts = ["127.0.0.1".to_owned()];
        let issued = authority
            .server(&hosts, Validity::new(since, days * day))
            .unwrap();
        let chain = pem::certificates(&issued.certificate).unwrap();
        let config = ServerConfig::builder_with_provider(kelda_tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, pem::private_key(&issued.key).unwrap());
        Receiver::start_with(
            Some(Arc::new(config.unwrap())),
            Arc::new(|_: &Request| status(200)),
        )
    };
    let (expired, valid) = (receiver(1), receiver(9));
    let other = Authority::generate(Validity::new(since, 10 * day)).unwrap();
    site.write("other.crt", &other.pem().certificate);
    for (url, file, cause) in [
        (&expired.url, "ca.crt", "its certificate has expired"),
        (&valid.url, "other.crt", "give --receiver-ca-file"),
    ] {
        let flags = format!("--receiver-ca-file {file} --attempts-max 1 --request-timeout 2s");
        site.fails(
            &format!("push jobs -g g --until-done --to {url} {flags}"),
            1,
            cause,
        );
    }
    push(&site, &valid.url, "--receiver-ca-file ca.crt");
    assert_eq!(valid.requests()[0].headers["record-attempt"], "1");
    assert_eq!(json(&site.ok("dlq list g -o json")), json!([]));
}

#[test]
fn a_running_worker_takes_a_new_secret_and_bounds_and_returns_its_requests() {
    let (site, broker) = with_jobs("");
    site.ok("secrets webhook secret");
    site.ok("secrets webhook new");
    let receiver = Receiver::start(|it| {
        if it.body == "hang" {
            Reply::Silence
        } else {
            status(200)
        }
    });
    let secret = site.path("secret").display().to_string();
    let line = format!(
        "push jobs -g g --to {} --concurrency 2 --request-timeout 1h --secret-file {secret}",
        receiver.url
    );
    let mut worker = broker.spawn(&Vec::from_iter(line.split(' ')));
    broker.produce(&["jobs"], "first");
    receiver.wait_for(1);
    site.write("secret", &site.read("new"));
    eventually("the new secret", || {
        let count = receiver.requests().len();
        broker.produce(&["jobs"], "next");
        receiver.wait_for(count + 1);
        // The worker looks at the file only every few seconds.
        std::thread::sleep(Duration::from_millis(300));
        let last = &receiver.requests()[count];
        last.headers["webhook-signature"] == signature(&site.read("new"), last)
    });
    let count = receiver.requests().len();
    broker.produce(&["jobs"], "hang\nhang\nhang\n");
    receiver.wait_for(count + 2);
    // Only a signal that comes well after the first cancels the requests.
    eventually("the end of the worker", || {
        kill_process(Pid::from_child(&worker), Signal::TERM).unwrap();
        std::thread::sleep(Duration::from_millis(100));
        worker.try_wait().unwrap().is_some()
    });
    assert!(wait(worker).stderr.contains("another signal cancels them"));
    assert_eq!(receiver.requests().len(), count + 2);
    let next = Receiver::start(|_| status(200));
    push(&site, &next.url, "");
    assert_eq!(next.bodies(), ["hang"; 3]);
    assert!(
        next.requests()
            .iter()
            .all(|it| it.headers["record-attempt"] == "1")
    );
}
