//! Positions and times, with this machine's clock.

use kelda_proto::v1::StartPosition;
pub(crate) use kelda_server::types::parse::start::{
    due_time, moment, note_on_moment, note_on_start, start,
};
use kelda_server::{telemetry::clock::now_ms, types::parse};

/// Reads the position before which a command drops records.
pub(crate) fn cut(typed: &str) -> Result<StartPosition, String> {
    parse::start::cut(typed, now_ms())
}
