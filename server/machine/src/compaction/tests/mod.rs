//! What the examples and the model share.

mod due;
mod examples;
mod model;
mod replica;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use kelda_proto::{
    batch,
    internal::v1::{
        BatchHeader, CompactionState, PartitionCommand,
        partition_command::{Append, Command, StartPass, Trim},
    },
    v1::{Compression, LogRecord},
};
use kelda_types::Offset;
use prost::Message as _;

use self::replica::{Entry, Replica};
use super::*;

type Hasher = fn(&[u8]) -> u128;

pub(super) fn hash(key: &[u8]) -> u128 {
    let half = |salt: u8| BuildHasherDefault::<DefaultHasher>::new().hash_one((salt, key));
    u128::from(half(0)) << 64 | u128::from(half(1))
}

/// The keys are runs of so many bytes, so 0 is the empty key.
fn record(key: Option<u8>, value: Option<u64>) -> LogRecord {
    LogRecord {
        key: key.map(|length| vec![b'k'; length.into()].into()),
        value: value.map(|it| it.to_string().into()),
        ..LogRecord::default()
    }
}

fn append(append_time_ms: i64, records: &[LogRecord]) -> Entry {
    let header = BatchHeader {
        record_count: records.len() as u32,
        ..BatchHeader::default()
    };
    let append = Append {
        append_time_ms,
        batches: vec![header],
        ..Append::default()
    };
    (
        Command::Append(append),
        Some(batch::encode_records(records)),
    )
}

fn trim(offset: u64) -> Entry {
    let log_start_offset = offset.cast_signed();
    (Command::Trim(Trim { log_start_offset }), None)
}

fn start_pass(leader: &Replica, end: u64, expired_ms: i64) -> Entry {
    let state = leader.compaction();
    let start = StartPass {
        number: state.pass_count + 1,
        end_offset: end.cast_signed(),
        tombstones_before: expired_tombstones_before(&state, expired_ms),
        ..Default::default()
    };
    (Command::StartPass(start), None)
}

/// Three keys take a round, and about two records a carry.
fn resume(leader: &Replica) -> Option<Pass<Hasher>> {
    let limits = Limits {
        key_bytes: 0,
        carry_bytes: 16,
    };
    Pass::resume(&leader.compaction(), limits, hash)
}
