use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use kelda_outbound::Proxies;
use kelda_proto::v1::{Header, LogRecord};
use proptest::{collection::vec, prelude::*, sample::select};
use prost_types::Timestamp;
use tokio::time::Instant;

use super::{
    credentials::{CredentialOptions, Credentials},
    headers,
    message::{Message, MessageOptions, Source},
    outcome::Outcome,
    pace::Pace,
    parse,
    receiver::Receiver,
};
use crate::parse::format::Located;

const SECOND: Duration = Duration::from_secs(1);

fn record(value: &str, headers: &[(&str, &str)]) -> LogRecord {
    let header = |(key, value): &(&str, &str)| Header {
        key: (*key).to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
        null_value: false,
    };
    LogRecord {
        value: Some(Bytes::copy_from_slice(value.as_bytes())),
        headers: headers.iter().map(header).collect(),
        ..LogRecord::default()
    }
}

fn source(record: &LogRecord) -> Source<'_> {
    Source {
        located: Located {
            topic: "t",
            partition: 0,
            offset: 0,
            record,
        },
        attempt: 1,
        created: Timestamp::default(),
        is_typed: false,
        decoded: None,
    }
}

fn sent(source: &Source<'_>, options: &MessageOptions) -> Result<HeaderMap, String> {
    Message::new(source, options).map(|it| it.headers(&Credentials::default(), 0))
}

fn as_events() -> MessageOptions {
    MessageOptions {
        cloudevents: true,
        ..MessageOptions::default()
    }
}

/// Python's `hmac` has made the expected values.
#[test]
fn each_secret_signs_the_id_the_time_and_the_body() {
    let keys =
        parse::keys("whsec_MDEyMzQ1Njc4OWFiY2RlZg==\r\nwhsec_ZmVkY2JhOTg3NjU0MzIxMA\n").unwrap();
    let credentials = Credentials {
        keys,
        ..Credentials::default()
    };
    assert_eq!(
        credentials
            .signature("msg_1", 1_700_000_000, b"{}")
            .unwrap(),
        "v1,3uojc/2kvL+KpJkw4ZNrA/5YjEs9cdfKdc3lXIvRjkk= v1,wTdLt8XCJKOQ0jtBkmOY3r3d59vrapVH4YnSlhoh0uE="
    );
    assert_eq!(Credentials::default().signature("msg_1", 0, b""), None);
}

#[test]
fn a_wrong_secret_is_refused_and_not_quoted() {
    let many = "whsec_MDEyMzQ1Njc4OWFiY2RlZg ".repeat(9);
    for text in [
        " \n",
        "MDEyMzQ1Njc4OWFiY2RlZg",
        "whsec_MDEy",
        "whsec_MDEy!",
        &many,
    ] {
        assert!(!parse::keys(text).unwrap_err().contains("MDEy"), "{text}");
    }
}

#[test]
fn the_id_tells_records_apart_and_never_changes() {
    let (plain, other) = (record("v", &[]), record("w", &[]));
    let later = LogRecord {
        timestamp_ms: Some(1),
        ..plain.clone()
    };
    let id = |source: &Source<'_>| {
        sent(source, &MessageOptions::default()).unwrap()["webhook-id"].clone()
    };
    assert_eq!(id(&source(&plain)), "msg_f53521300038752abc8ebfa858746be1");
    assert_eq!(
        id(&Source {
            attempt: 2,
            ..source(&plain)
        }),
        id(&source(&plain))
    );
    let mut all = [&plain, &plain, &plain, &plain, &plain, &other, &later].map(source);
    all[1].located.topic = "u";
    all[2].located.partition = 1;
    all[3].located.offset = 1;
    all[4].created.nanos = 1_000_000;
    let ids = std::collections::BTreeSet::from_iter(all.iter().map(id));
    assert_eq!(ids.len(), all.len());
}

