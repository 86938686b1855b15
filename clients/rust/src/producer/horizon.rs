//! How far ahead a topic takes a `deliver_at_ms`. That depends on its retention, which no welcome has.

use std::sync::Arc;
use std::time::Duration;

use kelda_proto::limits::DELAY_MS_MAX;
use tokio::time::{Instant, timeout};

use super::Shared;
use crate::client::Client;
use crate::error::Error;

const AGE_MAX: Duration = Duration::from_secs(60);
/// An operator may just have raised the retention for this record.
const AGE_MAX_TO_REFUSE: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) enum Horizon {
    #[default]
    Unknown,
    /// All sends wait meanwhile, so that they keep their order.
    Reading,
    Known {
        delay_ms_max: i64,
        read_at: Instant,
    },
}

impl Horizon {
    /// Whether a record with this delay may go. False: the horizon must be read first.
    pub(super) fn allows(&self, delay_ms: i64, now: Instant) -> Result<bool, Error> {
        match *self {
            _ if delay_ms <= 0 => Ok(true),
            Horizon::Known {
                delay_ms_max,
                read_at,
            } => {
                if delay_ms <= delay_ms_max {
                    Ok(now <= read_at + AGE_MAX)
                } else if now > read_at + AGE_MAX_TO_REFUSE {
                    Ok(false)
                } else {
                    Err(Error::Record {
                        advice: "its deliver_at_ms is further ahead than the topic keeps records: give an earlier time, or raise the retention_ms of the topic",
                    })
                }
            }
            Horizon::Unknown | Horizon::Reading => Ok(false),
        }
    }

    /// The topic may have changed.
    pub(super) fn forget(&mut self) {
        if let Horizon::Known { .. } = self {
            *self = Horizon::Unknown;
        }
    }
}

/// Reads the horizon, and wakes the sends. Without an answer, it leaves the retention to the broker.
pub(super) async fn read(client: Client, shared: Arc<Shared>) {
    let topic = timeout(READ_TIMEOUT, Box::pin(client.topics().get(&shared.topic))).await;
    let config = topic.ok().and_then(|it| it.ok()?.config);
    let config = config.filter(|it| !it.keep_until_settled());
    let retention_ms = config.and_then(|it| it.retention_ms).filter(|it| *it > 0);
    shared.lock().horizon = Horizon::Known {
        delay_ms_max: retention_ms.unwrap_or(DELAY_MS_MAX),
        read_at: Instant::now(),
    };
    shared.results.notify_waiters();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fresh_horizon_refuses_a_record() {
        let read_at = Instant::now();
        let horizon = Horizon::Known {
            delay_ms_max: 100,
            read_at,
        };
        let allows = |delay_ms, age| horizon.allows(delay_ms, read_at + Duration::from_secs(age));
        assert!(allows(101, 0).is_err());
        assert_eq!(allows(101, 2), Ok(false));
        assert_eq!((allows(100, 2), allows(100, 61)), (Ok(true), Ok(false)));
        assert_eq!(Horizon::Unknown.allows(0, read_at), Ok(true));
    }
}
