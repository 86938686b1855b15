//! The fixed fields at the start of a batch.

use bytes::{Buf, BufMut};

use super::{Compression, Error};

/// Bytes of a batch without records.
pub const HEADER_BYTES: usize = 61;
/// The timestamp of a record that has none.
pub const NO_TIMESTAMP: i64 = -1;

const MAGIC: u8 = 2;
const LENGTH_AT: usize = 8;
/// The length counts the bytes from here on.
const LENGTH_END: usize = 12;
/// The same in all formats.
const MAGIC_AT: usize = 16;
const CHECKSUM_AT: usize = 17;
/// The checksum covers the bytes from here on.
const CHECKSUM_END: usize = 21;

const COMPRESSION_MASK: u16 = 0b111;
const LOG_APPEND_TIME: u16 = 1 << 3;
const TRANSACTIONAL: u16 = 1 << 4;
const CONTROL: u16 = 1 << 5;

/// The stamp of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
    /// The sequence of the first record.
    pub base_sequence: i32,
}

impl Producer {
    /// The stamp of any other producer.
    pub const NONE: Self = Self {
        id: -1,
        epoch: -1,
        base_sequence: -1,
    };
}

/// The header of a batch. Timestamps are milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    pub base_offset: i64,
    pub partition_leader_epoch: i32,
    pub compression: Compression,
    /// Whether `max_timestamp` replaces the timestamp of every record.
    pub is_log_append_time: bool,
    pub is_transactional: bool,
    /// Whether it holds the marker of a transaction instead of records of users.
    pub is_control: bool,
    /// The last offset that the batch covers, relative to `base_offset`. It may be in a hole.
    pub last_offset_delta: i32,
    pub base_timestamp: i64,
    pub max_timestamp: i64,
    pub producer: Producer,
    pub record_count: usize,
}

/// Splits `input` after its first batch, which has at least a whole header.
pub(super) fn split_batch(input: &[u8]) -> Result<(&[u8], &[u8]), Error> {
    match *input.get(MAGIC_AT).ok_or(Error::Truncated)? {
        MAGIC => {}
        magic @ (0 | 1) => return Err(Error::OldFormat { magic }),
        magic => return Err(Error::UnknownFormat { magic }),
    }
    let length = (&input[LENGTH_AT..]).get_i32();
    if length < (HEADER_BYTES - LENGTH_END) as i32 {
        return Err(Error::Length(length));
    }
    input
        .split_at_checked(LENGTH_END + length as usize)
        .ok_or(Error::Truncated)
}

impl BatchHeader {
    /// The offset at which a reader continues after this batch.
    pub fn next_offset(&self) -> i64 {
        self.base_offset
            .wrapping_add(i64::from(self.last_offset_delta) + 1)
    }

    /// Verifies the checksum of a batch from [`split_batch`], and reads its header.
    pub(super) fn read(batch: &[u8]) -> Result<Self, Error> {
        let mut fields = &batch[CHECKSUM_AT..];
        let (stored, computed) = (fields.get_u32(), checksum(batch));
        if stored != computed {
            return Err(Error::Checksum { stored, computed });
        }
        let attributes = fields.get_u16();
        Ok(Self {
            base_offset: (&batch[..LENGTH_AT]).get_i64(),
            partition_leader_epoch: (&batch[LENGTH_END..]).get_i32(),
            compression: Compression::from_id(attributes & COMPRESSION_MASK)?,
            is_log_append_time: attributes & LOG_APPEND_TIME != 0,
            is_transactional: attributes & TRANSACTIONAL != 0,
            is_control: attributes & CONTROL != 0,
            last_offset_delta: fields.get_i32(),
            base_timestamp: fields.get_i64(),
            max_timestamp: fields.get_i64(),
            producer: Producer {
                id: fields.get_i64(),
                epoch: fields.get_i16(),
                base_sequence: fields.get_i32(),
            },
            record_count: {
                let announced = i64::from(fields.get_i32());
                usize::try_from(announced).map_err(|_| Error::RecordCount { announced })?
            },
        })
    }

    /// Fills the start of `batch`, whose payload is already in place.
    pub(super) fn write(&self, batch: &mut [u8]) {
        let length = batch.len() - LENGTH_END;
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let mut fields = &mut batch[..HEADER_BYTES];
        fields.put_i64(self.base_offset);
        fields.put_i32(length as i32);
        fields.put_i32(self.partition_leader_epoch);
        fields.put_u8(MAGIC);
        fields.put_u32(0);
        fields.put_u16(
            self.compression as u16
                | flag(self.is_log_append_time, LOG_APPEND_TIME)
                | flag(self.is_transactional, TRANSACTIONAL)
                | flag(self.is_control, CONTROL),
        );
        fields.put_i32(self.last_offset_delta);
        fields.put_i64(self.base_timestamp);
        fields.put_i64(self.max_timestamp);
        fields.put_i64(self.producer.id);
        fields.put_i16(self.producer.epoch);
        fields.put_i32(self.producer.base_sequence);
        fields.put_i32(self.record_count as i32);
        put_checksum(batch);
    }
}

fn checksum(batch: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(&batch[CHECKSUM_END..])
}

fn put_checksum(batch: &mut [u8]) {
    let checksum = checksum(batch);
    (&mut batch[CHECKSUM_AT..]).put_u32(checksum);
}

/// Corrects the length and the checksum of an edited batch, so that a test reaches the checks after them.
#[cfg(any(test, feature = "testing"))]
pub fn reseal(batch: &mut [u8]) {
    if batch.len() >= CHECKSUM_END {
        let length = batch.len() - LENGTH_END;
        (&mut batch[LENGTH_AT..]).put_i32(length as i32);
        put_checksum(batch);
    }
}
