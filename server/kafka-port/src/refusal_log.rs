//! Counts and logs refusals. Many responses have no field for a message, so the log is the only place that names their cure.

use std::{net::IpAddr, sync::Mutex, time::Duration};

use kelda_admission::{Client, auth::token::masked};
use kelda_kafka::{Api, ErrorCode, RequestHeader};
use kelda_proto::v1::ErrorReason;
use kelda_types::{access::Principal, lock::Locked as _};
use tokio::time::Instant;

use crate::{Failure, Port, failure};

const PERIOD: Duration = Duration::from_secs(60);
/// Lines in a period for one kind at one address, for one kind, for one address, and for all. So no client hides the others.
const OF_BOTH_MAX: usize = 3;
const OF_KIND_MAX: usize = 10;
const OF_ADDRESS_MAX: usize = 25;
const ALL_MAX: usize = 50;
/// The client chooses its id.
const CLIENT_ID_CHARS_MAX: usize = 100;

/// Bounds the rate of the lines.
#[derive(Default)]
pub(crate) struct RefusalLog(Mutex<Period>);

#[derive(Default)]
struct Period {
    end: Option<Instant>,
    lines: Vec<Line>,
    /// Refusals without a line since the last one.
    omitted: u64,
}

struct Line {
    site: Option<IpAddr>,
    api: Option<Api>,
    failure: Failure,
}

impl RefusalLog {
    /// If a refusal gets a line, returns how many before it have got none.
    fn admit(
        &self,
        site: Option<IpAddr>,
        api: Option<Api>,
        failure: &Failure,
        now: Instant,
    ) -> Option<u64> {
        let mut period = self.0.locked();
        if period.end.is_none_or(|end| end <= now) {
            period.end = Some(now + PERIOD);
            period.lines.clear();
        }
        let lines = period.lines.iter();
        let of_kind = lines
            .clone()
            .filter(|it| (it.api, it.failure.code) == (api, failure.code));
        let of_both = of_kind.clone().filter(|it| it.site == site);
        if lines.len() >= ALL_MAX
            || of_both.clone().any(|it| it.failure == *failure)
            || of_both.count() >= OF_BOTH_MAX
            || of_kind.count() >= OF_KIND_MAX
            || lines.filter(|it| it.site == site).count() >= OF_ADDRESS_MAX
        {
            period.omitted += 1;
            return None;
        }
        let failure = failure.clone();
        period.lines.push(Line { site, api, failure });
        Some(std::mem::take(&mut period.omitted))
    }
}

impl Port {
    /// Counts and logs the failure of a request, or that of a connection if there is no `header`.
    pub(crate) fn report_failure(
        &self,
        header: Option<&RequestHeader>,
        client: &Client,
        principal: Option<&Principal>,
        failure: &Failure,
    ) {
        let api = header.map(|it| it.api);
        self.metrics
            .rpc()
            .kafka_error(api.map(Api::name), failure.code.name());
        if failure::is_routine(failure.code) {
            return;
        }
        let omitted = self
            .refusals
            .admit(client.site(), api, failure, Instant::now());
        let client_id = header.and_then(|it| it.client_id.as_deref());
        // The level of an event must be a constant.
        macro_rules! log {
            ($level:ident) => {
                tracing::$level!(
                    from = client.ip().map(display),
                    client_id = client_id.map(|it| masked(it.chars().take(CLIENT_ID_CHARS_MAX).collect())),
                    principal = principal.map(ToString::to_string),
                    api = api.map(display),
                    code = %failure.code,
                    cause = masked(failure.message.clone()),
                    omitted = omitted.filter(|it| *it > 0),
                    "refused a Kafka client"
                )
            };
        }
        match omitted {
            None => log!(debug),
            Some(_) if is_expected(failure.code) => log!(info),
            Some(_) => log!(warn),
        }
    }
}

/// Whether healthy programs meet this code too: in an election, or when they check for a topic.
fn is_expected(code: ErrorCode) -> bool {
    code == ErrorCode::SECURITY_DISABLED
        || matches!(
            failure::reason_of(code),
            ErrorReason::NoLeader
                | ErrorReason::UnknownTopic
                | ErrorReason::TopicExists
                | ErrorReason::UnknownGroup
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_and_no_kind_takes_all_lines() {
        let (log, now) = (RefusalLog::default(), Instant::now());
        let admit = |host: u8, code: u8, text: u8, now| {
            let failure = Failure {
                code: ErrorCode(code.into()),
                message: text.to_string(),
            };
            log.admit(Some([10, 0, 0, host].into()), None, &failure, now)
        };
        let lines = |of: &dyn Fn(u8) -> Option<u64>| (100..200).filter_map(of).count();
        assert_eq!(lines(&|_| admit(1, 1, 0, now)), 1);
        assert_eq!(lines(&|text| admit(2, 2, text, now)), OF_BOTH_MAX);
        assert_eq!(lines(&|host| admit(host, 3, 0, now)), OF_KIND_MAX);
        assert_eq!(lines(&|code| admit(3, code, 0, now)), OF_ADDRESS_MAX);
        assert_eq!(lines(&|both| admit(both, both, 0, now)), 11);
        assert_eq!(admit(1, 1, 0, now + PERIOD), Some(89));
    }
}
