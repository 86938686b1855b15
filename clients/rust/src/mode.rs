//! The mode of a consumer group, as people and the other libraries spell it.

use kelda_proto::v1::GroupMode;

use crate::error::Error;
use crate::text;

/// Reads `log`, `queue` or `queue-by-key`, also as `queue_by_key`, `QueueByKey` or `GROUP_MODE_QUEUE_BY_KEY`.
///
/// # Errors
/// [`Error::Argument`].
pub fn parse_mode(name: &str) -> Result<GroupMode, Error> {
    let name = text::trim(name).to_lowercase().replace(['-', '_'], "");
    match name.strip_prefix("groupmode").unwrap_or(&name) {
        "log" => Ok(GroupMode::Log),
        "queue" => Ok(GroupMode::Queue),
        "queuebykey" => Ok(GroupMode::QueueByKey),
        _ => Err(Error::Argument {
            advice: "the mode is unknown: use log, queue or queue-by-key",
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_mode_is_read_and_nothing_else() {
        for name in ["queue_by_key", "queue-by-key", "GROUP_MODE_QUEUE_BY_KEY"] {
            assert_eq!(parse_mode(name), Ok(GroupMode::QueueByKey));
        }
        assert_eq!(parse_mode("Log"), Ok(GroupMode::Log));
        for name in ["", "queues", "GROUP_MODE_UNSPECIFIED"] {
            assert!(parse_mode(name).is_err(), "{name}");
        }
    }
}
