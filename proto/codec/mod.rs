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
    batch::{nested_items, nested_numbers},
    limits::{
        ACCESS_PAGE_ITEMS_MAX, BATCH_GET_KEYS_MAX, DECODE_VALUES_MAX, GROUP_REQUEST_BYTES_MAX,
        GROUP_REQUEST_ITEMS_MAX, PARTITIONS_MAX, RESTORE_BATCHES_MAX, RESTORE_SPARSE_RECORDS_MAX,
        SCHEMA_VERSIONS_MAX,
    },
    v1::{
        AddGrantsRequest, BatchGetKeysRequest, BeginRestoreRequest, CheckPermissionRequest,
        CommitOffsetsRequest, ConsumeRequest, CreateGroupRequest, CreateTokenRequest,
        DecodeValuesRequest, DeleteRecordsRequest, FinishRestoreRequest, GetGroupStatsRequest,
        GetTopicStatsRequest, ImportAccessRequest, ImportGroupRequest, PreviewTrimRequest,
        ProduceRequest, ProduceStreamRequest, PutKeyRequest, ReceiveRequest, RemoveGrantsRequest,
        ResetOffsetsRequest, RestoreRecordsRequest, SettleRequest, SubscribeRequest,
        TransactRequest, UpdateGroupRequest, UpdateTopicRequest,
    },
};

/// Records and headers, or partitions, that a request may hold. What a topic accepts is decided later, with better words.
const ITEMS_MAX: usize = 1 << 20;
/// Paths of an update mask: many times as many as there are fields.
const PATHS_MAX: usize = 1000;
const MALFORMED: &str = "a field is malformed";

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
        Err(_) => Err(MALFORMED),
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

impl Guard for PutKeyRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_records(encoded, &[4])
    }
}

impl Guard for TransactRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_records(encoded, &[1, 3, 3])?;
        // The broker checks the exact limits.
        let refusal = "too many items and ranges: split the transaction";
        let check = |path| check_items(encoded, path, 2 * GROUP_REQUEST_ITEMS_MAX, refusal);
        [&[1][..], &[2], &[3], &[4, 5]]
            .into_iter()
            .try_for_each(check)
    }
}

impl Guard for crate::v1::AddJobRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_records(encoded, &[4, 3])
    }
}

impl Guard for crate::v1::PutScheduleRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_records(encoded, &[3, 6, 3])?;
        // Groups and certificates of the creator.
        check_access_request(encoded, &[&[7, 2], &[7, 3]])
    }
}

impl Guard for BatchGetKeysRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        let refusal = "too many keys: send at most 1,000 at once";
        check_items(encoded, &[2], BATCH_GET_KEYS_MAX, refusal)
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

impl Guard for CreateGroupRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        check_group_request(encoded, &[&[2, 1], &[10, 1]])
    }
}

impl Guard for UpdateGroupRequest {
    fn guard(encoded: &[u8]) -> Result<(), &'static str> {
        // Topics, and names to undeclare.
        check_group_request(encoded, &[&[2, 1], &[7], &[9, 1]])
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
        // Groups and topics of consumers, declared names and priorities.
        check_group_request(encoded, &[&[1, 16, 2], &[1, 16, 3], &[1, 17], &[1, 22, 1]])?;
        // Topics, prefixes, endings, records and unique jobs of partitions, and redriven ranges.
        check_group_request(
            encoded,
            &[
                &[1, 4, 1],
                &[1, 5],
                &[1, 12, 10],
                &[1, 12, 11],
                &[1, 12, 14],
                &[1, 14],
            ],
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
        )?;
        // Holes and times of stored batches.
        for path in [[5, 1, 4], [5, 1, 5]] {
            if nested_numbers(encoded, &path).map_err(|_| MALFORMED)? > RESTORE_SPARSE_RECORDS_MAX {
                return Err("too many records in sparse batches: send at most 524,288 at once");
            }
        }
        Ok(())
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
mod tests;
