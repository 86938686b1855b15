//! The messages of `kelda.v1.ProduceService` as the broker's calls, and its answers as messages.

use http::HeaderMap;
use kelda_broker::{
    Acks, Content, Error, OpenStream, PartitionProduced, Produce, Produced, Session, Violation,
};
use kelda_legacy::old_form;
use kelda_proto::v1::{self, ProduceAppend, ProduceHello, produce_request::Payload};
use kelda_types::{PartitionNumber, TopicId};

use super::convert::{Checks, number, offset};

fn acks(value: i32) -> Result<Acks, Violation> {
    match v1::Acks::try_from(value) {
        Ok(v1::Acks::Unspecified | v1::Acks::Quorum) => Ok(Acks::Quorum),
        Ok(v1::Acks::None) => Ok(Acks::None),
        Err(_) => {
            let rule = "must be ACKS_QUORUM or ACKS_NONE";
            Err(Violation::new("acks", rule))
        }
    }
}

fn content(payload: Option<Payload>) -> Result<Content, Violation> {
    match payload {
        Some(Payload::Batch(batch)) => Ok(Content::Batch(batch)),
        Some(Payload::RecordSet(set)) if !set.records.is_empty() => {
            Ok(Content::Records(set.records))
        }
        // In the first release, these bytes were one record without any field.
        Some(Payload::RecordSet(_)) => Err(Violation::new(
            "record_set.records",
            format!("must have at least one record; {}", old_form::ADVICE),
        )),
        None => Err(Violation::new("record_set", "or batch must be given")),
    }
}

pub(super) fn request(request: v1::ProduceRequest) -> Result<Produce, Error> {
    let mut checks = Checks::default();
    let call = Produce {
        topic: request.topic,
        partition: request.partition.map(PartitionNumber),
        content: checks.take(content(request.payload)),
        json_values: request.json_values,
        acks: checks.take(acks(request.acks)),
        session: request.session.map(|session| Session {
            id: session.id,
            epoch: session.epoch,
            sequence: session.sequence,
        }),
        expected_offset: request.expected_offset,
        topic_id: request.topic_id.map(TopicId),
    };
    checks.done_with(|| call.violations())?;
    Ok(call)
}

/// The key in the field or in the HTTP header, which must agree. An empty header is a key, and is refused later: its sender expects
/// that repeats are harmless.
pub(super) fn idempotency_key(
    field: &str,
    http: Option<&HeaderMap>,
) -> Result<Option<Vec<u8>>, Error> {
    let field = Some(field.as_bytes()).filter(|it| !it.is_empty());
    // Programs may send such metadata for purposes of their own, since the first releases ignored it.
    let Some(headers) = http else {
        return Ok(field.map(<[u8]>::to_vec));
    };
    let headers = headers.get_all("idempotency-key");
    let headers = headers.iter().map(|value| match value.as_bytes() {
        // The IETF's draft puts the key in quotes, and most senders do not.
        [b'"', key @ .., b'"'] | key => key,
    });
    let mut keys = field.into_iter().chain(headers);
    let first = keys.next();
    if keys.any(|key| Some(key) != first) {
        let rule = "differs between the field and the headers idempotency-key: give it once";
        return Err(Error::invalid("idempotency_key", rule));
    }
    Ok(first.map(<[u8]>::to_vec))
}

pub(super) fn open_stream(hello: ProduceHello, is_legacy: bool) -> Result<OpenStream, Error> {
    let mut checks = Checks::default();
    let call = OpenStream {
        topic: hello.topic,
        topic_id: hello.topic_id.map(TopicId),
        acks: checks.take(acks(hello.acks)),
        session_id: hello.session_id,
        session_epoch: hello.session_epoch,
        with_sequences: !hello.without_sequences,
        wide_window: hello.wide_window,
        defers_refusals: is_legacy,
    };
    checks.done_with(|| call.violations())?;
    Ok(call)
}

/// An append of a stream, as the produce that it is.
pub(super) fn append(stream: &OpenStream, append: ProduceAppend) -> Result<Produce, Error> {
    let mut checks = Checks::default();
    let session = (!stream.session_id.is_empty()).then(|| Session {
        id: stream.session_id.clone(),
        epoch: stream.session_epoch,
        sequence: append.sequence,
    });
    if session.is_none() && append.sequence != 0 {
        // Whoever counts expects that repeats are recognised.
        checks.fail("session.sequence", "is only for a stream with a session");
    }
    let call = Produce {
        topic: stream.topic.clone(),
        partition: append.partition.map(PartitionNumber),
        content: checks.take(content(append.payload.map(Payload::from))),
        json_values: false,
        acks: stream.acks,
        session,
        expected_offset: append.expected_offset,
        topic_id: stream.topic_id,
    };
    checks.done_with(|| call.violations())?;
    Ok(call)
}

pub(super) fn produced(produced: Produced) -> v1::ProduceResponse {
    let acks = match produced.acks {
        Acks::Quorum => v1::Acks::Quorum,
        Acks::None => v1::Acks::None,
    };
    v1::ProduceResponse {
        partitions: produced.partitions.into_iter().map(partition_ack).collect(),
        acks: acks.into(),
        topic_id: produced.topic_id.0,
    }
}

fn partition_ack(share: PartitionProduced) -> v1::PartitionAck {
    v1::PartitionAck {
        partition: share.partition.0,
        base_offset: share.base_offset.map(offset),
        record_count: number(share.record_count),
        duplicate: share.duplicate,
        append_time_ms: share.append_time_ms,
        record_indexes: share.record_indexes.into_iter().map(number).collect(),
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::payload;

    use super::*;

    #[test]
    fn a_produce_has_records() {
        assert!(content(None).is_err());
        assert!(content(payload::records(vec![])).is_err());
        let records = content(payload::records(vec![v1::LogRecord::default()]));
        assert!(matches!(records, Ok(Content::Records(_))));
        let batch = content(payload::batch(v1::RecordBatch::default()));
        assert!(matches!(batch, Ok(Content::Batch(_))));
        assert!(acks(3).is_err());
    }
}
