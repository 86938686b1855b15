//! Positions and times, with this machine's clock.

use kelda_proto::v1::StartPosition;
pub(crate) use kelda_server::types::parse::start::{
    due_time, moment, note_on_moment, note_on_start,
};
use kelda_server::{telemetry::clock::now_ms, types::parse};

/// Reads the value of `--from`.
pub(crate) fn start(typed: &str) -> Result<StartPosition, String> {
    parse::start::start_or_age(typed, now_ms()).map_err(|cause| match parse::number::whole(typed) {
        Ok(number @ ..0) => format!("for the last records, use --last {}", number.unsigned_abs()),
        _ => cause,
    })
}

/// Reads the position before which a command drops records.
pub(crate) fn cut(typed: &str) -> Result<StartPosition, String> {
    parse::start::cut(typed, now_ms())
}
