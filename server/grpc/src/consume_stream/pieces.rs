//! A message of a stream as several buffers, so that its records reach the socket without a copy.

use bytes::{BufMut as _, Bytes, BytesMut};
use kelda_proto::v1::{ConsumeRecords, ConsumeResponse, StoredBatch, consume_response::Event};
use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint},
};

use crate::{
    encoded::{Encoded, RECORDS_EVENT},
    records::Outgoing,
};

/// A frame of its own costs more than a copy of fewer bytes.
const SHARED_BYTES_MIN: usize = 32 << 10;
/// The field `ConsumeRecords.batches`.
const BATCHES: u32 = 3;
/// The field `StoredBatch.batch`.
const BATCH: u32 = 3;
/// The field `RecordBatch.records`.
const BATCH_RECORDS: u32 = 4;

/// The message of `event` with the records of `outgoing`, and with its gRPC prefix.
pub(super) fn encode(mut event: ConsumeRecords, outgoing: Outgoing) -> Vec<Bytes> {
    let mean_bytes = outgoing.bytes() / outgoing.batches.len().max(1);
    let records = outgoing.records;
    event.batches = outgoing.batches;
    if mean_bytes < SHARED_BYTES_MIN || !outgoing.fills_buffers {
        let event = Some(Event::Records(event));
        let message = ConsumeResponse { event };
        return vec![Encoded { message, records }.framed()];
    }
    let (mut pieces, length) = (Pieces::default(), event.encoded_len() + records.len());
    let framed = kelda_proto::batch::framed_len(length);
    pieces.open.put_u8(0);
    pieces
        .open
        .put_u32(u32::try_from(framed).expect("responses have limits"));
    pieces.begin_field(RECORDS_EVENT, length);
    for stored in std::mem::take(&mut event.batches) {
        pieces.put_batch(stored);
    }
    event.encode_raw(&mut pieces.open);
    pieces.share(records);
    pieces.closed
}

#[derive(Default)]
struct Pieces {
    closed: Vec<Bytes>,
    open: BytesMut,
}

impl Pieces {
    fn begin_field(&mut self, field: u32, length: usize) {
        encode_key(field, WireType::LengthDelimited, &mut self.open);
        encode_varint(length as u64, &mut self.open);
    }

    fn put_batch(&mut self, mut stored: StoredBatch) {
        self.begin_field(BATCHES, stored.encoded_len());
        let batch = stored.batch.take_if(|it| !it.records.is_empty());
        stored.encode_raw(&mut self.open);
        if let Some(mut batch) = batch {
            self.begin_field(BATCH, batch.encoded_len());
            let records = std::mem::take(&mut batch.records);
            batch.encode_raw(&mut self.open);
            self.begin_field(BATCH_RECORDS, records.len());
            self.share(records);
        }
    }

    fn share(&mut self, bytes: Bytes) {
        let pieces = [self.open.split().freeze(), bytes];
        self.closed
            .extend(pieces.into_iter().filter(|it| !it.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::RecordBatch;
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::framing::{PREFIX_BYTES, length};

    fn outgoing(lengths: &[usize], fills_buffers: bool) -> Outgoing {
        let stored = |(length, number): (&usize, u8)| StoredBatch {
            base_offset: number.into(),
            append_time_ms: 77,
            batch: Some(RecordBatch {
                compression: 2,
                record_count: 1,
                crc32c: number.into(),
                records: vec![number; *length].into(),
            }),
            ..StoredBatch::default()
        };
        Outgoing {
            batches: lengths.iter().zip(0..).map(stored).collect(),
            fills_buffers,
            ..Outgoing::default()
        }
    }

    proptest! {
        #[test]
        fn a_client_decodes_the_pieces_as_one_message(
            lengths in vec(prop_oneof![0..2usize, 0..200_000usize], 0..5),
            next_offset in 0..2i64,
        ) {
            let outgoing = outgoing(&lengths, true);
            let event = ConsumeRecords { next_offset, ..ConsumeRecords::default() };
            let expected = ConsumeRecords { batches: outgoing.batches.clone(), ..event.clone() };
            let wire = encode(event, outgoing).concat();
            prop_assert_eq!(length(&wire), Some(wire.len() - PREFIX_BYTES));
            let decoded = ConsumeResponse::decode(&wire[PREFIX_BYTES..]).unwrap();
            prop_assert!(decoded.event == Some(Event::Records(expected)));
        }
    }

    #[test]
    fn large_plain_records_are_shared_and_look_the_same_on_the_wire() {
        let records = Bytes::from(vec![7; SHARED_BYTES_MIN]);
        let [shared, copied] = [true, false].map(|fills_buffers| {
            let mut outgoing = outgoing(&[], fills_buffers);
            outgoing.records = records.clone();
            encode(ConsumeRecords::default(), outgoing)
        });
        assert_eq!(shared[1].as_ptr(), records.as_ptr());
        assert!(shared.concat() == copied.concat());
    }

    #[test]
    fn only_large_batches_that_fill_their_buffers_are_shared() {
        for (bytes, fills_buffers, is_shared) in [
            (1 << 16, true, true),
            (1 << 16, false, false),
            (100, true, false),
        ] {
            let outgoing = outgoing(&[bytes], fills_buffers);
            let records = outgoing.batches[0].batch.clone().unwrap().records;
            let pieces = encode(ConsumeRecords::default(), outgoing);
            assert_eq!(
                pieces.iter().any(|it| it.as_ptr() == records.as_ptr()),
                is_shared
            );
        }
    }
}
