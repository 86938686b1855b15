//! The bookkeeping of a member: events and verdicts go in, jobs and messages come out. Time is an argument.
//!
//! Records wait in `backlog`. `partitions` decides about them in LOG mode, `leases` in a queue; the other of the two
//! stays empty. `jobs` follows the records that run, and `results` those whose outputs wait for a transaction.

mod backlog;
mod credit;
mod jobs;
mod leases;
mod partitions;
mod results;
mod settlements;

use std::collections::VecDeque;
use std::time::Duration;

use kelda_proto::limits::DELAY_MS_MAX;
use kelda_proto::v1::subscribe_request::Message;
use kelda_proto::v1::subscribe_response::Event;
use kelda_proto::v1::{
    Credit, GroupMode, GroupRecords, RecordFormat, SettleAction, SubscribeCommit, SubscribeConfirm,
    SubscribeHello, SubscribeSettle, SubscribeWelcome,
};
use tokio::time::Instant;

use super::{Member, MemberOptions, Notice, StopReason};
use crate::error::Error;
use crate::overrides;
use backlog::Backlog;
pub(super) use backlog::Ticket;
use credit::Credits;
use leases::Leases;
pub(super) use partitions::Change;
use partitions::Partitions;
use results::Results;

/// Most commits and settles on their way. Further verdicts gather meanwhile, and go in one message.
const UNCONFIRMED_MAX: usize = 4;
/// Most partitions or settlements in a message, which keeps it below the broker's limit with the longest names.
const ENTRIES_MAX: usize = 1000;
/// How many times a stopped member repeats commits that the broker could not check: a partition may have no leader for long.
const LAST_REPEATS_MAX: u32 = 3;
/// The defaults of the contract.
const SESSION_TIMEOUT_MS: i32 = 10_000;
const PROCESSING_TIMEOUT_MS: i32 = 300_000;

/// All that a member knows, across its streams.
pub(super) struct Session {
    /// For the next stream.
    hello: SubscribeHello,
    options: MemberOptions,
    backlog: Backlog,
    partitions: Partitions,
    leases: Leases,
    results: Results,
    credits: Credits,
    /// Commits and settles with their correlation ids, oldest first.
    unconfirmed: VecDeque<(u64, Message)>,
    /// How many of them were sent on this stream.
    sent_count: usize,
    correlation_id: u64,
    /// Records that handlers may still get. With 0, the member shuts down.
    records_left: usize,
    /// How many times it has repeated commits since it stopped and its last job ended.
    last_repeats: u32,
    /// How long the lease of a running job is extended.
    pub(super) extension_limit: Option<Duration>,
    /// How many of the running jobs have reached it. They are the oldest.
    hung_count: usize,
    /// Whether the handler gets the stop signal.
    pub(super) shows_signal: bool,
    /// When the broker's last event came.
    heard_at: Option<Instant>,
    /// Without a stream: when the broker may end the session.
    expires_at: Option<Instant>,
    /// A handler gave up records of a partition that has stayed. Only a new stream brings them again.
    needs_new_stream: bool,
    failure: Option<Error>,
    notices: Vec<Notice>,
    overrides: overrides::Seen,
}

