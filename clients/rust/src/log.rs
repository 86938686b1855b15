//! Warnings that a program must not miss, even if it has set up no logging.

use std::collections::HashSet;
use std::io::{self, Write as _};
use std::time::Duration;

use tokio::time::Instant;
use tracing::subscriber::NoSubscriber;

const PERIOD: Duration = Duration::from_secs(60);
const LINES_PER_PERIOD: usize = 5;

/// Keeps warnings of one kind from flooding the log.
#[derive(Default)]
pub(crate) struct Limiter {
    period_ends_at: Option<Instant>,
    written: HashSet<String>,
    omitted: u64,
}

/// Writes to the subscriber of `tracing`, or to standard error if there is none.
pub(crate) fn warn(line: &str) {
    if tracing::dispatcher::get_default(|it| it.is::<NoSubscriber>()) {
        // Without standard error, there is nobody to tell.
        let _ = io::stderr().write_all(format!("kelda: {line}\n").as_bytes());
    } else {
        tracing::warn!(target: "kelda_client", "{line}");
    }
}

impl Limiter {
    pub(crate) fn warn(&mut self, line: String) {
        if let Some(line) = self.admit(line, Instant::now()) {
            warn(&line);
        }
    }

    fn admit(&mut self, line: String, now: Instant) -> Option<String> {
        if self.period_ends_at.is_none_or(|at| at <= now) {
            self.period_ends_at = Some(now + PERIOD);
            self.written.clear();
        }
        if self.written.len() == LINES_PER_PERIOD || !self.written.insert(line.clone()) {
            self.omitted += 1;
            return None;
        }
        Some(match std::mem::take(&mut self.omitted) {
            0 => line,
            omitted => format!("{line} (and {omitted} like it)"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_cut_short_and_counted() {
        let (mut limiter, now) = (Limiter::default(), Instant::now());
        let lines = (0..100).filter_map(|it| limiter.admit(it.to_string(), now));
        assert_eq!(lines.count(), LINES_PER_PERIOD);
        let mut later = || limiter.admit("0".to_owned(), now + PERIOD);
        assert_eq!(later().unwrap(), "0 (and 95 like it)");
        assert_eq!(later(), None);
    }
}
