//! Plain records for `--legacy-port`. Release 0.1 never ended a message within a batch, so a program got the records of one
//! produce together.

use kelda_broker::{MESSAGE_OVERHEAD_MAX, ReadBatch};
use kelda_proto::{
    batch::framed_len,
    limits::{RECORD_BYTES_MAX, REQUEST_BYTES_MAX},
};

use super::{
    consumed,
    convert::Format,
    records::{Outgoing, Wanted},
};

impl Format {
    /// The format that a request for this one gets on its port.
    pub(super) fn on_port(self, is_legacy: bool) -> Self {
        match self {
            Self::Records if is_legacy => Self::RecordsOfWholeBatches,
            other => other,
        }
    }

    /// The room to reserve for a second read, if a message of `bytes` is too large for the `reserved` room. A small batch can
    /// decompress to 16 MiB. An excess of one record is tolerated, as on the ordinary port.
    pub(super) fn larger_room(self, bytes: usize, reserved: usize) -> Option<usize> {
        // No client may reserve more than that.
        let needed = bytes.min(REQUEST_BYTES_MAX);
        let is_short = needed > reserved + RECORD_BYTES_MAX;
        (self == Self::RecordsOfWholeBatches && is_short).then_some(needed)
    }
}

/// One message with the first batch, and with the later ones that fit whole. `None` if a batch cannot be decoded.
pub(super) fn unpacked(batches: &[ReadBatch], wanted: Wanted, capacity: usize) -> Option<Outgoing> {
    let mut records = Vec::with_capacity(capacity);
    let mut message = Outgoing {
        next_offset: wanted.from,
        ..Outgoing::default()
    };
    'batches: for batch in batches {
        let (whole_bytes, mut amount) = (records.len(), message.amount);
        let mut stored = batch.records_from(wanted.from.into())?;
        while let Some(record) = stored.next_record().ok()? {
            let bytes = records.len() + consumed::len(record) + MESSAGE_OVERHEAD_MAX;
            let is_full = bytes > wanted.bytes_max || amount.records >= wanted.records_max;
            if is_full && whole_bytes > 0 {
                records.truncate(whole_bytes);
                break 'batches;
            }
            consumed::append(record, wanted.field, &mut records);
            amount.records += 1;
            amount.bytes += framed_len(record.encoded.len()) as u64;
        }
        (message.amount, message.next_offset) = (amount, batch.end_offset());
    }
    // Spare capacity would not count towards the room.
    message.records = records.into_boxed_slice().into();
    Some(message)
}
