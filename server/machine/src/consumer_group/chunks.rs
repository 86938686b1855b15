//! The unsettled records of a queue as rows, and back.

use kelda_proto::{
    internal::v1::{QueueChunk, QueueRecord, QueueState},
    limits::DELAY_MS_MAX,
};

use super::{
    ConsumerGroup, Death, GRACE_MS, PartitionId,
    queue::{At, CHUNK_RECORDS, Lease, Past, Record, State},
    rows::is_counter,
};
use crate::{Invalid, ensure};

impl ConsumerGroup {
    pub(super) fn chunk(&self, (id, base_offset): At) -> Option<QueueChunk> {
        let offsets = base_offset..base_offset + CHUNK_RECORDS;
        let mut unsettled = self.queue.range(id, offsets).peekable();
        unsettled.peek()?;
        let mut records = Vec::with_capacity(CHUNK_RECORDS as usize);
        records.extend(unsettled.map(|(at, record)| QueueRecord {
            index: (at.1 - base_offset) as u32,
            ..self.stored(record)
        }));
        if self.settings.is_version_2 {
            omit_repeated_leases(&mut records);
        }
        Some(QueueChunk {
            topic_id: id.topic.0,
            partition: id.number.0,
            base_offset,
            time_ms: self.now.wall_ms,
            records,
        })
    }

    fn stored(&self, record: &Record) -> QueueRecord {
        let past = record.past();
        let mut stored = QueueRecord {
            key: record.key,
            size_bytes: record.size_bytes,
            due_ms: record.due_ms.wrapping_sub(self.now.wall_ms),
            ttl_ms: record.ttl_ms,
            attempts: record.attempts,
            cause: past.cause.into(),
            failed_by: past.failed_by,
            is_suspect: past.is_suspect,
            waited_ms: past
                .waited_until_ms
                .map(|it| it.wrapping_sub(record.due_ms)),
            letter_offset: past.letter,
            ..QueueRecord::default()
        };
        let state = match &record.state {
            State::Scheduled => QueueState::Scheduled,
            State::Blocked => QueueState::Blocked,
            State::Ready => QueueState::Ready,
            State::Cancelled => QueueState::Cancelled,
            State::Unread => QueueState::Unread,
            State::Leased { lease, until_ms } => {
                (stored.holder, stored.lease_id) = (lease.holder, lease.id);
                stored.left_ms = until_ms - self.now.steady_ms;
                QueueState::Leased
            }
            State::Delayed { until_ms } => {
                stored.left_ms = until_ms - self.now.steady_ms;
                QueueState::Delayed
            }
            State::Dead(death) => {
                (stored.reason, stored.detail) = (death.reason.into(), death.detail.clone());
                QueueState::Dead
            }
        };
        stored.set_state(state);
        stored
    }

    /// Returns its first offset.
    pub(super) fn restore_chunk(&mut self, chunk: &QueueChunk) -> Result<At, Invalid> {
        let id = PartitionId::new(chunk.topic_id, chunk.partition);
        let is_aligned = is_counter(chunk.base_offset) && chunk.base_offset % CHUNK_RECORDS == 0;
        ensure(
            is_aligned && self.partitions.contains_key(&id),
            "records are in no partition",
        )?;
        ensure(!chunk.records.is_empty(), "a row has no records")?;
        // A wall clock that is behind makes no lease longer than it was when it was written.
        let passed_ms = self.now.wall_ms.saturating_sub(chunk.time_ms).max(0);
        let mut last_leased: Option<&QueueRecord> = None;
        for stored in &chunk.records {
            let at = (id, chunk.base_offset + i64::from(stored.index));
            let is_free = i64::from(stored.index) < CHUNK_RECORDS && self.queue.state(at).is_none();
            ensure(is_free, "a record has the offset of another")?;
            ensure(
                stored.letter_offset.is_none_or(is_counter),
                "an offset is out of range",
            )?;
            let with_state = match (stored.state(), stored.lease_id) {
                (QueueState::Leased, 0) => last_leased.ok_or(Invalid("a lease has no id"))?,
                (QueueState::Leased, _) => *last_leased.insert(stored),
                _ => stored,
            };
            let record = Record {
                state: self.restored_state(with_state, passed_ms)?,
                key: stored.key,
                size_bytes: stored.size_bytes,
                attempts: stored.attempts,
                due_ms: stored.due_ms.wrapping_add(chunk.time_ms),
                ttl_ms: stored.ttl_ms,
                past: restored_past(stored, chunk.time_ms),
            };
            self.queue.insert(at, record);
        }
        Ok((id, chunk.base_offset))
    }

    fn restored_state(&self, stored: &QueueRecord, passed_ms: i64) -> Result<State, Invalid> {
        let left_ms = stored
            .left_ms
            .saturating_sub(passed_ms)
            .clamp(0, DELAY_MS_MAX);
        Ok(match stored.state() {
            QueueState::Unspecified => return Err(Invalid("a record has no known state")),
            QueueState::Scheduled => State::Scheduled,
            QueueState::Blocked => State::Blocked,
            QueueState::Ready => State::Ready,
            QueueState::Cancelled => State::Cancelled,
            QueueState::Unread => State::Unread,
            QueueState::Leased => State::Leased {
                lease: Lease {
                    holder: stored.holder,
                    id: stored.lease_id,
                },
                until_ms: self.now.steady_ms
                    + left_ms.max(GRACE_MS.min(self.config().lease_ms().into())),
            },
            QueueState::Delayed => State::Delayed {
                until_ms: self.now.steady_ms + left_ms,
            },
            QueueState::Dead => State::Dead(Box::new(Death {
                reason: stored.reason(),
                detail: stored.detail.clone(),
            })),
        })
    }
}

/// A lease takes more than half of a record's bytes, and most neighbours share it.
fn omit_repeated_leases(records: &mut [QueueRecord]) {
    let mut last = None;
    for record in records.iter_mut().filter(|it| it.lease_id != 0) {
        let lease = (record.lease_id, record.holder, record.left_ms);
        if last.replace(lease) == Some(lease) {
            (record.lease_id, record.holder, record.left_ms) = (0, 0, 0);
        }
    }
}

fn restored_past(stored: &QueueRecord, time_ms: i64) -> Option<Box<Past>> {
    // Rows of protocol version 1 do not say how long a retry has waited.
    let is_retry = stored.state() == QueueState::Delayed
        || (stored.state() == QueueState::Ready && stored.attempts > 0);
    let waited_ms = stored
        .waited_ms
        .map(|it| it.wrapping_add(stored.due_ms))
        .or(is_retry.then_some(stored.left_ms));
    let past = Past {
        cause: stored.cause(),
        failed_by: stored.failed_by,
        is_suspect: stored.is_suspect,
        waited_until_ms: waited_ms.map(|it| it.wrapping_add(time_ms)),
        letter: stored.letter_offset,
    };
    (past != Past::default()).then(|| Box::new(past))
}
