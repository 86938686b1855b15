//! The contract's messages as the broker's calls, and its answers as messages.

use std::time::Duration;

use kelda_broker::{Error, Fetch, Start, Violation};
use kelda_proto::{
    limits::{PARTITIONS_MAX, REQUEST_BYTES_MAX},
    v1::{self, start_position::Position},
};
use kelda_types::{Offset, PartitionNumber, TopicId};

/// Bytes that a read returns if the client does not say.
pub(super) const READ_BYTES_DEFAULT: usize = 1 << 20;
/// Longest wait of a fetch.
pub(super) const FETCH_WAIT_MAX_MS: i32 = 60_000;

/// Mistakes of a request that are noted. A request has room for millions, each of which would take far more memory
/// here than there.
const VIOLATIONS_MAX: usize = 100;

/// Collects what is wrong with a request, so that the client hears of it at once.
#[derive(Default)]
pub(super) struct Checks(Vec<Violation>);

impl Checks {
    /// Notes a violation, unless there are plenty.
    pub(super) fn fail(&mut self, field: impl Into<String>, message: impl Into<String>) {
        if self.0.len() < VIOLATIONS_MAX {
            self.0.push(Violation::new(field, message));
        }
    }

    /// Refuses a list of partitions that no topic has room for: to look at millions takes long.
    pub(super) fn few(&self, field: &str, partitions: usize) -> Result<(), Error> {
        if partitions <= PARTITIONS_MAX {
            return Ok(());
        }
        let rule = format!("must be at most {PARTITIONS_MAX}, as many as a topic can have");
        Err(Error::invalid(field, rule))
    }

    /// A number that must be in `[min, max]`, where 0 may stand for a default.
    pub(super) fn number(&mut self, field: &str, value: i32, default: i32, max: i32) -> i32 {
        match value {
            0 => default,
            1.. if value <= max => value,
            _ => {
                self.fail(field, format!("must be 0 to {max}"));
                default
            }
        }
    }

    /// Takes a value, or notes why there is none.
    pub(super) fn take<T: Default>(&mut self, value: Result<T, Violation>) -> T {
        value.unwrap_or_else(|violation| {
            self.0.push(violation);
            T::default()
        })
    }

    /// As [`Checks::done`], with `others` if there is something to tell.
    pub(super) fn done_with(
        mut self,
        others: impl FnOnce() -> Vec<Violation>,
    ) -> Result<(), Error> {
        if !self.0.is_empty() {
            self.0.extend(others());
        }
        self.done()
    }

    /// Fails if anything was noted.
    pub(super) fn done(self) -> Result<(), Error> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(Error::InvalidFields(self.0))
        }
    }
}

pub(super) fn start(position: Option<v1::StartPosition>) -> Result<Start, Violation> {
    let Some(position) = position.and_then(|start| start.position) else {
        return Ok(Start::Earliest);
    };
    match position {
        Position::Offset(offset) => Ok(Start::Offset(offset)),
        Position::TimestampMs(timestamp_ms) => Ok(Start::Timestamp(timestamp_ms)),
        Position::Boundary(boundary) => match v1::Boundary::try_from(boundary) {
            Ok(v1::Boundary::Unspecified | v1::Boundary::Earliest) => Ok(Start::Earliest),
            Ok(v1::Boundary::Latest) => Ok(Start::Latest),
            Err(_) => {
                let rule = "must be BOUNDARY_EARLIEST or BOUNDARY_LATEST";
                Err(Violation::new("position.boundary", rule))
            }
        },
    }
}

/// In which form a client wants its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Format {
    #[default]
    Records,
    /// The records between holes are packed anew.
    Batches,
    /// As they are stored, also with holes.
    SparseBatches,
    /// As `Records`, but no message ends within a batch. Only the legacy port has it.
    RecordsOfWholeBatches,
}

impl Format {
    /// The format for a request with this `sparse_batches`.
    pub(super) fn sparse_if(self, sparse_batches: bool) -> Self {
        match self {
            Self::Batches if sparse_batches => Self::SparseBatches,
            other => other,
        }
    }
}

