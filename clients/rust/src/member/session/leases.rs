//! Queues: the leases that a member holds, and keeping them alive.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::limits::DELAY_MS_MAX;
use kelda_proto::v1::{GroupRecords, SettleAction, Settlement};
use tokio::time::Instant;

use super::backlog::{Backlog, Chunk, Place, Ticket};
use super::duration;
use super::settlements::Settlements;
use crate::member::Verdict;

/// A lease is extended after a third of its time; the rest is for a slow broker or a new stream.
const EXTENSIONS_PER_LEASE: u32 = 3;
/// The broker keeps no more of a detail.
const DETAIL_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Leases {
    /// Length of an extension.
    pub(super) lease_ms: i64,
    pub(super) settlements: Settlements,
    held: BTreeMap<u64, Lease>,
}

struct Lease {
    place: Place,
    /// Records that wait or run, at least one.
    offsets: BTreeSet<i64>,
    /// Those whose handler has reached the extension limit.
    unextended: BTreeSet<i64>,
    /// From then on, another member may have the records.
    ends_at: Instant,
    /// When its handlers are told that it is lost, which takes more than a doubt. None: they were told.
    lost_at: Option<Instant>,
    extension: Extension,
}

#[derive(Clone, Copy)]
enum Extension {
    DueAt(Instant),
    AskedAt(Instant),
}

impl Leases {
    /// Notes the lease of a message, and leaves only the records that it did not hold already.
    pub(super) fn admit(&mut self, message: &mut GroupRecords, now: Instant) {
        if message.records.is_empty() {
            return;
        }
        let left = duration(message.lease_left_ms);
        let lease = self.held.entry(message.lease_id).or_insert_with(|| Lease {
            place: (message.topic.clone(), message.partition),
            offsets: BTreeSet::new(),
            unextended: BTreeSet::new(),
            ends_at: now + left,
            lost_at: Some(now + left),
            extension: Extension::DueAt(now + left / EXTENSIONS_PER_LEASE),
        });
        message.records.retain(|it| lease.offsets.insert(it.offset));
    }

    /// Releases the waiting records whose lease may have ended, or all.
    pub(super) fn release(&mut self, now: Instant, all: bool, backlog: &mut Backlog) {
        backlog.remove(|chunk| {
            let lease = self.held.get(&chunk.lease_id);
            let is_released = lease.is_some_and(|lease| all || lease.ends_at <= now);
            if is_released {
                self.release_chunk(chunk);
            }
            is_released
        });
    }

    pub(super) fn release_chunk(&mut self, chunk: &Chunk) {
        let offsets: Vec<_> = chunk.records.iter().map(|it| it.offset).collect();
        let release = settlement(&chunk.place, chunk.lease_id, SettleAction::Release);
        self.settle(&release, &offsets);
    }

    /// Extends the records of a job no more. Its verdict is still sent.
    pub(super) fn let_run_out(&mut self, ticket: &Ticket) {
        if let Some(lease) = self.held.get_mut(&ticket.lease_id) {
            lease.unextended.extend(&ticket.offsets);
        }
    }

    /// The ids of the leases that were lost since the last call.
    pub(super) fn take_lost(&mut self, now: Instant) -> impl Iterator<Item = u64> {
        let held = self.held.iter_mut();
        held.filter_map(move |(id, lease)| lease.lost_at.take_if(|at| *at <= now).map(|_| *id))
    }

    /// Asks for the extensions that are due.
    pub(super) fn extend(&mut self, now: Instant) {
        for (lease_id, lease) in &mut self.held {
            if lease.due_at().is_some_and(|due_at| due_at <= now) {
                lease.extension = Extension::AskedAt(now);
                let mut extend = settlement(&lease.place, *lease_id, SettleAction::Extend);
                extend.duration_ms = Some(self.lease_ms);
                let offsets = lease.offsets.difference(&lease.unextended);
                self.settlements.push(&extend, offsets.copied());
            }
        }
    }