impl Session {
    pub(super) fn new(mut hello: SubscribeHello, mut options: MemberOptions) -> Self {
        // Credit counts compressed bytes of batches, and so would not bound the memory.
        hello.set_format(RecordFormat::Records);
        if hello.client_version.is_empty() {
            hello.client_version = concat!("kelda-rust/", env!("CARGO_PKG_VERSION")).to_owned();
        }
        if hello.revoke_timeout_ms == 0 {
            // Older brokers take 0 for 30 seconds, and refuse more than an hour.
            hello.revoke_timeout_ms = match hello.processing_timeout_ms {
                0 => PROCESSING_TIMEOUT_MS,
                timeout_ms @ 1000..=3_600_000 => timeout_ms,
                _ => 0,
            };
        }
        let extension_limit = match hello.processing_timeout_ms {
            0 => Member::EXTENSION_LIMIT,
            timeout_ms => duration(timeout_ms.into()),
        };
        options.concurrency = options.concurrency.max(1);
        options.job_records_max = options.job_records_max.max(1);
        let records_max = options.records_max.and_then(|max| max.try_into().ok());
        Session {
            hello,
            options,
            backlog: Backlog::default(),
            partitions: Partitions::default(),
            leases: Leases::default(),
            results: Results::default(),
            credits: Credits::default(),
            unconfirmed: VecDeque::new(),
            sent_count: 0,
            correlation_id: 0,
            records_left: records_max.unwrap_or(usize::MAX),
            last_repeats: 0,
            extension_limit: Some(extension_limit),
            hung_count: 0,
            shows_signal: true,
            heard_at: None,
            expires_at: None,
            needs_new_stream: false,
            failure: None,
            notices: Vec::new(),
            overrides: overrides::Seen::default(),
        }
    }

    /// The first message of the next stream.
    pub(super) fn hello(&self) -> SubscribeHello {
        self.hello.clone()
    }

    pub(super) fn group(&self) -> &str {
        &self.hello.group
    }

    /// Names no topics in later hellos. False if that changes nothing, or if it has never joined.
    pub(super) fn forget_topics(&mut self) -> bool {
        self.heard_at.is_some() && self.hello.topics.take().is_some()
    }

    pub(super) fn needs_new_stream(&self) -> bool {
        self.needs_new_stream
    }

    /// The stream has broken.
    pub(super) fn disconnect(&mut self) {
        let timeout_ms = match self.hello.session_timeout_ms {
            0 => SESSION_TIMEOUT_MS,
            timeout_ms => timeout_ms,
        };
        self.expires_at = self.heard_at.map(|at| at + duration(timeout_ms.into()));
    }

    /// Takes an event of the broker.
    pub(super) fn take(&mut self, event: Event, now: Instant) -> Result<(), Error> {
        self.heard_at = Some(now);
        match event {
            Event::Welcome(welcome) => self.welcome(welcome),
            Event::Records(records) => self.records(records, now)?,
            Event::Assign(assign) => self.partitions.assign(assign.partitions, &mut self.backlog),
            Event::Revoke(revoke) => self.partitions.revoke(revoke.partitions, &mut self.backlog),
            Event::Confirm(confirm) => self.confirm(confirm, now)?,
            Event::Gap(gap) => {
                self.partitions.skip(&gap);
                self.notices.push(Notice::Gap(gap));
            }
            Event::Throttled(throttle) => self.notices.push(Notice::Throttled(throttle)),
            // Its interval is the pause before the repeat.
            Event::Heartbeat(_) if self.waits_to_repeat() => {
                self.last_repeats += u32::from(self.is_idle());
                self.partitions.repeat_unchecked();
            }
            Event::Heartbeat(_) | Event::Drain(_) => {}
        }
        Ok(())
    }

    /// Signals handlers, extends leases, and releases records that will not start. It MUST come before [`Session::start`].
    pub(super) fn tick(&mut self, now: Instant) {
        // Without running jobs the member is about to leave, which releases all. Before that, they could come back to it. So it
        // releases them only if it would have to extend them.
        let is_due = || self.leases.wake_at().is_some_and(|at| at <= now);
        let release_all = self.records_left == 0 && (!self.is_idle() || is_due());
        self.leases.release(now, release_all, &mut self.backlog);
        self.watch_jobs(now);
        self.leases.extend(now);
        if self.unconfirmed.is_empty() && self.has_verdicts() {
            self.credits.asked(now);
        }
    }

