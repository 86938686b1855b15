//! How much the broker may send.

use std::time::Duration;

use kelda_proto::v1::{Credit, GroupMode};
use tokio::time::Instant;

use super::backlog::Backlog;
use crate::member::MemberOptions;
use crate::pace::Pace;

/// A partition has no other reader, so reading ahead takes nothing from anybody. It is for each handler, since the broker
/// sends at least half as many of one partition before it turns to the next.
const LOG_PREFETCH_RECORDS: usize = 1000;
/// Small records take much more memory than `buffer_bytes` counts.
const LOG_PREFETCH_HANDLERS_MAX: usize = 32;
/// A queue fetches so much work ahead: enough to hide round trips, and too little for idle members to miss it.
const QUEUE_PREFETCH_TIME: Duration = Duration::from_millis(100);
/// A round trip within these bounds shows a far broker. Longer ones come from an outage, or from a full link.
const FAR_ROUND_TRIP_MIN: Duration = Duration::from_millis(200);
const FAR_ROUND_TRIP_MAX: Duration = Duration::from_secs(2);
const QUEUE_PREFETCH_RECORDS_MAX: i64 = 256;

/// The credit of one stream. Together with the backlog, it stays within the window and the prefetch.
#[derive(Default)]
pub(super) struct Credits {
    /// The records that the handlers have room for, and the bytes of all records.
    window: Credit,
    /// Granted and not spent; negative if overdrawn.
    open: Credit,
    prefetch_records: i64,
    /// Whether the prefetch follows the speed of the handlers.
    is_adaptive: bool,
    concurrency: usize,
    /// Moving average of the time that a handler takes for a record.
    record_time: Option<Duration>,
    /// Bounds the open bytes. On a slow link, leases would otherwise run out on the way, and confirms wait for minutes.
    pace: Pace,
    /// When the last records came.
    spent_at: Option<Instant>,
    /// The shortest time for a confirm.
    round_trip: Option<Duration>,
    /// When the message left whose confirm comes next, if it was alone.
    asked_at: Option<Instant>,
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
                records: running,
                bytes: bounded(options.buffer_bytes).max(1),
            },
            open: Credit::default(),
            prefetch_records: prefetch,
            is_adaptive: options.prefetch_records.is_none() && mode != GroupMode::Log,
            concurrency: options.concurrency,
            record_time: None,
            pace: Pace::default(),
            spent_at: None,
            round_trip: None,
            asked_at: None,
        }
    }

    /// Takes the time for a record of a job that is done; none if it failed, since a handler that fails fast must not draw more.
    pub(super) fn measure(&mut self, record_time: Option<Duration>) {
        if !self.is_adaptive {
            return;
        }
        let Some(time) = record_time else {
            self.prefetch_records /= 2;
            return;
        };
        let mean = self.record_time.map_or(time, |mean| (mean * 3 + time) / 4);
        self.record_time = Some(mean);
        let work = QUEUE_PREFETCH_TIME + self.far_time();
        let per_handler = (work.as_micros() / mean.as_micros().max(1)) as usize;
        let wanted = bounded(per_handler.saturating_mul(self.concurrency));
        // It grows in steps, because one quick job proves little.
        let allowed = QUEUE_PREFETCH_RECORDS_MAX.min(2 * self.prefetch_records + 1);
        self.prefetch_records = wanted.min(allowed);
    }

    /// A message leaves, whose confirm comes next.
    pub(super) fn asked(&mut self, now: Instant) {
        self.asked_at = Some(now);
    }

    pub(super) fn confirmed(&mut self, now: Instant) {
        if let Some(asked_at) = self.asked_at.take() {
            let time = now - asked_at;
            self.round_trip = Some(self.round_trip.map_or(time, |it| it.min(time)));
        }
    }

    /// The further work that a queue fetches ahead from a far broker. It asks again when half is left, which must last a round trip.
    pub(super) fn far_time(&self) -> Duration {
        let far = self.round_trip.filter(|it| *it >= FAR_ROUND_TRIP_MIN);
        2 * FAR_ROUND_TRIP_MAX.min(far.unwrap_or_default())
    }

    /// The handlers are slower than their finished jobs have shown.
    pub(super) fn slow_down(&mut self) {
        if self.is_adaptive {
            self.prefetch_records = 0;
        }
    }

    /// How many records of the backlog were fetched only because the handlers seemed fast.
    pub(super) fn adapted_records(&self, backlog: &Backlog) -> usize {
        let beyond = backlog
            .records()
            .saturating_sub(self.window.records as usize);
        if self.is_adaptive { beyond } else { 0 }
    }

    pub(super) fn spend(&mut self, used: Credit, now: Instant) {
        if let Some(at) = self.spent_at.replace(now) {
            let bytes = usize::try_from(used.bytes).unwrap_or_default();
            self.pace.grow(bytes, now - at);
        }
        self.open.records = self.open.records.saturating_sub(used.records.max(0));
        self.open.bytes = self.open.bytes.saturating_sub(used.bytes.max(0));
    }

    /// Credit for the room that is free, if that is worth a message. Handlers will take `records_left` more at most.
    pub(super) fn due(&self, backlog: &Backlog, records_left: usize) -> Option<Credit> {
        let wanted = bounded(records_left.saturating_sub(backlog.waiting_records()));
        let held_max = self.window.records + self.prefetch_records;
        let free_records = wanted.min(held_max - bounded(backlog.records()));
        let open_bytes_max = self.window.bytes.min(bounded(self.pace.bytes()));
        let free_bytes = open_bytes_max.min(self.window.bytes - bounded(backlog.bytes()));
        if free_records <= 0 || free_bytes <= 0 {
            return None;
        }
        let records = free_records.saturating_sub(self.open.records).max(0);
        let bytes = free_bytes.saturating_sub(self.open.bytes).max(0);
        let is_starved =
            backlog.waiting_records() == 0 && self.open.records.min(self.open.bytes) <= 0;
        // While records wait, grants are large, so that the broker reads many at once.
        if !is_starved && records <= self.prefetch_records / 2 && bytes <= open_bytes_max / 2 {
            return None;
        }
        Some(Credit { records, bytes })
    }

    pub(super) fn grant(&mut self, credit: Credit) {
        self.open.records += credit.records;
        self.open.bytes += credit.bytes;
    }
}

/// A number that is far from the broker's limit for the sum of credits.
fn bounded(number: usize) -> i64 {
    u32::try_from(number).unwrap_or(u32::MAX).into()
}