    pub(super) fn wake_at(&self) -> Option<Instant> {
        let leases = self.held.values();
        leases.filter_map(|it| it.due_at().or(it.lost_at)).min()
    }

    /// Settles a job. A nack that `is_excused` costs no attempt.
    pub(super) fn finish(&mut self, ticket: &Ticket, verdict: Verdict, is_excused: bool) {
        let (action, detail, delay) = match verdict {
            Verdict::Ack => (SettleAction::Ack, String::new(), None),
            Verdict::Nack { delay, .. } if is_excused => {
                (SettleAction::Release, String::new(), delay)
            }
            Verdict::Nack { detail, delay } => (SettleAction::Nack, detail, delay),
            Verdict::Reject { detail } => (SettleAction::Reject, detail, None),
            Verdict::Stop => (SettleAction::Release, String::new(), None),
        };
        let kept = (0..=DETAIL_BYTES_MAX.min(detail.len()))
            .rev()
            .find_map(|end| detail.get(..end));
        let decided = Settlement {
            detail: kept.unwrap_or_default().to_owned(),
            duration_ms: delay.map(|delay| delay.min(duration(DELAY_MS_MAX)).as_millis() as i64),
            batch_failed: (action == SettleAction::Nack).then_some(ticket.offsets.len() > 1),
            ..settlement(&ticket.place, ticket.lease_id, action)
        };
        self.settle(&decided, &ticket.offsets);
    }

    /// A transaction has acked the records of a job.
    pub(super) fn forget(&mut self, ticket: &Ticket) {
        if let Some(lease) = self.held.get_mut(&ticket.lease_id) {
            for offset in &ticket.offsets {
                lease.offsets.remove(offset);
            }
            if lease.offsets.is_empty() {
                self.held.remove(&ticket.lease_id);
            }
        }
    }

    /// Takes the broker's answer to a settlement.
    pub(super) fn confirm(&mut self, settlement: &Settlement, is_refused: bool, now: Instant) {
        if settlement.action() == SettleAction::Extend
            && let Some(lease) = self.held.get_mut(&settlement.lease_id)
            && let Extension::AskedAt(asked_at) = lease.extension
        {
            let length = duration(settlement.duration_ms());
            // Also after a refusal, which may concern only some of the records.
            lease.extension = Extension::DueAt(asked_at + length / EXTENSIONS_PER_LEASE);
            // A late answer proves nothing: the broker does not refuse records that another member has settled.
            let is_sure = !is_refused && now < lease.ends_at;
            lease.ends_at = if is_sure { asked_at + length } else { now };
            // A repeat on a new stream is also refused for records that were nacked since. Then the next extension decides.
            let mut asked = settlement
                .ranges
                .iter()
                .flat_map(|it| it.start_offset..it.end_offset);
            let is_lost = is_refused && asked.all(|it| lease.offsets.contains(&it));
            lease.lost_at = Some(if is_lost { now } else { asked_at + length });
        }
    }

    fn settle(&mut self, settlement: &Settlement, offsets: &[i64]) {
        // It is gone if the session was lost.
        let Some(lease) = self.held.get_mut(&settlement.lease_id) else {
            return;
        };
        let held = offsets.iter().filter(|offset| lease.offsets.remove(offset));
        self.settlements.push(settlement, held.copied());
        if lease.offsets.is_empty() {
            self.held.remove(&settlement.lease_id);
        }
    }
}

impl Lease {
    fn due_at(&self) -> Option<Instant> {
        match self.extension {
            Extension::DueAt(due_at) => Some(due_at),
            Extension::AskedAt(_) => None,
        }
    }
}

fn settlement(place: &Place, lease_id: u64, action: SettleAction) -> Settlement {
    Settlement {
        topic: place.0.clone(),
        partition: place.1,
        lease_id,
        action: action.into(),
        ..Default::default()
    }
}
