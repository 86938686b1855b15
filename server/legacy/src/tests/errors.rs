use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use http::HeaderMap;
use kelda_proto::{rpc, v1::ErrorReason as New};
use tonic::Code;
use tonic_types::{ErrorDetails, StatusExt as _};

use super::*;

const CREATE: &str = "TopicService/CreateTopic";
const STREAM: &str = "ProduceService/ProduceStream";

/// An error with all the metadata of its reason. Each value is its key, unless that is read.
fn error(reason: New, change: impl FnOnce(&mut ErrorDetails)) -> Status {
    let value = |key| match key {
        "limit_records" => "65536",
        "leader_address" => "10.0.0.2:8080",
        key => key,
    };
    let keys = reason.meaning().metadata.iter();
    let metadata: HashMap<_, _> = keys
        .map(|key| ((*key).into(), value(*key).into()))
        .collect();
    let mut details = ErrorDetails::with_error_info(reason.name(), "kelda", metadata);
    change(&mut details);
    Status::with_error_details(reason.meaning().code, "what to do", details)
}

fn in_headers(method: &str, status: &Status) -> Status {
    let mut headers = HeaderMap::new();
    status.add_header(&mut headers).unwrap();
    call(method).status(&mut headers);
    Status::from_header_map(&headers).unwrap()
}

fn in_trailers(status: &Status) -> Status {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers).unwrap();
    read(call(STREAM).responses(body(vec![Frame::trailers(trailers)]))).unwrap_err()
}

fn in_ack(status: &Status) -> old::Error {
    use old::produce_stream_response::{Ack, Message, ack};

    let error = rpc::Status::decode(status.details()).unwrap();
    let message = Some(new::produce_stream_response::Message::Ack(
        new::ProduceAck {
            result: Some(new::produce_ack::Result::Error(error)),
            ..Default::default()
        },
    ));
    let got: old::ProduceStreamResponse =
        response(&call(STREAM), &new::ProduceStreamResponse { message });
    match got.message {
        Some(Message::Ack(Ack {
            result: Some(ack::Result::Error(error)),
            ..
        })) => error,
        other => panic!("{other:?}"),
    }
}

/// The code and the metadata keys of a reason, from its comment in the old contract.
fn promised(reason: &str) -> (String, BTreeSet<String>) {
    let contract = include_str!("../../proto/kelda/v1/errors.proto");
    let (before, _) = contract
        .split_once(&format!("ERROR_REASON_{reason} ="))
        .unwrap();
    let lines = before.trim_end().lines().rev();
    let mut comment: Vec<_> = lines
        .map_while(|line| line.trim().strip_prefix("// "))
        .collect();
    comment.reverse();
    let comment = comment.join(" ").replace(" where known", "");
    let code = comment.split([',', '.']).next().unwrap().replace('_', "");
    let keys = comment
        .split_once("Metadata: ")
        .map(|(_, keys)| keys.trim_end_matches('.'));
    let keys = keys.into_iter().flat_map(|keys| keys.split(", "));
    (code, keys.map(str::to_owned).collect())
}

/// Only a node with TLS or authentication has these, and no old reason has their codes.
const ABOUT_ACCESS: [New; 8] = [
    New::CredentialsMissing,
    New::CredentialsInvalid,
    New::CredentialsExpired,
    New::CredentialsRevoked,
    New::TlsRequired,
    New::PermissionDenied,
    New::SessionNotOwned,
    New::OriginNotAllowed,
];

#[test]
fn a_refusal_of_access_keeps_its_code_and_its_reason() {
    for reason in ABOUT_ACCESS {
        let sent = error(reason, |_| {});
        for got in [in_headers(CREATE, &sent), in_trailers(&sent)] {
            assert_eq!(got.code(), sent.code());
            assert_eq!(got.get_details_error_info().unwrap().reason, reason.name());
        }
    }
    let sent = error(New::SessionNotOwned, |_| {});
    assert_eq!(in_ack(&sent).code, i32::from(sent.code()));
}

#[test]
fn every_reason_becomes_an_old_one_with_the_code_and_the_keys_that_it_promised() {
    let mut seen = BTreeSet::new();
    let reasons = (1..).map_while(|number| New::try_from(number).ok());
    for reason in reasons.filter(|it| *it != New::Unimplemented && !ABOUT_ACCESS.contains(it)) {
        let sent = error(reason, |_| {});
        for got in [in_headers(CREATE, &sent), in_trailers(&sent)] {
            let info = got.get_details_error_info().unwrap();
            let code = format!("{:?}", got.code()).to_uppercase();
            let keys = info.metadata.into_keys().collect();
            assert_eq!((code, keys), promised(&info.reason), "{reason:?}");
            assert_eq!((&*info.domain, got.message()), ("kelda", "what to do"));
            let inner = rpc::Status::decode(got.details()).unwrap();
            assert_eq!(inner.code, i32::from(got.code()));
            seen.insert(info.reason);
        }
        let (ack, end) = (in_ack(&sent), in_trailers(&sent));
        let info = end.get_details_error_info().unwrap();
        assert_eq!(
            ack.reason().as_str_name(),
            format!("ERROR_REASON_{}", info.reason)
        );
        assert_eq!((ack.code, ack.metadata), (end.code().into(), info.metadata));
        assert_eq!(ack.message, "what to do");
    }
    assert_eq!(seen.len(), 36);
}

