//! Options that several commands have.

use clap::{ValueEnum, builder::RangedI64ValueParser};
use kelda_proto::v1::Compression as WireCompression;

use crate::parse::duration::duration;

/// How batches are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Compression {
    None,
    Lz4,
    Zstd,
    Gzip,
}

impl From<Compression> for WireCompression {
    fn from(compression: Compression) -> Self {
        match compression {
            Compression::None => Self::Unspecified,
            Compression::Lz4 => Self::Lz4,
            Compression::Zstd => Self::Zstd,
            Compression::Gzip => Self::Gzip,
        }
    }
}

/// Reads a duration for a field of milliseconds.
pub(crate) fn milliseconds<T: TryFrom<u128>>(text: &str) -> Result<T, String> {
    T::try_from(duration(text)?.as_millis()).map_err(|_| "the duration is too long".to_owned())
}

/// Reads a number of seconds, or a duration with its unit.
pub(crate) fn seconds(text: &str) -> Result<f64, String> {
    text.parse().or_else(|_| {
        let has_unit = text.ends_with(char::is_alphabetic);
        let text = format!("{text}{}", if has_unit { "" } else { "s" });
        duration(&text).map(|duration| duration.as_secs_f64())
    })
}

/// Reads a filter. A blank one, as from an unset variable, would let every record through.
pub(crate) fn filter(text: &str) -> Result<String, String> {
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err("the filter is blank".to_owned()),
        text => Ok(text.to_owned()),
    }
}

/// A parser of partition numbers.
pub(crate) fn partition() -> RangedI64ValueParser<i32> {
    clap::value_parser!(i32).range(0..)
}
