//! Frames and messages. `tests/outside/oracles/kafka` compares their bytes with another implementation.

use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

use crate::consumer::{Assignment, Subscription};
use crate::messages::*;
use crate::testing::{Random, Sample};
use crate::*;

const LIMITS: Limits = Limits { elements: 1000 };

fn header(api: Api, version: i16) -> RequestHeader {
    RequestHeader {
        api,
        version,
        correlation_id: 7,
        client_id: Some("test".into()),
    }
}

fn every_header() -> impl Iterator<Item = RequestHeader> {
    Api::ALL
        .iter()
        .flat_map(|&api| api.versions().map(move |version| header(api, version)))
}

fn received(frame: Result<Frame, Error>) -> Bytes {
    let mut buffer = BytesMut::from(frame.unwrap().into_bytes());
    let frame = take_frame(&mut buffer, usize::MAX).unwrap().unwrap();
    assert!(buffer.is_empty());
    frame
}

/// Decodes a request with these bytes after its client id.
fn decoded(api: Api, version: u8, rest: &[u8]) -> Result<Request, Error> {
    let start = [0, api.key() as u8, 0, version, 0, 0, 0, 7, 0, 1, 0xff];
    Ok(decode_request(&[&start, rest].concat().into(), LIMITS)?.1)
}

#[test]
fn every_message_survives_a_round_trip_in_every_version() {
    let random = &mut Random(1);
    for header in (0..20).flat_map(|_| every_header()) {
        let response = Response::sample(header.api, header.version, random);
        let frame = received(encode_response(&header, &response));
        assert_eq!(decode_response(&header, &frame, LIMITS), Ok(response));
        let request = Request::sample(header.api, header.version, random);
        let frame = received(encode_request(&header, &request));
        assert_eq!(RequestHeader::decode(&frame, LIMITS).as_ref(), Ok(&header));
        assert_eq!(decode_request(&frame, LIMITS), Ok((header, request)));
    }
}

#[test]
fn a_request_that_is_cut_anywhere_is_refused() {
    let random = &mut Random(2);
    for header in every_header() {
        let request = Request::sample(header.api, header.version, random);
        let frame = received(encode_request(&header, &request));
        for end in 0..frame.len() {
            let error = decode_request(&frame.slice(..end), LIMITS).unwrap_err();
            assert!(error.to_string().ends_with("is cut off"), "{error}");
        }
    }
}

#[test]
fn a_bad_field_is_named_with_its_cause() {
    let cases: [(u8, &[u8], Cause); 7] = [
        (0, b"\x7f\xff\xff\xff", Cause::Truncated),
        (0, b"\xff\xff\xff\xff", Cause::Null),
        (0, b"\xff\xff\xff\xfe", Cause::Negative),
        (0, b"\0\0\0\x01\0\x01\xff", Cause::Utf8),
        (2, b"\0\xff\xff\xff\xff\x0f", Cause::Truncated),
        (2, b"\0\xff\xff\xff\xff\x10", Cause::Varint),
        (2, b"\0\x02\x81\x80\x02", Cause::TooLong { limit: 32_767 }),
    ];
    let field = "DeleteGroupsRequest.groups";
    for (version, body, cause) in cases {
        assert_eq!(
            decoded(Api::DeleteGroups, version, body),
            Err(Error::Field { field, cause })
        );
    }
}

#[test]
fn nested_arrays_share_one_limit() {
    let mut topic = FetchRequestTopic::default();
    topic.partitions.resize_with(9, Default::default);
    let mut request = FetchRequest::default();
    request.topics.resize(10, topic);
    let frame = received(encode_request(&header(Api::Fetch, 12), &request.into()));
    assert!(decode_request(&frame, Limits { elements: 100 }).is_ok());
    let error = decode_request(&frame, Limits { elements: 99 }).unwrap_err();
    assert!(error.to_string().contains("limit of 99 elements"));
}

#[test]
fn tagged_fields_and_trailing_bytes_are_skipped() {
    let groups = vec!["g".to_owned()];
    let request = decoded(
        Api::DeleteGroups,
        2,
        b"\x01\x09\x02ab\x02\x02g\x01\x05\0rest",
    );
    assert_eq!(request, Ok(DeleteGroupsRequest { groups }.into()));
}

#[test]
fn null_exists_only_in_the_versions_that_allow_it() {
    let all = Request::from(MetadataRequest::default());
    assert!(received(encode_request(&header(Api::Metadata, 0), &all)).ends_with(&[0; 4]));
    assert!(decoded(Api::Metadata, 0, &[0xff; 4]).is_err());
    assert_eq!(decoded(Api::Metadata, 1, &[0xff; 4]), Ok(all));
}