/// A tombstone horizon that a client has saved. It means something only with an offset.
pub(super) fn horizon(saved: Option<i64>, start: Start) -> Result<Option<Offset>, Violation> {
    let saved = saved.map(u64::try_from).transpose();
    let saved = saved.map_err(|_| Violation::new("tombstone_horizon", "must be 0 or more"))?;
    Ok(saved
        .map(Offset)
        .filter(|_| matches!(start, Start::Offset(_))))
}

pub(super) fn format(value: i32) -> Result<Format, Violation> {
    match v1::RecordFormat::try_from(value) {
        Ok(v1::RecordFormat::Unspecified | v1::RecordFormat::Records) => Ok(Format::Records),
        Ok(v1::RecordFormat::Batches) => Ok(Format::Batches),
        Err(_) => {
            let rule = "must be RECORD_FORMAT_RECORDS or RECORD_FORMAT_BATCHES";
            Err(Violation::new("format", rule))
        }
    }
}

pub(super) fn fetch(request: v1::FetchRequest) -> Result<(Fetch, Format), Error> {
    let mut checks = Checks::default();
    let bytes_most = most(REQUEST_BYTES_MAX);
    let start = checks.take(start(request.start));
    let wait_ms_max = checks.number("wait_ms_max", request.wait_ms_max, 0, FETCH_WAIT_MAX_MS);
    let bytes_min = checks.number("bytes_min", request.bytes_min, 1, bytes_most);
    let default = most(READ_BYTES_DEFAULT);
    let bytes_max = checks.number("bytes_max", request.bytes_max, default, bytes_most);
    let format = checks
        .take(format(request.format))
        .sparse_if(request.sparse_batches);
    let tombstone_horizon = checks.take(horizon(request.tombstone_horizon, start));
    checks.done()?;
    let fetch = Fetch {
        topic: request.topic,
        partition: PartitionNumber(request.partition),
        start,
        wait_max: Duration::from_millis(u64::from(wait_ms_max.unsigned_abs())),
        bytes_min: size(bytes_min),
        bytes_max: size(bytes_max),
        room_min: 0,
        skip_damaged: request.skip_damaged,
        tombstone_horizon,
        topic_id: request.topic_id.map(TopicId),
    };
    Ok((fetch, format))
}

/// An offset as the contract has it; none comes near the bound.
pub(super) fn offset(offset: Offset) -> i64 {
    i64::try_from(offset.0).unwrap_or(i64::MAX)
}

/// A duration as the contract has it.
pub(super) fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// A number of partitions or records as the contract has it; none comes near the bound.
pub(super) fn number(number: u32) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// A size that was checked not to be negative.
pub(super) fn size(size: i32) -> usize {
    usize::try_from(size).unwrap_or_default()
}

/// A limit as the contract has it; none comes near the bound.
pub(super) fn most(limit: usize) -> i32 {
    i32::try_from(limit).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_limits_of_a_fetch_that_are_out_of_bounds_are_named() {
        let request = v1::FetchRequest {
            wait_ms_max: 60_001,
            bytes_min: -1,
            bytes_max: i32::MIN,
            format: 9,
            ..v1::FetchRequest::default()
        };
        let Err(Error::InvalidFields(violations)) = fetch(request) else {
            panic!("it must be refused");
        };
        let fields: Vec<_> = violations.iter().map(|v| &*v.field).collect();
        assert_eq!(fields, ["wait_ms_max", "bytes_min", "bytes_max", "format"]);
    }

    #[test]
    fn a_request_full_of_mistakes_takes_little_memory() {
        let mut checks = Checks::default();
        for index in 0..100_000 {
            checks.fail(format!("partitions[{index}]"), "must be named only once");
        }
        let Err(Error::InvalidFields(violations)) = checks.done() else {
            panic!("it must be refused");
        };
        assert_eq!(violations.len(), VIOLATIONS_MAX);
    }
}