#[test]
fn the_content_type_is_the_stored_one_if_that_is_valid() {
    let long = format!("text/csv; a={}", "b".repeat(1024));
    for (value, stored, expected) in [
        ("{}", long.as_str(), "application/json"),
        ("a", "text/csv; charset=utf-8", "text/csv; charset=utf-8"),
        ("{}", "text/csv\r\nhost: a", "application/json"),
        ("a", "csv", "application/octet-stream"),
    ] {
        let record = record(value, &[("Content-Type", stored)]);
        let headers = sent(&source(&record), &MessageOptions::default()).unwrap();
        assert_eq!(headers["content-type"], expected);
    }
}

#[test]
fn attributes_of_cloudevents_are_encoded_and_completed() {
    let attributes = [
        ("CE-Subject", "5 € \"%\r\n"),
        ("ce-id", "7"),
        ("ce-datacontenttype", "a/b"),
    ];
    let event = record("{}", &attributes);
    let headers = sent(&source(&event), &as_events()).unwrap();
    assert_eq!(headers["ce-subject"], "5%20%E2%82%AC%20%22%25%0D%0A");
    assert_eq!(headers["ce-id"], "7");
    assert_eq!(headers["ce-source"], "/topics/t");
    assert!(!headers.contains_key("ce-datacontenttype"));
    let plain = sent(&source(&event), &MessageOptions::default()).unwrap();
    assert!(!plain.contains_key("ce-id"));
    assert!(sent(&source(&record("", &[("ce-a: b", "")])), &as_events()).is_err());
}

#[test]
fn no_option_hands_a_reserved_header_to_the_operator_or_a_credential_to_records() {
    for name in [
        "Host",
        "content-length",
        "Transfer-Encoding",
        "webhook-id",
        "record-key",
        "a b",
    ] {
        let options = CredentialOptions {
            secret_file: None,
            header_file: None,
            headers: vec![format!("{name}: private")],
        };
        let failure = options.load().err().unwrap();
        assert!(!failure.to_string().contains("private"));
        assert!(headers::copied_name(name).is_err(), "{name}");
    }
    for name in ["Authorization", "cookie", "X-Forwarded-Host", "ce-*"] {
        assert!(headers::copied_name(name).is_err(), "{name}");
    }
}

#[test]
fn a_url_is_plain_http_or_https_and_no_error_quotes_it() {
    for url in [
        "private",
        "ftp://private/",
        "http://a:private@localhost/",
        "http://",
    ] {
        let failure = Receiver::new(url, None, SECOND, &Proxies::default())
            .err()
            .unwrap();
        assert!(!failure.to_string().contains("private"), "{url}");
    }
    let receiver = Receiver::new(
        "HTTP://[::1]:81/a b?key=private#c",
        None,
        SECOND,
        &Proxies::default(),
    )
    .unwrap();
    assert_eq!(receiver.origin.to_string(), "http://[::1]:81/");
    assert_eq!(
        Vec::from_iter(receiver.secret_values()),
        ["/a%20b", "private"]
    );
    assert!(!receiver.is_exposed());
}

#[test]
fn retry_after_is_seconds_or_a_date_and_has_a_bound() {
    let (date, before) = (
        "Thu, 01 Jan 1970 00:02:00 GMT",
        "Thu, 01 Jan 1970 00:01:30 GMT",
    );
    for (value, sent, seconds) in [
        (" 7 ", None, Some(7)),
        ("99999999999999999999999", None, Some(3600)),
        (date, None, Some(120)),
        (date, Some(before), Some(30)),
        (before, Some(date), Some(0)),
        ("Fri, 31 Dec 9999 23:59:59 GMT", Some("now"), Some(3600)),
        ("-1", None, None),
        ("", None, None),
    ] {
        let wait = parse::retry_after(value, sent, UNIX_EPOCH);
        assert_eq!(wait, seconds.map(Duration::from_secs), "{value}");
    }
}

