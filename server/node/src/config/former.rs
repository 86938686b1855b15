//! Settings of the release 302415a that have another name, unit or range today. Each still works, and warns.

use std::ffi::{OsStr, OsString};

use clap::{Arg, builder::ValueParser};

use super::{Config, check::TRANSFER_BYTES_MIN, number};

/// Flags, and their names today. The last has none: a connection's share follows from `--receive-bytes`.
const FLAGS: [(&str, Option<&str>); 3] = [
    ("drain-timeout", Some("stop-timeout")),
    ("membership-interval", Some("members-interval")),
    ("connection-receive-bytes", None),
];
/// Keys and variables that were numbers of milliseconds, and their names today.
const MILLISECONDS: [(&str, &str); 11] = [
    ("drain-timeout-ms", "stop-timeout"),
    ("membership-interval-ms", "members-interval"),
    ("retention-interval-ms", "retention-interval"),
    ("rebalance-interval-ms", "rebalance-interval"),
    ("load-report-interval-ms", "load-report-interval"),
    ("gossip-interval-ms", "gossip-interval"),
    ("gossip-push-pull-interval-ms", "gossip-push-pull-interval"),
    ("gossip-probe-interval-ms", "gossip-probe-interval"),
    ("gossip-probe-timeout-ms", "gossip-probe-timeout"),
    ("gossip-metadata-interval-ms", "gossip-metadata-interval"),
    ("gossip-metadata-refresh-ms", "gossip-metadata-refresh"),
];
/// The least `--receive-bytes` of that release.
const RECEIVE_BYTES_MIN: usize = 17 << 20;

/// The former flags, hidden from the help.
pub(super) fn flags() -> [Arg; 3] {
    FLAGS.map(|(name, today)| {
        let flag = Arg::new(name).long(name).hide(true);
        flag.value_name(today.map_or("SIZE", |_| "DURATION"))
            .value_parser(ValueParser::os_string())
    })
}

/// Whether this is the former name of a setting.
pub(super) fn has(name: &str) -> bool {
    FLAGS.iter().any(|it| it.0 == name) || MILLISECONDS.iter().any(|it| it.0 == name)
}

/// The name and the value of a former setting today, if it still has an effect.
pub(super) fn today(name: &str, value: &OsStr) -> Option<(&'static str, OsString)> {
    if let Some((_, today)) = FLAGS.iter().find(|it| it.0 == name) {
        return Some(((*today)?, value.to_owned()));
    }
    let (_, today) = MILLISECONDS.iter().find(|it| it.0 == name)?;
    let value = match value.to_str().map(number::whole) {
        Some(Ok(milliseconds)) => format!("{milliseconds}ms").into(),
        _ => value.to_owned(),
    };
    Some((today, value))
}

/// Raises values that were allowed then, and are too low today.
pub(super) fn raise(config: &mut Config, warnings: &mut Vec<String>) {
    if (RECEIVE_BYTES_MIN..TRANSFER_BYTES_MIN).contains(&config.receive_bytes) {
        config.receive_bytes = TRANSFER_BYTES_MIN;
        let warning = "--receive-bytes is raised to 34 MiB, the size of two requests";
        warnings.push(warning.to_owned());
    }
}
