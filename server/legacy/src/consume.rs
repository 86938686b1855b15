//! `ConsumeService`.

use std::collections::HashMap;

use bytes::Bytes;
use kelda_proto::{
    limits::PARTITIONS_MAX,
    v1::{self as new, ErrorReason, consume_response::Event},
};
use prost::{Message as _, encoding};

use crate::{
    call::{Call, Translation},
    errors, old,
    wire::{Malformed, Value, decode, fields},
};

pub(crate) fn fetch_request(_: &mut Call, message: &Bytes) -> Translation {
    let request: old::FetchRequest = decode(message)?;
    let request = new::FetchRequest {
        topic: request.topic,
        partition: request.partition,
        // Also 0: without a start, today's broker would skip what is trimmed.
        start: Some(new::StartPosition::at(request.offset)),
        wait_ms_max: request.max_wait_ms,
        bytes_min: request.min_bytes,
        bytes_max: request.max_bytes,
        format: request.format,
        ..Default::default()
    };
    Ok(Some(request.encode_to_vec()))
}

pub(crate) fn fetch_response(_: &mut Call, message: &Bytes) -> Translation {
    const LAST_OLD_FIELD: u32 = 5;
    /// `batches`, `batch`, `compression`.
    const COMPRESSION: [u32; 3] = [2, 3, 1];

    let mut translated = Vec::with_capacity(message.len());
    for field in fields(message) {
        let field = field?;
        if field.tag <= LAST_OLD_FIELD {
            put_renumbered(field.encoded, &COMPRESSION, &mut translated)?;
        }
    }
    Ok(Some(translated))
}

/// A stream that follows reads only the partitions that the topic has at its start, so they are named.
pub(crate) fn request(call: &mut Call, message: &Bytes) -> Translation {
    const TOPIC: u32 = 1;
    const PARTITIONS: u32 = 2;
    const FOLLOW: u32 = 4;

    let (mut topic, mut named, mut follows) = (None, Vec::new(), false);
    for field in fields(message) {
        let field = field?;
        match (field.tag, field.value) {
            (TOPIC, Value::Bytes(name)) => topic = str::from_utf8(name).ok(),
            // The broker refuses a longer list.
            (PARTITIONS, Value::Bytes(start)) if named.len() < PARTITIONS_MAX => {
                named.push(decode::<old::PartitionStart>(&message.slice_ref(start))?.partition);
            }
            (FOLLOW, Value::Number(follow)) => follows = follow != 0,
            _ => {}
        }
    }
    if !named.is_sorted() {
        let indexes = || named.iter().copied().zip(0..).collect();
        call.asked.indexes.get_or_init(indexes);
    }
    let mut translated = message.to_vec();
    let topic = topic.filter(|_| follows && named.is_empty());
    let topic = topic.and_then(|name| call.cluster.topic(name));
    for partition in 0..topic.map_or(0, |topic| topic.partition_count) {
        let named = new::PartitionStart {
            partition,
            ..Default::default()
        };
        encoding::message::encode(PARTITIONS, &named, &mut translated);
    }
    Ok(Some(translated))
}

/// Each message keeps its length, and with it the fields that old clients skip as unknown. The server has reserved room for
/// it, and gets back only as much as is sent.
pub(crate) fn response(call: &mut Call, message: &Bytes) -> Translation {
    const RECORDS: u32 = 2;
    const PARTITIONS_ADDED: u32 = 6;
    /// `records`, `batches`, `batch`, `compression`.
    const COMPRESSION: [u32; 4] = [RECORDS, 3, 3, 1];

    let is_event = |tag| fields(message).flatten().any(|field| field.tag == tag);
    // Only if the topic was created between the translation of the request and the start of the stream.
    if is_event(PARTITIONS_ADDED) {
        let message = "partitions were added to the topic: resume at the last next_offset";
        return Err(errors::refusal(ErrorReason::NotReady, message));
    }
    if let Some(indexes) = call.asked.indexes.get().filter(|_| !is_event(RECORDS)) {
        return in_order_of_request(message, indexes);
    }
    let mut translated = Vec::with_capacity(message.len());
    put_renumbered(message, &COMPRESSION, &mut translated)?;
    Ok(Some(translated))
}

/// Today's broker lists positions in ascending order of partition.
fn in_order_of_request(message: &Bytes, indexes: &HashMap<i32, usize>) -> Translation {
    let mut response: new::ConsumeResponse = decode(message)?;
    let positions = match &mut response.event {
        Some(Event::Started(started)) => &mut started.positions[..],
        Some(Event::Heartbeat(heartbeat)) => &mut heartbeat.positions,
        Some(Event::End(end)) => &mut end.positions,
        _ => &mut [],
    };
    positions.sort_by_cached_key(|it| indexes.get(&it.partition));
    Ok(Some(response.encode_to_vec()))
}

/// Appends the fields of a message, with old numbers for the compressions at the end of a path of field numbers.
fn put_renumbered(message: &[u8], path: &[u32], translated: &mut Vec<u8>) -> Result<(), Malformed> {
    for field in fields(message) {
        let field = field?;
        // The bytes of a field before a value of this length.
        let head = |length: usize| &field.encoded[..field.encoded.len() - length];
        match (path, field.value) {
            ([tag], Value::Number(number @ ..0x80)) if *tag == field.tag => {
                translated.extend_from_slice(head(1));
                translated.push(old_compression(number as u8));
            }
            ([tag, path @ ..], Value::Bytes(inner)) if *tag == field.tag => {
                translated.extend_from_slice(head(inner.len()));
                put_renumbered(inner, path, translated)?;
            }
            _ => translated.extend_from_slice(field.encoded),
        }
    }
    Ok(())
}

fn old_compression(number: u8) -> u8 {
    match new::Compression::try_from(i32::from(number)) {
        Ok(new::Compression::None) => old::Compression::Unspecified as u8,
        Ok(new::Compression::Lz4) => old::Compression::Lz4 as u8,
        Ok(new::Compression::Zstd) => old::Compression::Zstd as u8,
        Ok(new::Compression::Gzip) => old::Compression::Gzip as u8,
        _ => number,
    }
}
