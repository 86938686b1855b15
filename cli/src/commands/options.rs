//! Options that several commands have.

use clap::{
    ArgAction, Args, ValueEnum,
    builder::{BoolishValueParser, RangedI64ValueParser},
};
use kelda_outbound::Proxies;
use kelda_proto::v1::Compression as WireCompression;

use crate::{failure::Failure, parse::duration::duration};

/// The node's `--use-env-proxy`, for a command that sends HTTP requests to another service.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ProxyOption {
    /// Send HTTP requests through the proxy in HTTPS_PROXY or HTTP_PROXY, except to the hosts in NO_PROXY
    ///
    /// Calls to a broker never take a proxy.
    // It takes a value, since a plain switch would be on with any value of its variable.
    #[arg(
        long,
        env = "KELDA_USE_ENV_PROXY",
        action = ArgAction::Set,
        value_name = "true|false",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        default_value = "false",
        hide_default_value = true,
        hide_possible_values = true
    )]
    use_env_proxy: bool,
}

impl ProxyOption {
    pub(crate) fn proxies(self) -> Result<Proxies, Failure> {
        Proxies::from_env(self.use_env_proxy).map_err(|error| Failure::usage(error.to_string()))
    }
}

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
