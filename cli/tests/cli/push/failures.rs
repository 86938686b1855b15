//! What becomes of records that a receiver does not accept.

use std::time::Duration;

use super::{
    push,
    receiver::{Receiver, Reply, status},
    with_jobs,
};
use crate::{secure::Site, support::json};

/// The reason and the detail of each dead letter of `g`, in the order of their records.
fn letters(site: &Site) -> Vec<String> {
    let listed = json(&site.ok("dlq list g -o json"));
    let mut letters = listed.as_array().expect("a list").clone();
    letters.sort_by_key(|it| it["source_offset"].as_i64());
    let text = |it: &serde_json::Value| it.as_str().expect("text").to_lowercase();
    let letters = letters.iter();
    Vec::from_iter(letters.map(|it| format!("{} {}", text(&it["reason"]), text(&it["detail"]))))
}

#[test]
fn dead_letters_keep_the_status_and_a_clean_start_of_the_response() {
    let (site, _broker) = with_jobs("k:echo\nk:endless\nk:moved\nk:fine\nk:bad\nk:missing\n");
    site.write("headers", "Authorization: Bearer private-token");
    let elsewhere = Receiver::start(|_| status(200));
    let moved = format!("307 X\r\nlocation: {}", elsewhere.url);
    let receiver = Receiver::start(move |it| match it.body.as_str() {
        "echo" => Reply::With(
            "500 X".into(),
            "no\r\n\u{1b}[2J private-token at /private-path".into(),
        ),
        "endless" => Reply::Endless(502),
        "moved" => Reply::With(moved.clone(), String::new()),
        "fine" => Reply::Endless(200),
        "bad" => Reply::With("422 X".into(), "no total".into()),
        _ => status(404),
    });
    let flags = "--mode queue-by-key --header-file headers --attempts-max 2 --retry-delay 0 --reject-status 404";
    let ended = push(&site, &format!("{}/private-path", receiver.url), flags);
    assert!(!ended.stderr.contains("private"), "{}", ended.stderr);
    let redirect = format!(
        "nacked http 307 to {}, which is not followed",
        elsewhere.url
    );
    assert_eq!(
        letters(&site),
        [
            "nacked http 500: no [2j *** at ***",
            &format!("nacked http 502: {}", "x".repeat(246)),
            &redirect,
            "rejected http 422: no total",
            "rejected http 404",
        ]
    );
    assert_eq!(
        (receiver.requests().len(), elsewhere.requests().len()),
        (9, 0)
    );
}

#[test]
fn a_receiver_that_refuses_all_or_is_gone_gets_no_record_buried() {
    let (site, _broker) = with_jobs("a:1\nb:2\nc:3\n");
    let receiver = Receiver::start(|it| {
        status(if it.headers["record-attempt"] == "1" {
            400
        } else {
            410
        })
    });
    let line = format!("push jobs -g g --to {} --retry-delay 0", receiver.url);
    site.fails(&line, 1, "wants no more requests: HTTP 410");
    assert_eq!(letters(&site), [""; 0]);
    let next = Receiver::start(|_| status(200));
    push(&site, &next.url, "");
    assert_eq!(next.requests().len(), 3);
}

#[test]
fn retry_after_holds_all_records_and_the_retry_has_a_new_time() {
    let (site, _broker) = with_jobs("a:1\nb:2\n");
    let receiver =
        Receiver::start(
            |it| match (it.body.as_str(), it.headers["record-attempt"].as_str()) {
                ("1", "1") => Reply::With("429 X\r\nretry-after: 2".into(), String::new()),
                _ => status(200),
            },
        );
    push(&site, &receiver.url, "--concurrency 1 --retry-delay 0");
    let requests = receiver.requests();
    assert_eq!((requests.len(), requests[0].body.as_str()), (3, "1"));
    for later in &requests[1..] {
        assert!(later.at >= requests[0].at + Duration::from_secs(2));
        assert!(later.headers["webhook-timestamp"] > requests[0].headers["webhook-timestamp"]);
    }
}

#[test]
fn a_closed_idle_connection_costs_no_attempt_but_silence_does() {
    let (site, _broker) = with_jobs("k:1\nk:2\nk:silent\nk:closed\n");
    let receiver = Receiver::start(|it| match it.body.as_str() {
        _ if it.is_reused => Reply::Close,
        "silent" => Reply::Silence,
        "closed" => Reply::Close,
        _ => status(200),
    });
    push(
        &site,
        &receiver.url,
        "--mode queue-by-key --attempts-max 1 --request-timeout 3s",
    );
    assert_eq!(
        receiver.bodies(),
        ["1", "2", "2", "silent", "silent", "closed"]
    );
    let letters = letters(&site);
    assert_eq!(
        (letters.len(), letters[0].as_str()),
        (2, "nacked no response within 3s")
    );
    assert!(
        letters[1].starts_with("nacked no response: "),
        "{letters:?}"
    );
}
