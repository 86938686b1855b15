//! Statuses, and the errors that they become.

use tonic_types::ErrorDetails;

use super::*;

fn status(code: Code, reason: &str, domain: &str) -> Status {
    let mut details = ErrorDetails::new();
    details.set_error_info(reason, domain, [("topic".to_owned(), "t".to_owned())]);
    details.set_retry_info(Some(Duration::from_millis(250)));
    Status::with_error_details(code, "words", details)
}

#[test]
fn a_status_gives_its_reason_metadata_and_delay() {
    let error = Error::from(status(Code::Unavailable, "NO_LEADER", ERROR_DOMAIN));
    assert_eq!(error.reason(), Some(ErrorReason::NoLeader));
    assert_eq!(error.retry_after(), Some(Duration::from_millis(250)));
    assert!(error.retryable() && error.indefinite() && error.blames_server());
    let Error::Rpc {
        metadata, message, ..
    } = error
    else {
        panic!("{error:?}");
    };
    assert_eq!(
        (metadata["topic"].as_str(), message.as_str()),
        ("t", "words")
    );
}

#[test]
fn a_reason_of_another_domain_is_not_ours() {
    let error = Error::from(status(Code::NotFound, "UNKNOWN_TOPIC", "elsewhere"));
    assert_eq!(error.reason(), None);
    assert!(!error.retryable());
}

#[test]
fn reasons_decide_before_codes() {
    let cases = [
        (Code::ResourceExhausted, "OVERLOADED", true, false),
        (Code::ResourceExhausted, "LIMIT_REACHED", false, false),
        (Code::Unavailable, "NOT_READY", true, true),
        (Code::NotFound, "UNKNOWN_TOPIC", false, false),
        (Code::DeadlineExceeded, "DEADLINE_EXCEEDED", true, false),
    ];
    for (code, reason, retryable, blames_server) in cases {
        let error = Error::from(status(code, reason, ERROR_DOMAIN));
        assert_eq!(error.retryable(), retryable, "{reason}");
        assert_eq!(error.blames_server(), blames_server, "{reason}");
    }
}

#[test]
fn who_gave_up_says_what_came_before_and_that_the_end_is_open() {
    let after = Duration::from_secs(10);
    let silence = || Error::Timeout { after };
    let said = Error::from(status(Code::Unavailable, "NO_CATALOG_LEADER", ERROR_DOMAIN));
    assert!(!said.indefinite(), "nothing was changed");
    let error = silence().after(Some(said.clone()), after);
    assert!(error.indefinite() && error.reason().is_none());
    assert!(error.to_string().ends_with(": words"), "{error}");
    assert_eq!(silence().after(None, after), silence());
    assert_eq!(said.clone().after(Some(silence()), after), said);
}

#[test]
fn errors_say_exactly_this() {
    let timeout = |nanos| Error::Timeout {
        after: Duration::from_nanos(nanos),
    };
    let server = || "host:8080".to_owned();
    let detail = || "refused".to_owned();
    let table = [
        (timeout(0), "no answer within 1ms"),
        (timeout(249_999_999), "no answer within 250ms"),
        (timeout(2_999_994_050), "no answer within 3s"),
        (timeout(1_500_000_000), "no answer within 1.5s"),
        (
            timeout(0).after(Some(Error::Closed), Duration::from_micros(9_999_999)),
            "gave up after 10s: the producer is closed",
        ),
        (
            Error::Connect {
                servers: vec![server(), server()],
                detail: detail(),
            },
            "cannot connect to host:8080, host:8080: refused",
        ),
        (
            Error::Disconnected { detail: detail() },
            "connection lost: refused",
        ),
        (
            Error::Address {
                server: "host".to_owned(),
                detail: detail(),
            },
            "`host` is not a server address: use host:port, such as broker1:8080 or [::1]:8080: refused",
        ),
        (
            Error::UnknownPartition {
                partition: 5,
                partition_count: 3,
            },
            "the topic has no partition 5: choose one below 3",
        ),
        (
            Error::Protocol {
                detail: "an answer lacks its topic",
            },
            "the broker sent an invalid response: an answer lacks its topic",
        ),
        (
            Error::Abandoned {
                cause: Box::new(Error::Closed),
            },
            "it is unknown whether the record was written, because an earlier batch failed: the producer is closed",
        ),
    ];
    for (error, text) in table {
        assert_eq!(error.to_string(), text);
    }
}

#[test]
fn a_status_made_by_the_transport_is_a_lost_connection() {
    let broken = std::io::Error::other("pipe burst");
    let error = Error::from(Status::from_error(Box::new(broken)));
    let detail = "pipe burst".to_owned();
    assert_eq!(error, Error::Disconnected { detail });
    assert!(error.retryable() && error.blames_server() && error.indefinite());
}

#[test]
fn a_reason_of_a_later_version_keeps_its_name_and_is_judged_by_its_code() {
    for (code, retryable) in [
        (Code::Unavailable, true),
        (Code::DeadlineExceeded, true),
        (Code::ResourceExhausted, true),
        (Code::Cancelled, false),
        (Code::Unknown, false),
    ] {
        let error = Error::from(status(code, "TOMORROW", ERROR_DOMAIN));
        assert_eq!(
            (error.reason(), error.reason_name()),
            (None, Some("TOMORROW"))
        );
        assert_eq!((error.code(), error.retryable()), (code, retryable));
    }
}

#[test]
fn a_status_inside_a_message_is_no_lost_connection() {
    for code in [Code::Unknown, Code::Cancelled] {
        let error = Error::from(rpc::Status {
            code: code.into(),
            ..rpc::Status::default()
        });
        assert_eq!((error.code(), error.retryable()), (code, false));
    }
}
