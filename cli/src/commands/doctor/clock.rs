//! Compares the clock of this machine with those of nodes, and these with their peers.

use std::time::Duration;

use http::header::DATE;
use kelda_server::telemetry::clock::now_ms;

use super::{
    cluster::{Contact, NO_CONTACT},
    finding::{Check, Finding},
};
use crate::{client::Security, page, parse::time};

const CLOCK: Check = Check("clock");
const FIX: &str = "synchronise all clocks by NTP, for example with timedatectl set-ntp true";

/// 2025-01-01, before this program was written.
const TIME_MS_MIN: i64 = 1_735_689_600_000;
/// More than the error of the measurements.
const SKEW_SECONDS_WARNING: f64 = 2.0;
/// Beyond this, a leader distrusts its clock: see docs/run/cluster.md.
const SKEW_SECONDS_MAX: f64 = 10.0;

pub(super) async fn check(contacts: &[Contact], timeout: Duration) -> Vec<Finding> {
    if now_ms() < TIME_MS_MIN {
        return vec![CLOCK.failed("the clock of this machine shows a year before 2025", FIX)];
    }
    let mut skews = Vec::new();
    for Contact {
        address,
        security,
        reading,
    } in contacts
    {
        if let Some(seconds) = ahead_seconds(address, security, timeout).await {
            skews.push(judge(address, seconds, "this machine"));
        }
        for (labels, seconds) in reading.metrics.series("kelda_clock_skew_seconds") {
            skews.extend(labels.get("peer").map(|peer| judge(peer, seconds, address)));
        }
    }
    if skews.is_empty() {
        vec![CLOCK.skipped(NO_CONTACT)]
    } else if skews.iter().all(Option::is_none) {
        vec![CLOCK.ok(format!(
            "this machine and the nodes agree within {SKEW_SECONDS_WARNING} s"
        ))]
    } else {
        skews.into_iter().flatten().collect()
    }
}

/// The least time by which a node is ahead, so that a slow answer does not look like a wrong clock.
async fn ahead_seconds(address: &str, security: &Security, timeout: Duration) -> Option<f64> {
    // The header has whole seconds.
    let earliest_ms = now_ms() - 1000;
    let response = page::get(address, "/health/live", &security.without_token(), timeout)
        .await
        .ok()?;
    let told_ms = date_ms(response.headers().get(DATE)?.to_str().ok()?)?;
    Some((told_ms - told_ms.max(earliest_ms).min(now_ms())) as f64 / 1000.0)
}

/// Reads `Sun, 06 Nov 1994 08:49:37 GMT`.
fn date_ms(date: &str) -> Option<i64> {
    let [_, day, month, year, time, "GMT"] = Vec::from_iter(date.split(' '))[..] else {
        return None;
    };
    let mut months = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(' ');
    let month = months.position(|it| it == month)? + 1;
    time::parse(&format!("{year}-{month:02}-{day}T{time}Z"))
}

fn judge(node: &str, ahead_seconds: f64, other: &str) -> Option<Finding> {
    let side = if ahead_seconds > 0.0 {
        "ahead of"
    } else {
        "behind"
    };
    let seconds = ahead_seconds.abs();
    let detail = format!("{node} is {seconds:.0} s {side} {other}");
    if seconds > SKEW_SECONDS_MAX {
        Some(CLOCK.failed(detail, FIX))
    } else {
        (seconds > SKEW_SECONDS_WARNING).then(|| CLOCK.warning(detail, FIX))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::finding::Status, *};
    use crate::{commands::reading::Reading, parse::metrics::Metrics};

    #[test]
    fn the_date_of_a_response_is_read() {
        assert_eq!(
            date_ms("Sun, 06 Nov 1994 08:49:37 GMT"),
            Some(784_111_777_000)
        );
        assert_eq!(date_ms("yesterday"), None);
    }

    #[tokio::test]
    async fn the_skew_of_a_peer_counts_in_both_directions() {
        for (seconds, expected) in [
            (-1, Status::Ok),
            (3, Status::Warning),
            (-11, Status::Failed),
        ] {
            let page = format!("kelda_clock_skew_seconds{{peer=\"node2\"}} {seconds}");
            let contact = Contact {
                address: String::new(),
                security: Security::default(),
                reading: Reading {
                    metrics: Metrics::parse(&page),
                    ..Reading::default()
                },
            };
            assert_eq!(check(&[contact], Duration::ZERO).await[0].status, expected);
        }
    }
}
