//! The codec of all services: prost's, with a look at what a message would become before it is decoded.
//!
//! An empty record takes 2 bytes encoded and some hundred decoded, so a request within the size limit could take a
//! gigabyte. [`Guard`] counts what a message holds on the wire and refuses it first.

use std::marker::PhantomData;

use prost::{Message, bytes::Buf};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder},
};
use tonic_prost::ProstEncoder;

use crate::{
    batch::nested_items,
    limits::{
        ACCESS_PAGE_ITEMS_MAX, DECODE_VALUES_MAX, GROUP_REQUEST_BYTES_MAX, GROUP_REQUEST_ITEMS_MAX,
        PARTITIONS_MAX, RESTORE_BATCHES_MAX, SCHEMA_VERSIONS_MAX,
    },
    v1::{
        AddGrantsRequest, BeginRestoreRequest, CheckPermissionRequest, CommitOffsetsRequest,
        ConsumeRequest, CreateTokenRequest, DecodeValuesRequest, DeleteRecordsRequest,
        FinishRestoreRequest, GetGroupStatsRequest, GetTopicStatsRequest, ImportAccessRequest,
        ImportGroupRequest, PreviewTrimRequest, ProduceRequest, ProduceStreamRequest,
        ReceiveRequest, RemoveGrantsRequest, ResetOffsetsRequest, RestoreRecordsRequest,
        SettleRequest, SubscribeRequest, UpdateGroupRequest, UpdateTopicRequest,
    },
};

/// Records and headers, or partitions, that a request may hold. What a topic accepts is decided later, with better words.
const ITEMS_MAX: usize = 1 << 20;
/// Paths of an update mask: many times as many as there are fields.
const PATHS_MAX: usize = 1000;

/// A message that may refuse to be decoded.
pub trait Guard: Message + Default {
    /// Looks at the encoded message.
    ///
    /// # Errors
    /// In words for the client, if decoding would take far more memory than the message, or if it is too malformed to tell.
    fn guard(_encoded: &[u8]) -> Result<(), &'static str> {
        Ok(())
    }

    /// Decodes a message that [`Guard::guard`] lets through.
    ///
    /// # Errors
    /// In words for the client.
    fn decode_guarded(encoded: bytes::Bytes) -> Result<Self, String> {
        Self::guard(&encoded)?;
        Self::decode(encoded).map_err(|error| error.to_string())
    }
}

/// Fails with `refusal` if there are more messages or texts at the end of a path of field numbers than `items_max`.
fn check_items(
    encoded: &[u8],
    path: &[u32],
    items_max: usize,
    refusal: &'static str,
) -> Result<(), &'static str> {
    match nested_items(encoded, path) {
        Ok(items) if items > items_max => Err(refusal),
        Ok(_) => Ok(()),
        // The decoder would refuse it too, but only after it has allocated everything before the bad byte.
        Err(_) => Err("a field is malformed"),
    }
}

fn check_records(encoded: &[u8], path: &[u32]) -> Result<(), &'static str> {
    let refusal = "too many records and headers: send fewer at once";
    check_items(encoded, path, ITEMS_MAX, refusal)
}

fn check_partitions(encoded: &[u8]) -> Result<(), &'static str> {
    let refusal = "too many partitions: no topic has so many";
    check_items(encoded, &[2], ITEMS_MAX, refusal)
}

impl Guard for ProduceRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        // Headers of records of a set.
        check_records(encoded, &[3, 1, 3])
    }
}

impl Guard for ProduceStreamRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        // The same of an append.
        check_records(encoded, &[2, 3, 1, 3])
    }
}

impl Guard for ConsumeRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_partitions(encoded)
    }
}

impl Guard for DeleteRecordsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_partitions(encoded)
    }
}

impl Guard for PreviewTrimRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_partitions(encoded)
    }
}

impl Guard for UpdateTopicRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        let refusal = "too many paths in the update mask: name each field once";
        // Paths of the mask.
        check_items(encoded, &[3, 1], PATHS_MAX, refusal)
    }
}

/// Checks a request about a consumer group, which has lists at these paths.
fn check_group_request(encoded: &[u8], paths: &[&[u32]]) -> Result<(), &'static str> {
    if encoded.len() > GROUP_REQUEST_BYTES_MAX {
        return Err("a request about a consumer group has more than 1 MiB: send less at once");
    }
    let refusal = "too many topics, offsets, settlements and ranges: send fewer at once";
    // The messages around a list are counted, too.
    let check = |path: &&[u32]| check_items(encoded, path, GROUP_REQUEST_ITEMS_MAX + 1, refusal);
    paths.iter().try_for_each(check)
}

impl Guard for SubscribeRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        // Topics, offsets, ranges of settlements, and partitions.
        check_group_request(encoded, &[&[1, 2, 1], &[3, 2], &[4, 2, 4], &[5, 1]])
    }
}

impl Guard for ReceiveRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_group_request(encoded, &[&[2, 1]])
    }
}

impl Guard for UpdateGroupRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_group_request(encoded, &[&[2, 1]])
    }
}

