//! Messages whose records are encoded already.

use bytes::{BufMut, Bytes};
use kelda_proto::v1::{
    ConsumeResponse, FetchResponse, GetRecordResponse, SubscribeResponse, consume_response::Event,
    subscribe_response,
};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint},
};

use super::{framing::PREFIX_BYTES, untyped::Outgoing};

/// Field of [`FetchResponse`] that has the records, and of [`GetRecordResponse`] that has the one.
pub(super) const FETCHED_RECORDS: u32 = 1;
/// Field of `ConsumeRecords` and of `GroupRecords` that has the records.
pub(super) const CONSUMED_RECORDS: u32 = 2;
/// Field of [`ConsumeResponse`] and of [`SubscribeResponse`] that has those.
pub(super) const RECORDS_EVENT: u32 = 2;

/// Bytes in front of an event.
const FRAME_BYTES_MAX: usize = 11;

/// A message without its records, and these.
#[derive(Debug)]
pub(super) struct Encoded<M> {
    pub(super) message: M,
    /// One after the other, each with the key of its field.
    pub(super) records: Bytes,
}

impl<M: WithRecords> Encoded<M> {
    /// The message with its gRPC prefix, in a buffer of its own.
    pub(super) fn framed(self) -> Bytes {
        let mut buffer = Vec::with_capacity(PREFIX_BYTES + self.bytes_max());
        buffer.put_bytes(0, PREFIX_BYTES);
        self.message.encode_with(self.records, &mut buffer);
        let length = u32::try_from(buffer.len() - PREFIX_BYTES).expect("answers have limits");
        buffer[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        buffer.into()
    }

    /// The message as the response of a unary call.
    pub(super) fn outgoing(self) -> Outgoing {
        Outgoing(Box::new(|buffer| {
            buffer.reserve(self.bytes_max());
            self.message.encode_with(self.records, buffer);
        }))
    }

    fn bytes_max(&self) -> usize {
        self.message.encoded_len() + self.records.len() + FRAME_BYTES_MAX
    }
}

impl<M> From<M> for Encoded<M> {
    fn from(message: M) -> Self {
        Self {
            message,
            records: Bytes::new(),
        }
    }
}

/// A message that may have such records. The order of fields means nothing on the wire.
pub(super) trait WithRecords: Message + 'static {
    fn encode_with(&self, records: Bytes, buffer: &mut impl BufMut);
}

impl WithRecords for FetchResponse {
    fn encode_with(&self, records: Bytes, buffer: &mut impl BufMut) {
        self.encode_raw(buffer);
        buffer.put(records);
    }
}

impl WithRecords for GetRecordResponse {
    fn encode_with(&self, records: Bytes, buffer: &mut impl BufMut) {
        self.encode_raw(buffer);
        buffer.put(records);
    }
}

impl WithRecords for ConsumeResponse {
    fn encode_with(&self, records: Bytes, buffer: &mut impl BufMut) {
        match &self.event {
            Some(Event::Records(event)) => encode_records_event(event, records, buffer),
            _ => self.encode_raw(buffer),
        }
    }
}

impl WithRecords for SubscribeResponse {
    fn encode_with(&self, records: Bytes, buffer: &mut impl BufMut) {
        match &self.event {
            Some(subscribe_response::Event::Records(event)) => {
                encode_records_event(event, records, buffer);
            }
            _ => self.encode_raw(buffer),
        }
    }
}

fn encode_records_event(event: &impl Message, records: Bytes, buffer: &mut impl BufMut) {
    encode_key(RECORDS_EVENT, WireType::LengthDelimited, buffer);
    encode_varint((event.encoded_len() + records.len()) as u64, buffer);
    event.encode_raw(buffer);
    buffer.put(records);
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kelda_proto::v1::{ConsumeRecords, ConsumedRecord};

    use super::*;

    /// What a client of the generated kind reads.
    fn read<M: WithRecords + Default>(message: &M, field: u32, record: &ConsumedRecord) -> M {
        let mut records = Vec::new();
        prost::encoding::message::encode(field, record, &mut records);
        let mut plain = BytesMut::new();
        message.encode_with(records.into(), &mut plain);
        M::decode(plain.freeze()).unwrap()
    }

    #[test]
    fn clients_find_the_records_where_the_contract_has_them() {
        let record = ConsumedRecord {
            offset: 7,
            ..ConsumedRecord::default()
        };
        let fetched = FetchResponse {
            next_offset: 8,
            ..FetchResponse::default()
        };
        let read_fetched = read(&fetched, FETCHED_RECORDS, &record);
        assert_eq!(
            (read_fetched.next_offset, &read_fetched.records[..]),
            (8, &[record.clone()][..])
        );
        let event = ConsumeRecords {
            next_offset: 8,
            ..ConsumeRecords::default()
        };
        let message = ConsumeResponse {
            event: Some(Event::Records(event)),
        };
        let Some(Event::Records(event)) = read(&message, CONSUMED_RECORDS, &record).event else {
            panic!("it is the event that was sent");
        };
        assert_eq!((event.next_offset, &event.records[..]), (8, &[record][..]));
    }
}
