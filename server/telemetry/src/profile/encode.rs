//! The format of `go tool pprof`: the fields that we need of `proto/profile.proto` in google/pprof, in gzip.

use std::{collections::HashMap, io::Write as _};

use flate2::{Compression, write::GzEncoder};
use prost::Message;

use super::{PERIOD_NANOS, Samples};
use crate::{Heap, clock};

/// All functions are in one binary.
const MAPPING_ID: u64 = 1;

/// Every text in these messages is an index into `string_table`.
#[derive(Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    sample: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    mapping: Vec<Mapping>,
    #[prost(message, repeated, tag = "4")]
    location: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    function: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    string_table: Vec<String>,
    #[prost(int64, tag = "9")]
    time_nanos: i64,
    #[prost(int64, tag = "10")]
    duration_nanos: i64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    period: i64,
    #[prost(int64, repeated, tag = "13")]
    comment: Vec<i64>,
}

#[derive(Clone, Copy, Message)]
struct ValueType {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(int64, tag = "2")]
    unit: i64,
}

#[derive(Message)]
struct Sample {
    /// The innermost first.
    #[prost(uint64, repeated, tag = "1")]
    location_id: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    value: Vec<i64>,
}

#[derive(Message)]
struct Mapping {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "5")]
    filename: i64,
    /// Keeps the reader from looking for the binary.
    #[prost(bool, tag = "7")]
    has_functions: bool,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    mapping_id: u64,
    #[prost(message, repeated, tag = "4")]
    line: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function_id: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "2")]
    name: i64,
}

/// A CPU profile with the sample types that Go's have.
pub(super) fn cpu(samples: &Samples) -> Vec<u8> {
    let mut profile = Profile::new(samples.start_ms);
    profile.add_type("samples", "count");
    profile.period_type = Some(profile.add_type("cpu", "nanoseconds"));
    profile.period = PERIOD_NANOS;
    profile.duration_nanos = i64::try_from(samples.duration.as_nanos()).unwrap_or(i64::MAX);
    let mut ids = HashMap::new();
    for stack in &samples.stacks {
        let names = stack.names.iter().rev();
        let location_id = names
            .map(|name| {
                *ids.entry(name)
                    .or_insert_with(|| profile.add_function(name))
            })
            .collect();
        let value = vec![stack.count, stack.count * PERIOD_NANOS];
        profile.sample.push(Sample { location_id, value });
    }
    profile.pack()
}

/// The statistics of the heap as a profile with one sample: the allocator records no call stacks.
pub fn heap(heap: Heap) -> Vec<u8> {
    let mut profile = Profile::new(clock::now_ms());
    let mut value = Vec::new();
    for (kind, bytes) in heap.read() {
        // Readers need a period type to compare two profiles.
        profile.period_type = Some(profile.add_type(kind, "bytes"));
        value.push(bytes.cast_signed());
        // They show one type at a time, but all comments.
        let comment = profile.add_text(&format!("{kind}: {bytes} bytes"));
        profile.comment.push(comment);
    }
    let location_id = vec![profile.add_function("[heap]")];
    profile.sample.push(Sample { location_id, value });
    profile.pack()
}

impl Profile {
    fn new(time_ms: i64) -> Self {
        let mut profile = Self {
            string_table: vec![String::new()],
            time_nanos: time_ms.saturating_mul(1_000_000),
            ..Self::default()
        };
        profile.mapping = vec![Mapping {
            id: MAPPING_ID,
            filename: profile.add_text("kelda"),
            has_functions: true,
        }];
        profile
    }

    fn add_text(&mut self, text: &str) -> i64 {
        self.string_table.push(text.to_owned());
        self.string_table.len() as i64 - 1
    }

    fn add_type(&mut self, kind: &str, unit: &str) -> ValueType {
        let added = ValueType {
            kind: self.add_text(kind),
            unit: self.add_text(unit),
        };
        self.sample_type.push(added);
        added
    }

    /// Returns the id of the function, which is that of its one location too.
    fn add_function(&mut self, name: &str) -> u64 {
        let id = self.function.len() as u64 + 1;
        let name = self.add_text(name);
        self.function.push(Function { id, name });
        self.location.push(Location {
            id,
            mapping_id: MAPPING_ID,
            line: vec![Line { function_id: id }],
        });
        id
    }

    fn pack(&self) -> Vec<u8> {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        let written = gzip.write_all(&self.encode_to_vec());
        let packed = written.and_then(|()| gzip.finish());
        packed.expect("a vector takes all bytes")
    }
}