#[test]
fn only_a_receiver_that_works_can_refuse_a_record() {
    let outcome = |status, rejected: &[u16], works| {
        Outcome::of(StatusCode::from_u16(status).unwrap(), rejected, works)
    };
    assert_eq!(outcome(400, &[], true), Outcome::Refused);
    assert_eq!(outcome(431, &[], true), Outcome::Refused);
    assert_eq!(outcome(400, &[], false), Outcome::Failed);
    assert_eq!(outcome(410, &[410], false), Outcome::Rejected);
    for status in [101, 301, 401, 403, 404, 408, 500, 502] {
        assert_eq!(outcome(status, &[], true), Outcome::Failed);
    }
}

#[test]
fn an_hour_of_failures_touches_few_records_and_one_success_ends_the_pauses() {
    let start = Instant::now();
    let (mut pace, mut now, mut touched, mut refusable) = (Pace::new(start), start, 0, 0);
    assert_eq!([4, 5].map(|it| pace.is_record_to_blame(it)), [false, true]);
    pace.succeed();
    while now < start + 3600 * SECOND {
        match pace.admit(true, now) {
            Ok(()) => {
                touched += 1;
                refusable += u32::from(pace.is_record_to_blame(1));
                pace.fail(true);
            }
            Err(turn) => {
                assert_eq!(pace.admit(false, now), Ok(()), "a retry takes no turn");
                now = turn;
            }
        }
    }
    assert!((100..300).contains(&touched), "{touched}");
    assert_eq!(refusable, 10);
    pace.succeed();
    for _ in 0..100 {
        assert_eq!(pace.admit(true, now), Ok(()));
        pace.fail(false);
    }
}

#[test]
fn a_hold_doubles_once_for_requests_that_fail_together_and_outlasts_a_success() {
    let mut now = Instant::now();
    let mut pace = Pace::new(now);
    for seconds in [1, 2, 4, 8, 16, 30, 30] {
        pace.hold(None, now);
        pace.hold(None, now);
        assert_eq!(pace.admit(false, now), Err(now + seconds * SECOND));
        now += seconds * SECOND;
    }
    pace.hold(Some(90 * SECOND), now);
    pace.hold(Some(Duration::ZERO), now);
    pace.succeed();
    assert_eq!(pace.admit(true, now), Err(now + 90 * SECOND));
}

proptest! {
    #[test]
    fn no_record_sets_a_header_that_the_operator_has_not_allowed(
        key in vec(any::<u8>(), 0..8),
        stored in vec(
            (
                select(vec!["host", "Authorization", "webhook-id", "content-length", "content-type", "ce-a", "ce-\r\nb", "x-event", "x-key"]),
                "[a/ \r\n:%é]{0,6}",
            ),
            0..5,
        ),
    ) {
        let stored = Vec::from_iter(stored.iter().map(|(name, value)| (*name, value.as_str())));
        let record = LogRecord { key: Some(key.into()), ..record("v", &stored) };
        let copied = ["x-event", "x-key"].map(|it| headers::copied_name(it).unwrap());
        let options = MessageOptions { copied: copied.into(), ..as_events() };
        let mut credentials = Credentials::default();
        credentials.headers.insert("x-key", "own".parse().unwrap());
        if let Ok(message) = Message::new(&source(&record), &options) {
            let headers = message.headers(&credentials, 0);
            prop_assert_eq!(Vec::from_iter(headers.get_all("x-key")), ["own"]);
            prop_assert!(headers["webhook-id"].as_bytes().starts_with(b"msg_"));
            for (name, value) in &headers {
                let allowed = ["webhook-", "record-", "ce-", "x-", "content-type"];
                prop_assert!(allowed.iter().any(|it| name.as_str().starts_with(it)), "{}", name);
                prop_assert!(value.as_bytes().iter().all(|it| (b' '..=b'~').contains(it)));
            }
        }
    }
}
