//! How much the broker may send.

use kelda_proto::v1::{Credit, GroupMode};

use super::backlog::Backlog;
use crate::member::MemberOptions;

/// A partition has no other reader, so reading ahead takes nothing from anybody. It is for each handler, since the broker
/// sends at least half as many of one partition before it turns to the next.
const LOG_PREFETCH_RECORDS: usize = 1000;
/// Small records take much more memory than `buffer_bytes` counts.
const LOG_PREFETCH_HANDLERS_MAX: usize = 32;

/// The credit of one stream. Together with the backlog, it stays within the window.
#[derive(Default)]
pub(super) struct Credits {
    window: Credit,
    /// Granted and not spent; negative if overdrawn.
    open: Credit,
    /// Smallest grant while records wait, so that the broker reads many at once.
    step_records: i64,
}

impl Credits {
    pub(super) fn new(options: &MemberOptions, mode: GroupMode) -> Self {
        let prefetch = bounded(match options.prefetch_records {
            Some(records) => records,
            None if mode == GroupMode::Log => {
                LOG_PREFETCH_RECORDS * options.concurrency.min(LOG_PREFETCH_HANDLERS_MAX)
            }
            None => 0,
        });
        let running = bounded(options.concurrency.saturating_mul(options.job_records_max));
        Credits {
            window: Credit {
                records: running + prefetch,
                bytes: bounded(options.buffer_bytes).max(1),
            },
            open: Credit::default(),
            step_records: prefetch / 2,
        }
    }

    pub(super) fn spend(&mut self, used: Credit) {
        self.open.records = self.open.records.saturating_sub(used.records.max(0));
        self.open.bytes = self.open.bytes.saturating_sub(used.bytes.max(0));
    }

    /// Credit for the room that is free, if that is worth a message. Handlers will take `records_left` more at most.
    pub(super) fn grant(&mut self, backlog: &Backlog, records_left: usize) -> Option<Credit> {
        let wanted = bounded(records_left.saturating_sub(backlog.waiting_records()));
        let free_records = wanted.min(self.window.records - bounded(backlog.records()));
        let free_bytes = self.window.bytes - bounded(backlog.bytes());
        if free_records <= 0 || free_bytes <= 0 {
            return None;
        }
        let records = free_records.saturating_sub(self.open.records).max(0);
        let bytes = free_bytes.saturating_sub(self.open.bytes).max(0);
        let is_starved =
            backlog.waiting_records() == 0 && self.open.records.min(self.open.bytes) <= 0;
        if !is_starved && records <= self.step_records && bytes <= self.window.bytes / 2 {
            return None;
        }
        self.open.records += records;
        self.open.bytes += bytes;
        Some(Credit { records, bytes })
    }
}

/// A number that is far from the broker's limit for the sum of credits.
fn bounded(number: usize) -> i64 {
    u32::try_from(number).unwrap_or(u32::MAX).into()
}