    /// The next message for the stream.
    pub(super) fn message(&mut self) -> Option<Message> {
        if self.sent_count == self.unconfirmed.len() && self.has_verdicts() {
            if self.unconfirmed.len() >= UNCONFIRMED_MAX {
                // Credit passes commits, which replace each other, but not settlements, which would pile up.
                let may_pass = self.partitions.has_commits();
                return may_pass.then(|| self.credit()).flatten();
            }
            if self.gathers_acks() {
                return None;
            }
            self.seal();
        }
        if let Some((_, message)) = self.unconfirmed.get(self.sent_count) {
            self.sent_count += 1;
            return Some(message.clone());
        }
        if let Some(done) = self.partitions.revoke_done(&self.results) {
            return Some(Message::RevokeDone(done));
        }
        self.credit()
    }

    /// Whether acks wait for the next confirm or credit, because more will follow. Otherwise quick handlers would use up the
    /// unconfirmed messages with one record each, and the credit would wait a round trip behind them.
    fn gathers_acks(&self) -> bool {
        let mut settlements = self.leases.settlements.iter();
        self.hello.mode() == GroupMode::Queue
            && !self.unconfirmed.is_empty()
            && self.backlog.waiting_records() > 0
            && settlements.all(|it| it.action() == SettleAction::Ack)
            && self.due_credit().is_none()
    }

    fn credit(&mut self) -> Option<Message> {
        let credit = self.due_credit()?;
        self.credits.grant(credit);
        Some(Message::Credit(credit))
    }

    fn due_credit(&self) -> Option<Credit> {
        let free_handlers = self.options.concurrency - self.backlog.running().len();
        let wanted = match self.hung_count {
            0 => usize::MAX,
            // No record should wait behind a handler that hangs.
            _ => free_handlers.saturating_mul(self.options.job_records_max),
        };
        self.credits
            .due(&self.backlog, wanted.min(self.records_left))
    }

    pub(super) fn notices(&mut self) -> impl Iterator<Item = Notice> {
        self.notices.drain(..)
    }

    pub(super) fn changes(&mut self) -> Vec<Change> {
        self.partitions.changes()
    }

    /// Starts no more jobs, and signals those that run.
    pub(super) fn stop(&mut self) {
        self.records_left = 0;
        self.signal_all(StopReason::Shutdown);
    }

    /// The session is over, with its partitions and leases.
    pub(super) fn lose_all(&mut self) {
        self.signal_all(StopReason::Lost);
        self.backlog.remove(|_| true);
        self.partitions.assign(Vec::new(), &mut self.backlog);
        self.leases = Leases::default();
        self.unconfirmed.clear();
    }

    /// Whether it has stopped, and its last job and its last transaction have ended.
    pub(super) fn is_idle(&self) -> bool {
        self.records_left == 0 && self.backlog.running().is_empty() && self.results.is_empty()
    }

    /// Whether the broker has yet to confirm a commit, an ack, a nack or a reject.
    pub(super) fn owes_results(&self) -> bool {
        let sent = self
            .unconfirmed
            .iter()
            .flat_map(|(_, message)| match message {
                Message::Settle(settle) => settle.settlements.as_slice(),
                _ => &[],
            });
        let mut settlements = sent.chain(self.leases.settlements.iter());
        settlements.any(|it| !matches!(it.action(), SettleAction::Extend | SettleAction::Release))
            || self.partitions.is_committing()
    }

    /// Whether it has stopped, and the broker has confirmed the verdicts of all jobs.
    pub(super) fn is_finished(&self) -> bool {
        self.is_idle()
            && !self.has_verdicts()
            && self.unconfirmed.is_empty()
            && !self.waits_to_repeat()
    }

