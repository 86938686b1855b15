//! The jobs of a session: their start, their stop signals, and their verdicts.

use std::time::Duration;

use kelda_proto::v1::GroupMode;
use tokio::time::Instant;

use super::{Session, Ticket};
use crate::error::Error;
use crate::member::{Job, Notice, StopReason, Verdict};

/// How long records may wait behind handlers that have turned slow, or hang. A released record may come straight back on credit
/// that is still open, so this also paces that round.
const WAIT_MAX: Duration = Duration::from_secs(1);

impl Session {
    /// The next job that may run now.
    pub(in crate::member) fn start(&mut self, now: Instant) -> Option<(Job, Ticket)> {
        let is_full = self.backlog.running().len() >= self.options.concurrency;
        if self.records_left == 0 || self.needs_new_stream || is_full || self.results.is_full() {
            return None;
        }
        let records_max = self.options.job_records_max.min(self.records_left);
        let (job, ticket) = self.backlog.start(self.hello.mode(), records_max, now)?;
        self.records_left -= job.records.len();
        self.partitions.start(&ticket);
        Some((job, ticket))
    }

    /// Takes the verdict of a job.
    pub(in crate::member) fn finish(&mut self, ticket: &Ticket, verdict: Verdict, now: Instant) {
        let is_done = verdict == Verdict::Ack;
        self.free_handler(ticket, is_done, now);
        let reason = ticket.context.stop_reason();
        let is_hung = reason == Some(StopReason::ExtensionLimit);
        // In a queue the doubt costs one more delivery. In LOG mode it would hide the error of a handler that saw no signal.
        let is_told =
            reason.is_some() && (self.shows_signal || self.hello.mode() != GroupMode::Log);
        // The handler has given up as it was told to, which is no fault of its records.
        let is_excused = matches!(verdict, Verdict::Nack { .. }) && is_told && !is_hung;
        match &verdict {
            Verdict::Stop => self.stop(),
            Verdict::Nack { detail, .. } | Verdict::Reject { detail } if !is_excused => {
                self.fail(ticket, detail.clone());
            }
            _ => {}
        }
        if self.hello.mode() == GroupMode::Log {
            let comes_again = self.partitions.finish(ticket, is_done);
            self.needs_new_stream |= comes_again && self.records_left > 0;
        } else {
            self.leases.finish(ticket, verdict, is_excused);
        }
    }

    pub(super) fn free_handler(&mut self, ticket: &Ticket, is_done: bool, now: Instant) {
        self.backlog.finish(ticket);
        if self.hello.mode() != GroupMode::Log {
            let is_hung = ticket.context.stop_reason() == Some(StopReason::ExtensionLimit);
            self.hung_count -= usize::from(is_hung);
            let record_time = (now - ticket.started_at).div_f64(ticket.offsets.len() as f64);
            self.credits.measure(is_done.then_some(record_time));
        }
    }

    /// Fires the stop signals whose time has come, and releases the records that wait in vain.
    pub(super) fn watch_jobs(&mut self, now: Instant) {
        if self.expires_at.take_if(|at| *at <= now).is_some() {
            self.signal_all(StopReason::Disconnected);
        }
        while let Some((at, ticket)) = self.next_to_hang()
            && at <= now
        {
            let ticket = Ticket::clone(ticket);
            self.hung_count += 1;
            self.leases.let_run_out(&ticket);
            ticket.context.stop(StopReason::ExtensionLimit);
            let (topic, partition, offset) = ticket.first();
            self.notices.push(Notice::ExtensionLimit {
                topic,
                partition,
                offset,
            });
        }
        for lease_id in self.leases.take_lost(now) {
            for ticket in self
                .backlog
                .running()
                .iter()
                .filter(|it| it.lease_id == lease_id)
            {
                ticket.context.stop(StopReason::Lost);
            }
        }
        if self.release_at().is_some_and(|at| at <= now) {
            self.credits.slow_down();
            for chunk in self.backlog.take_newest(self.surplus_records()) {
                self.leases.release_chunk(&chunk);
            }
        }
    }

    /// When [`Session::tick`] has something to do.
    pub(in crate::member) fn wake_at(&self) -> Option<Instant> {
        let hangs_at = self.next_to_hang().map(|(at, _)| at);
        let times = [
            self.leases.wake_at(),
            self.expires_at,
            hangs_at,
            self.release_at(),
        ];
        times.into_iter().flatten().min()
    }

    pub(super) fn signal_all(&self, reason: StopReason) {
        for ticket in self.backlog.running() {
            ticket.context.stop(reason);
        }
    }

    pub(super) fn fail(&mut self, ticket: &Ticket, detail: String) {
        let (topic, partition, offset) = ticket.first();
        if self.hello.mode() == GroupMode::Log {
            self.stop();
            self.failure.get_or_insert(Error::Unprocessed {
                topic,
                partition,
                offset,
                detail,
            });
        } else {
            self.notices.push(Notice::Failed {
                topic,
                partition,
                offset,
                detail,
            });
        }
    }

    /// The oldest job within the extension limit, and when it reaches that.
    fn next_to_hang(&self) -> Option<(Instant, &Ticket)> {
        let limit = self
            .extension_limit
            .filter(|_| self.hello.mode() != GroupMode::Log)?;
        let ticket = self.backlog.running().get(self.hung_count)?;
        Some((ticket.started_at + limit, ticket))
    }

    fn release_at(&self) -> Option<Instant> {
        let since = self.backlog.waiting_since()?;
        (self.surplus_records() > 0).then(|| since + WAIT_MAX + 2 * self.credits.far_time())
    }

    /// How many of the waiting records are better off with another member, if they do not start soon.
    fn surplus_records(&self) -> usize {
        match self.hung_count {
            0 => self.credits.adapted_records(&self.backlog),
            _ => self.backlog.waiting_records(),
        }
    }
}