#[test]
fn too_new_a_greeting_gets_the_table_in_version_0() {
    let (api, version, correlation_id) = (Api::ApiVersions, 5, 7);
    assert_eq!(
        decoded(api, 5, b""),
        Err(Error::UnsupportedVersion {
            api,
            version,
            correlation_id
        })
    );
    let frame = received(Ok(refuse_api_versions(7, &[Api::Produce])));
    assert_eq!(frame[..], [0, 0, 0, 7, 0, 35, 0, 0, 0, 1, 0, 0, 0, 0, 0, 9]);
    let response = decode_response(&header(api, 3), &frame, LIMITS).unwrap();
    assert_eq!(received(encode_response(&header(api, 3), &response)), frame);
}

#[test]
fn a_header_that_does_not_fit_is_refused() {
    let frame = Bytes::from_static(&[0, 99, 0, 0]);
    assert_eq!(
        decode_request(&frame, LIMITS),
        Err(Error::UnknownApi { key: 99 })
    );
    let error = decoded(Api::Produce, 2, b"").unwrap_err().to_string();
    assert_eq!(error, "version 2 of Produce is not supported: use 3 to 9");
    let header = header(Api::Fetch, 4);
    assert!(matches!(
        decode_response(&header, &frame, LIMITS),
        Err(Error::WrongCorrelationId { .. })
    ));
    let encoded = encode_request(&header, &ProduceRequest::default().into());
    assert!(matches!(encoded, Err(Error::WrongApi { .. })));
}

#[test]
fn too_long_a_string_is_not_written() {
    let encode = |length| {
        let groups = vec!["g".repeat(length)];
        encode_request(
            &header(Api::DeleteGroups, 0),
            &DeleteGroupsRequest { groups }.into(),
        )
    };
    assert!(decode_request(&received(encode(STRING_BYTES_MAX)), LIMITS).is_ok());
    assert!(encode(STRING_BYTES_MAX + 1).is_err());
}

#[test]
fn records_are_not_copied_in_either_direction() {
    let records = Bytes::from(vec![1; 5000]);
    let partition = ProduceRequestPartition {
        partition_index: 0,
        records: Some(records.clone()),
    };
    let mut request = ProduceRequest::default();
    request.topics.push(ProduceRequestTopic {
        name: "t".into(),
        partitions: vec![partition; 2],
    });
    let frame = encode_request(&header(Api::Produce, 3), &request.clone().into()).unwrap();
    let mut slices = [IoSlice::new(&[]); 8];
    assert_eq!(frame.chunks_vectored(&mut slices), 4);
    assert_eq!(slices[3].as_ptr(), records.as_ptr());
    let mut partly_sent = frame.clone();
    partly_sent.advance(6004);

    let frame = received(Ok(frame));
    assert_eq!(partly_sent.into_bytes(), frame[6000..]);
    let Ok((_, Request::Produce(read))) = decode_request(&frame, LIMITS) else {
        panic!("not a produce")
    };
    assert_eq!(read, request);
    let records = read.topics[0].partitions[1].records.as_ref().unwrap();
    assert!(frame.as_ptr_range().contains(&records.as_ptr()));
}

#[test]
fn a_frame_is_taken_when_it_is_complete() {
    let mut buffer = BytesMut::new();
    for byte in b"\0\0\0\x02a" {
        buffer.extend_from_slice(&[*byte]);
        assert_eq!(take_frame(&mut buffer, 2), Ok(None));
    }
    assert_eq!(
        take_frame(&mut buffer, 1),
        Err(Error::FrameTooLarge { size: 2, limit: 1 })
    );
    buffer.extend_from_slice(b"bc");
    assert_eq!(take_frame(&mut buffer, 2), Ok(Some("ab".into())));
    assert_eq!(buffer, "c");
}

#[test]
fn other_protocols_are_named() {
    assert_eq!(frame_size([0x16, 3, 1, 2], 100), Err(Error::UnexpectedTls));
    assert_eq!(frame_size(*b"PRI ", 100), Err(Error::UnexpectedHttp));
    assert!(frame_size([0xff; 4], usize::MAX).is_err());
}

#[test]
fn credentials_are_not_printed() {
    let request = decoded(Api::SaslAuthenticate, 0, b"\0\0\0\x05token").unwrap();
    assert!(!format!("{request:?}").contains("token"));
}

#[test]
fn a_subscription_of_a_future_version_is_read() {
    let subscription = Subscription::sample(3, &mut Random(3));
    let mut bytes = [&subscription.encode(3).unwrap()[..], b"new"].concat();
    bytes[1] = 9;
    assert_eq!(
        Subscription::decode(&bytes.clone().into(), LIMITS),
        Ok(subscription)
    );
    bytes[0] = 0xff;
    assert!(Subscription::decode(&bytes.into(), LIMITS).is_err());
}

#[test]
fn an_assignment_without_bytes_has_no_partitions() {
    assert_eq!(
        Assignment::decode(&Bytes::new(), LIMITS),
        Ok(Assignment::default())
    );
}