    pub(super) fn result(&self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn waits_to_repeat(&self) -> bool {
        self.partitions.has_unchecked() && self.last_repeats < LAST_REPEATS_MAX
    }

    fn has_verdicts(&self) -> bool {
        self.partitions.has_commits() || !self.leases.settlements.is_empty()
    }

    /// Makes a message of the verdicts that have gathered.
    fn seal(&mut self) {
        self.correlation_id += 1;
        let correlation_id = self.correlation_id;
        let message = if self.partitions.has_commits() {
            Message::Commit(SubscribeCommit {
                correlation_id,
                offsets: self.partitions.take_commits(),
            })
        } else {
            Message::Settle(SubscribeSettle {
                correlation_id,
                settlements: self.leases.settlements.take(),
            })
        };
        self.unconfirmed.push_back((correlation_id, message));
    }

    fn welcome(&mut self, welcome: SubscribeWelcome) {
        if !welcome.resumed && !self.hello.resume_token.is_empty() {
            self.lose_all();
            self.hello.last_lease_id = 0;
            self.notices.push(Notice::SessionLost);
        }
        self.partitions.rewind(&mut self.backlog);
        self.leases.lease_ms = welcome.config.unwrap_or_default().lease_ms().into();
        self.credits = Credits::new(&self.options, welcome.mode());
        self.sent_count = 0;
        self.hello.mode = welcome.mode;
        self.hello.resume_token = welcome.resume_token;
        self.expires_at = None;
        self.needs_new_stream = false;
        self.notices.push(Notice::Joined {
            member_id: welcome.member_id,
            resumed: welcome.resumed,
        });
        for setting in welcome.overrides {
            let group = self.hello.group.clone();
            if self.overrides.add(&group, &setting) {
                self.notices.push(Notice::Overridden { group, setting });
            }
        }
    }

    fn records(&mut self, mut message: GroupRecords, now: Instant) -> Result<(), Error> {
        let mut offsets = message.records.iter().map(|record| record.offset);
        if message.partition < 0 || offsets.any(|offset| !(0..i64::MAX).contains(&offset)) {
            return Err(Error::Protocol {
                detail: "an offset or a partition is out of range",
            });
        }
        self.credits.spend(message.credit.unwrap_or_default(), now);
        if self.hello.mode() == GroupMode::Log {
            self.partitions.admit(&mut message);
        } else {
            self.hello.last_lease_id = self.hello.last_lease_id.max(message.lease_id);
            self.leases.admit(&mut message, now);
        }
        self.backlog.push(message, now);
        Ok(())
    }

    fn confirm(&mut self, confirm: SubscribeConfirm, now: Instant) -> Result<(), Error> {
        let oldest = self.unconfirmed.pop_front();
        let oldest = oldest.filter(|(id, _)| *id == confirm.correlation_id && self.sent_count > 0);
        let (_, message) = oldest.ok_or(Error::Protocol {
            detail: "a confirm is out of order",
        })?;
        self.sent_count -= 1;
        self.credits.confirmed(now);
        let outcome = confirm.outcome.unwrap_or_default();
        let error = outcome.error.map(Error::from);
        match message {
            Message::Settle(settle) => {
                for (index, settlement) in (0..).zip(&settle.settlements) {
                    let is_refused = outcome.refused_indexes.contains(&index);
                    self.leases.confirm(settlement, is_refused, now);
                }
            }
            Message::Commit(commit) => {
                // The error is that of the first. The repeat tells that of the next.
                let is_final = error.as_ref().is_some_and(|it| !it.retryable());
                let refused = outcome.refused_indexes.iter().skip(is_final.into());
                for (index, offset) in (0..).zip(&commit.offsets) {
                    let is_unchecked = refused.clone().any(|it| *it == index);
                    self.partitions.confirm(offset, is_unchecked);
                }
            }
            _ => {}
        }
        self.notices.extend(error.map(Notice::Refused));
        Ok(())
    }
}

/// A duration of a message, within bounds that any instant can add.
pub(super) fn duration(milliseconds: i64) -> Duration {
    Duration::from_millis(milliseconds.clamp(0, DELAY_MS_MAX).unsigned_abs())
}

#[cfg(test)]
mod tests;