impl Guard for SettleRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_group_request(encoded, &[&[2, 4]])
    }
}

impl Guard for CommitOffsetsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_group_request(encoded, &[&[2]])
    }
}

impl Guard for ResetOffsetsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_group_request(encoded, &[&[9]])
    }
}

/// The broker checks the exact limits.
fn check_names(encoded: &[u8]) -> Result<(), &'static str> {
    let refusal = "too many names: ask about fewer at once";
    check_items(encoded, &[1], GROUP_REQUEST_ITEMS_MAX, refusal)
}

impl Guard for GetTopicStatsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_names(encoded)
    }
}

impl Guard for GetGroupStatsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_names(encoded)
    }
}

impl Guard for ImportGroupRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        // Groups and topics of consumers.
        check_group_request(encoded, &[&[1, 16, 2], &[1, 16, 3]])?;
        // Topics, prefixes, endings and records of partitions, and redriven ranges.
        check_group_request(
            encoded,
            &[&[1, 4, 1], &[1, 5], &[1, 12, 10], &[1, 12, 11], &[1, 14]],
        )
    }
}

impl Guard for BeginRestoreRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        let refusal = "too many partitions and replicas: leave them out of the source";
        // A partition that moves may have ten replicas.
        check_items(encoded, &[2, 7, 3], 12 * PARTITIONS_MAX, refusal)?;
        let refusal = "too many stale nodes: leave them out of the source";
        check_items(encoded, &[2, 10], PARTITIONS_MAX, refusal)?;
        check_items(encoded, &[5], SCHEMA_VERSIONS_MAX, "too many versions")
    }
}

impl Guard for DecodeValuesRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        let refusal = "too many values: send at most 10,000 at once";
        check_items(encoded, &[3], DECODE_VALUES_MAX, refusal)
    }
}

impl Guard for RestoreRecordsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_items(
            encoded,
            &[5],
            RESTORE_BATCHES_MAX,
            "too many batches: send fewer at once",
        )
    }
}

impl Guard for FinishRestoreRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        // An offset takes at most 11 bytes.
        if encoded.len() > 12 * PARTITIONS_MAX {
            return Err("too many offsets: no topic has so many partitions");
        }
        Ok(())
    }
}

/// Checks a request about tokens and grants, which has lists at these paths. The broker checks their exact limits.
fn check_access_request(encoded: &[u8], paths: &[&[u32]]) -> Result<(), &'static str> {
    let refusal = "too many tokens, groups and grants: send fewer at once";
    // A token counts as two messages and its 16 groups.
    let check = |path: &&[u32]| check_items(encoded, path, 20 * ACCESS_PAGE_ITEMS_MAX, refusal);
    paths.iter().try_for_each(check)
}

impl Guard for CreateTokenRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_access_request(encoded, &[&[2], &[5]])
    }
}

impl Guard for AddGrantsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_access_request(encoded, &[&[1]])
    }
}

impl Guard for RemoveGrantsRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_access_request(encoded, &[&[1]])
    }
}

impl Guard for CheckPermissionRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_access_request(encoded, &[&[2]])
    }
}

impl Guard for ImportAccessRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_access_request(encoded, &[&[1, 1, 1, 3], &[1, 2]])
    }
}

// For every other message of a service: nothing in them grows so much. Generated, so that none is forgotten.
include!(concat!(env!("OUT_DIR"), "/guards.rs"));

/// The codec. `E` is what is encoded, `D` what is decoded.
#[derive(Clone, Debug)]
pub struct GuardedCodec<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for GuardedCodec<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E, D> Codec for GuardedCodec<E, D>
where
    E: Message + Send + 'static,
    D: Guard + Send + 'static,
{
    type Encode = E;
    type Decode = D;
    type Encoder = ProstEncoder<E>;
    type Decoder = GuardedDecoder<D>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::default()
    }

    fn decoder(&mut self) -> Self::Decoder {
        GuardedDecoder(PhantomData)
    }
}

/// Decodes what [`Guard`] lets through.
#[derive(Clone, Debug)]
pub struct GuardedDecoder<D>(PhantomData<D>);

impl<D: Guard> Decoder for GuardedDecoder<D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        // A slice of the received buffer, as are the `Bytes` fields decoded from it: no copy.
        let encoded = buffer.copy_to_bytes(buffer.remaining());
        // INTERNAL is what tonic's own decoder answers; brokers translate both.
        D::decode_guarded(encoded)
            .map(Some)
            .map_err(Status::internal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::payload;
    use crate::v1::{
        self, Header, LogRecord, PartitionStart, PartitionTrim, ProduceAppend,
        produce_stream_request as stream, subscribe_request::Message as Member,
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
    fn a_malformed_end_does_not_get_a_long_list_past_the_guard() {
        let list = b"\x12\x00".repeat(ITEMS_MAX + 1);
        for end in [&b"\x1a\xff"[..], b"\xff\xff\xff", b"\x12\x05"] {
            let encoded = [&list, end].concat();
            assert!(ConsumeRequest::guard(&encoded).is_err());
            assert!(ProduceStreamRequest::guard(&encoded).is_err());
        }
    }
}
