//! The guards, against messages at their limits.

use super::*;
use crate::limits::{ACCESS_PAGE_ITEMS_MAX, GROUP_REQUEST_BYTES_MAX, GROUP_REQUEST_ITEMS_MAX};
use crate::methods::bounds::{ITEMS_MAX, PATHS_MAX};
use crate::payload;
use crate::v1::{
    self, CommitOffsetsRequest, ConsumeRequest, DeleteRecordsRequest, Header, LogRecord,
    PartitionStart, PartitionTrim, ProduceAppend, ProduceRequest, ProduceStreamRequest,
    ReceiveRequest, ResetOffsetsRequest, SettleRequest, SubscribeRequest, UpdateGroupRequest,
    UpdateTopicRequest, produce_stream_request as stream, subscribe_request::Message as Member,
};

fn records(count: usize, headers: usize) -> Vec<LogRecord> {
    let headers = vec![Header::default(); headers];
    let record = LogRecord {
        headers,
        ..LogRecord::default()
    };
    vec![record; count]
}

#[test]
fn what_would_grow_too_much_is_refused_before_it_is_decoded() {
    for (count, headers, fits) in [
        (1000, 64, true),
        (ITEMS_MAX - 2, 0, true),
        (ITEMS_MAX + 1, 0, false),
        (1, ITEMS_MAX, false),
        (1024, 1024, false),
    ] {
        let records = records(count, headers);
        let request = ProduceRequest {
            topic: "t".to_owned(),
            payload: payload::records(records.clone()),
            ..ProduceRequest::default()
        };
        let encoded = request.encode_to_vec();
        assert_eq!(ProduceRequest::guard(&encoded).is_ok(), fits);
        let append = ProduceAppend {
            payload: payload::records(records),
            ..ProduceAppend::default()
        };
        let request = ProduceStreamRequest {
            message: Some(stream::Message::Append(append)),
        };
        let encoded = request.encode_to_vec();
        assert_eq!(ProduceStreamRequest::guard(&encoded).is_ok(), fits);
    }
}

#[test]
fn lists_that_no_topic_needs_are_refused_before_they_are_decoded() {
    for (count, fits) in [(ITEMS_MAX, true), (ITEMS_MAX + 1, false)] {
        let consume = ConsumeRequest {
            partitions: vec![PartitionStart::default(); count],
            ..ConsumeRequest::default()
        };
        let guarded = ConsumeRequest::guard(&consume.encode_to_vec());
        assert_eq!(guarded.is_ok(), fits);
        let trim = DeleteRecordsRequest {
            partitions: vec![PartitionTrim::default(); count],
            ..DeleteRecordsRequest::default()
        };
        let guarded = DeleteRecordsRequest::guard(&trim.encode_to_vec());
        assert_eq!(guarded.is_ok(), fits);
    }
    for (count, fits) in [(4, true), (PATHS_MAX, false)] {
        let update = UpdateTopicRequest {
            update_mask: Some(prost_types::FieldMask {
                paths: vec![String::new(); count],
            }),
            ..UpdateTopicRequest::default()
        };
        let guarded = UpdateTopicRequest::guard(&update.encode_to_vec());
        assert_eq!(guarded.is_ok(), fits);
    }
}

fn passes<M: Guard>(request: &M) -> bool {
    M::guard(&request.encode_to_vec()).is_ok()
}

#[test]
fn every_list_in_a_request_about_a_consumer_group_is_bounded() {
    for (count, fits) in [
        (GROUP_REQUEST_ITEMS_MAX, true),
        (GROUP_REQUEST_ITEMS_MAX + 2, false),
    ] {
        let topics = || {
            Some(v1::GroupTopics {
                names: vec![String::new(); count - 1],
                prefix: String::new(),
            })
        };
        let offsets = || vec![v1::GroupOffset::default(); count];
        let many = || vec![v1::Settlement::default(); count];
        let ranges = vec![v1::OffsetRange::default(); count - 1];
        let wide = || {
            vec![v1::Settlement {
                ranges: ranges.clone(),
                ..Default::default()
            }]
        };
        let settle = |settlements| {
            Member::Settle(v1::SubscribeSettle {
                correlation_id: 1,
                settlements,
            })
        };
        let of_members = [
            Member::Hello(v1::SubscribeHello {
                topics: topics(),
                ..Default::default()
            }),
            Member::Commit(v1::SubscribeCommit {
                correlation_id: 1,
                offsets: offsets(),
            }),
            settle(many()),
            settle(wide()),
            Member::RevokeDone(v1::SubscribeRevokeDone {
                partitions: vec![Default::default(); count],
            }),
        ];
        let streamed = of_members.map(|it| passes(&SubscribeRequest { message: Some(it) }));
        assert_eq!(streamed, [fits; 5]);
        let settle = |settlements| SettleRequest {
            group: String::new(),
            settlements,
        };
        let unary = [
            passes(&ReceiveRequest {
                topics: topics(),
                ..Default::default()
            }),
            passes(&UpdateGroupRequest {
                topics: topics(),
                ..Default::default()
            }),
            passes(&CommitOffsetsRequest {
                group: String::new(),
                offsets: offsets(),
            }),
            passes(&settle(many())),
            passes(&settle(wide())),
        ];
        assert_eq!(unary, [fits; 5]);
    }
}

#[test]
fn a_request_about_a_consumer_group_is_bounded_in_bytes() {
    for (size, fits) in [
        (GROUP_REQUEST_BYTES_MAX, true),
        (GROUP_REQUEST_BYTES_MAX + 1, false),
    ] {
        let reset = ResetOffsetsRequest {
            // Before them come a tag and three bytes of length.
            partitions: vec![0; size - 4],
            ..Default::default()
        };
        assert_eq!(passes(&reset), fits);
    }
}

#[test]
fn both_lists_in_the_creator_of_a_schedule_are_bounded() {
    let many = 20 * ACCESS_PAGE_ITEMS_MAX + 1;
    for (groups, certificates, fits) in [(64, 4, true), (many, 0, false), (0, many, false)] {
        let put = v1::PutScheduleRequest {
            creator: Some(v1::ScheduleCreator {
                principal: String::new(),
                groups: vec![String::new(); groups],
                certificates: vec![String::new(); certificates],
            }),
            ..Default::default()
        };
        assert_eq!(passes(&put), fits);
    }
}

#[test]
fn a_malformed_end_does_not_get_a_long_list_past_the_guard() {
    let list = b"\x12\x00".repeat(ITEMS_MAX + 1);
    for end in [&b"\x1a\xff"[..], b"\xff\xff\xff", b"\x12\x05"] {
        let encoded = [&list, end].concat();
        assert!(ConsumeRequest::guard(&encoded).is_err());
        assert!(ProduceStreamRequest::guard(&encoded).is_err());
    }
}
