//! Decides which cursors of a fetch read, how much, and when the fetch has waited long enough.

use std::{collections::VecDeque, time::Duration};

use kelda_machine::consumer_group::PartitionId;
use kelda_proto::v1::ErrorReason;
use tokio::time::{Instant, sleep_until};

use super::{
    PARTITION_BYTES_MAX, RESPONSE_BYTES_MAX,
    cursor::{JobKind, READ_WEIGHT_MIN},
    cursors::{Cursors, Joined},
};
use crate::Call;

/// The cursors that are catching up share this as the size of their reads. Storage reads and decompresses whole entries, so
/// reads of a client's own size would do that several times.
const SHARED_READ_BYTES: usize = 8 << 20;
/// The same while the budget of answers is scarce.
const SCARCE_READ_BYTES: usize = 256 << 10;
/// Reads beyond the client's request end at this weight, so that other partitions can still read.
const AHEAD_WEIGHT_MAX: usize = RESPONSE_BYTES_MAX / 4 * 3;
/// For so long after its start, a fetch that has something to deliver waits for its slower partitions.
const GRACE: Duration = Duration::from_millis(250);
/// The same for partitions that it opens. It is longer, since they then get an error, for which KafkaJS drops the whole response.
const OPEN_GRACE: Duration = Duration::from_secs(1);
/// For so long, a fetch that has nothing waits for leaders and reads, even if the client does not want to wait for appends.
/// So does a fetch after an expiry, or a client that polls seldom would never get a slow partition.
const PATIENCE: Duration = Duration::from_secs(3);
/// A fetch after an expiry waits so long if the last one has given up, too: longer than a leader may take to respond.
const LONG_PATIENCE: Duration = Duration::from_secs(12);
/// Clients repeat a failed fetch at once, so an error that is likely to come again waits so long for records of other partitions.
pub(super) const ERROR_DELAY: Duration = Duration::from_millis(100);

/// When a fetch responds.
#[derive(Clone, Copy)]
pub(super) struct Until {
    pub(super) bytes_min: usize,
    pub(super) deadline: Instant,
}

/// Sums over the cursors of a fetch. They are kept up to date, so that the end of one job does not cost a scan of all.
#[derive(Default)]
struct Totals {
    ready_bytes: usize,
    weight: usize,
    failed: usize,
    catching_up: usize,
    busy: usize,
    /// Busy with a job that this fetch has started. An earlier job has already had its [`GRACE`], and a load gets none.
    newly_busy: usize,
    newly_opening: usize,
}

pub(super) struct Gathering<'a> {
    call: &'a Call,
    cursors: &'a mut Cursors,
    /// The partitions in the order in which they are served.
    order: &'a [PartitionId],
    until: Until,
    totals: Totals,
    /// Cursors that wait for their turn to read.
    queue: VecDeque<PartitionId>,
}

impl Until {
    pub(super) fn at_most(&mut self, wait: Duration) {
        self.deadline = self.deadline.min(Instant::now() + wait);
    }
}

impl<'a> Gathering<'a> {
    pub(super) fn new(
        call: &'a Call,
        cursors: &'a mut Cursors,
        order: &'a [PartitionId],
        until: Until,
    ) -> Self {
        let mut gathering = Self {
            call,
            cursors,
            order,
            until,
            totals: Totals::default(),
            queue: VecDeque::new(),
        };
        for &id in order {
            gathering.count(id, usize::saturating_add);
        }
        gathering
    }

    /// Reads and waits until the response is due.
    pub(super) async fn run(mut self) {
        let started = Instant::now();
        for &id in self.order {
            self.plan(id);
        }
        loop {
            while let Some(joined) = self.cursors.jobs.try_join_next_with_id() {
                self.finish_job(joined);
            }
            while self.totals.weight < RESPONSE_BYTES_MAX
                && let Some(id) = self.queue.pop_front()
            {
                let size = self.ahead_size(id).unwrap_or_else(|| self.asked_size(id));
                self.start_read(id, size);
            }
            let Some(wake) = self.next_wake(started) else {
                self.cursors.has_given_up = self.cursors.has_expired && self.totals.newly_busy > 0;
                return;
            };
            // Both are safe to cancel.
            tokio::select! {
                Some(joined) = self.cursors.jobs.join_next_with_id() => self.finish_job(joined),
                () = sleep_until(wake) => {}
            }
        }
    }

    /// Starts the reads for the next fetches, which then run while the client is busy with this response.
    pub(super) fn read_ahead(mut self) {
        for &id in self.order {
            let Some(size) = self.ahead_size(id) else {
                continue;
            };
            let cursor = self.cursors.get(id);
            if cursor.can_read() && cursor.ready_bytes < size && self.call.answer.has_plenty() {
                self.start_read(id, size);
            }
        }
    }