#[test]
fn a_reason_of_both_contracts_keeps_its_name() {
    for reason in (1..).map_while(|number| old::ErrorReason::try_from(number).ok()) {
        let same = New::from_str_name(reason.as_str_name()).unwrap();
        let info = in_headers(CREATE, &error(same, |_| {})).get_details_error_info();
        assert_eq!(info.unwrap().reason, same.name());
    }
}

#[test]
fn later_reasons_and_keys_have_stand_ins() {
    let unknown = [
        ("free_bytes", "-1"),
        ("reusable_bytes", "-1"),
        ("floor_bytes", "-1"),
    ];
    for (reason, number, metadata) in [
        (
            New::TooManyRecords,
            7,
            &[("size_bytes", "65537"), ("limit_bytes", "65536")][..],
        ),
        (
            New::WindowTooLarge,
            10,
            &[("detail", "the window of the Zstandard frame is too large")],
        ),
        (New::TopicReplaced, 3, &[("topic", "topic")]),
        (New::InvalidTopicName, 3, &[("topic", "topic")]),
        (New::QuotaExceeded, 19, &[("limit", "QUOTA_EXCEEDED")]),
        (New::SlowReader, 19, &[("limit", "SLOW_READER")]),
        (New::ReplicasFull, 20, &unknown),
        (
            New::NodeInUse,
            28,
            &[("node", "node_id"), ("partitions", "partition_count")],
        ),
        (
            New::NotLeader,
            16,
            &[
                ("leader_id", "leader_id"),
                ("leader_address", "10.0.0.2:7000"),
            ],
        ),
    ] {
        let got = in_ack(&error(reason, |_| {}));
        let metadata = metadata
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()));
        assert_eq!(
            (got.reason, got.metadata),
            (number, metadata.collect()),
            "{reason:?}"
        );
    }
}

#[test]
fn the_time_to_wait_and_other_headers_stay() {
    let delay = Some(Duration::from_millis(200));
    let mut sent = error(New::QuotaExceeded, |details| {
        details.set_retry_info(delay);
    });
    sent.metadata_mut()
        .insert("grpc-retry-pushback-ms", 200.into());
    let got = in_headers(CREATE, &sent);
    assert_eq!(got.get_details_retry_info().unwrap().retry_delay, delay);
    assert_eq!(got.metadata().get("grpc-retry-pushback-ms").unwrap(), "200");
}

#[test]
fn an_unknown_method_and_errors_of_others_have_no_reason() {
    let refusal = call("ConsumeService/GetRecord").refusal().unwrap();
    for sent in [refusal, Status::not_found("no such service")] {
        let got = in_headers(CREATE, &sent);
        assert_eq!((got.code(), got.message()), (sent.code(), sent.message()));
        assert!(got.details().is_empty());
    }
}

fn invalid(field: &str, rule: &str) -> Status {
    error(New::InvalidField, |details| {
        details.add_bad_request_violation(field, rule);
    })
}

#[test]
fn fields_at_fault_have_their_old_names() {
    for (new, old) in [
        ("wait_ms_max", "max_wait_ms"),
        ("bytes_min", "min_bytes"),
        ("bytes_max", "max_bytes"),
        ("message_bytes_max", "max_message_bytes"),
        ("record_set", "records"),
        ("append.record_set", "records"),
        ("record_set.records[3].headers", "records[3].headers"),
        ("append.batch.records", "records"),
        ("append.batch.compression", "batch.compression"),
        ("append.partition", "partition"),
        ("append.sequence", "session.sequence"),
        ("hello.session_id", "session.id"),
        ("hello.session_epoch", "session.epoch"),
        ("hello.acks", "acks"),
        ("hello", "hello"),
        ("config.record_bytes_max", "config.record_bytes_max"),
    ] {
        let got = in_headers(STREAM, &invalid(new, "is wrong"));
        let fields = got.get_details_bad_request().unwrap().field_violations;
        assert_eq!(fields[0].field, old);
        let names_it = got
            .message()
            .starts_with(&format!("invalid request: {old} "));
        assert_eq!(names_it, new != old, "{got:?}");
    }
}

#[test]
fn a_topic_without_a_name_is_not_found() {
    for field in ["name", "topic", "hello.topic"] {
        let got = in_headers(STREAM, &invalid(field, "must be given"));
        assert_eq!(got.code(), Code::NotFound);
        assert_eq!(got.get_details_error_info().unwrap().metadata["topic"], "");
        assert!(got.get_details_bad_request().is_none());
    }
    let own = in_headers(STREAM, &invalid("topic", "must be a topic of records"));
    assert_eq!(own.code(), Code::InvalidArgument);
}
