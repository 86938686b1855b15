//! Reads what people type: sizes, durations, times, places in a log, headers, directories and output formats. Also pages of metrics.
//!
//! Every parser takes text and returns a value or a message for the usage error. The kinds of values that a broker has too
//! are read in the server's `types::parse`; `line` applies them to all commands.

pub(crate) mod format;
pub(crate) mod header;
pub(crate) mod line;
pub(crate) mod metrics;
pub(crate) mod path;
pub(crate) mod start;

pub(crate) use kelda_server::types::parse::{duration, size, time};