    /// `None` if the response is due.
    fn next_wake(&self, started: Instant) -> Option<Instant> {
        let (now, totals) = (Instant::now(), &self.totals);
        if totals.ready_bytes < self.until.bytes_min && now < self.until.deadline {
            return Some(self.until.deadline);
        }
        let has_nothing = totals.ready_bytes == 0 && totals.failed == 0;
        let is_starved = self.cursors.has_expired && self.cursors.has_given_up;
        let (jobs, wait) = if is_starved && totals.newly_busy > 0 {
            (totals.newly_busy, LONG_PATIENCE)
        } else if has_nothing || self.cursors.has_expired {
            (totals.busy, PATIENCE)
        } else if totals.newly_opening > 0 {
            (totals.newly_opening, OPEN_GRACE)
        } else {
            (totals.newly_busy, GRACE)
        };
        Some(started + wait).filter(|wake| jobs > 0 && now < *wake)
    }

    fn plan(&mut self, id: PartitionId) {
        let cursor = self.cursors.get(id);
        if let Some(error) = cursor.failure() {
            let moves_client = error.reason() == ErrorReason::OffsetOutOfRange;
            self.until.at_most(if moves_client {
                Duration::ZERO
            } else {
                ERROR_DELAY
            });
        }
        let has_enough = cursor.ready_bytes > 0 && self.totals.ready_bytes >= self.until.bytes_min;
        if has_enough || !cursor.can_read() {
            return;
        }
        if !cursor.has_more() {
            return self.cursors.start_wait(id);
        }
        if cursor.is_throttled {
            return;
        }
        // The end of its wait would put it into the queue a second time.
        cursor.job = None;
        if self.cursors.has_expired && self.order.first() == Some(&id) {
            // It has the turn, even if partitions that open sooner have used up the weight.
            let size = self.asked_size(id);
            self.start_read(id, size);
        } else {
            self.queue.push_back(id);
        }
    }

    fn asked_size(&mut self, id: PartitionId) -> usize {
        self.cursors
            .get(id)
            .format
            .bytes_max
            .max(self.until.bytes_min)
    }

    /// The size of a read for later fetches too, if the cursor has use and the connection has room for one.
    fn ahead_size(&mut self, id: PartitionId) -> Option<usize> {
        if !self.cursors.get(id).is_catching_up() {
            return None;
        }
        let shared = if self.call.answer.has_plenty() {
            SHARED_READ_BYTES
        } else {
            SCARCE_READ_BYTES
        };
        let share = (shared / self.totals.catching_up.max(1)).min(PARTITION_BYTES_MAX);
        let size = share.max(self.asked_size(id));
        (self.totals.weight + size.max(READ_WEIGHT_MIN) <= AHEAD_WEIGHT_MAX).then_some(size)
    }

    fn start_read(&mut self, id: PartitionId, size: usize) {
        self.count(id, usize::saturating_sub);
        self.cursors.start_read(self.call, id, size);
        self.count(id, usize::saturating_add);
    }

    fn finish_job(&mut self, joined: Joined) {
        let Some((id, result)) = self.cursors.outcome(joined) else {
            return;
        };
        if !self.cursors.is_named(id) {
            return self.cursors.get(id).finish_job(result);
        }
        self.count(id, usize::saturating_sub);
        self.cursors.get(id).finish_job(result);
        self.count(id, usize::saturating_add);
        self.plan(id);
    }

    /// Adds a cursor to the totals, or subtracts it.
    fn count(&mut self, id: PartitionId, operation: fn(usize, usize) -> usize) {
        let (fetch, totals) = (self.cursors.fetch, &mut self.totals);
        let cursor = self.cursors.get(id);
        let is_new = cursor
            .job
            .as_ref()
            .is_some_and(|it| it.fetch == fetch && it.kind != JobKind::Load);
        let is_opening = cursor.reader.is_none();
        let usable = usize::from(!cursor.is_throttled);
        for (total, part) in [
            (&mut totals.ready_bytes, usable * cursor.ready_bytes),
            (&mut totals.weight, usable * cursor.weight()),
            (&mut totals.failed, cursor.failure().is_some().into()),
            (&mut totals.catching_up, cursor.is_catching_up().into()),
            (&mut totals.busy, cursor.is_busy().into()),
            (&mut totals.newly_busy, (is_new && cursor.is_busy()).into()),
            (&mut totals.newly_opening, (is_new && is_opening).into()),
        ] {
            *total = operation(*total, part);
        }
    }
}
