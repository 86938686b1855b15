//! Finished jobs whose outputs wait for a transaction.
//!
//! One transaction is under way at a time, which keeps the order of a partition, and lets the next one fill. It needs no
//! idempotency key: the broker refuses input that is already settled.

use std::collections::{BTreeMap, HashMap, VecDeque};

use kelda_proto::v1::{
    ErrorReason, GroupMode, OffsetRange, SubscribeHello, TransactAck, TransactAppend,
    TransactCommit, TransactRequest,
};
use prost::Message as _;
use tokio::time::Instant;
use tonic::Code;

use super::backlog::Place;
use super::{Session, Ticket};
use crate::error::Error;
use crate::member::{Notice, Verdict};
use crate::transaction::Output;

/// A transaction takes no further job beyond these. No handler starts while twice as much waits.
const TRANSACTION_RECORDS: usize = 1000;
const TRANSACTION_BYTES: usize = 4 << 20;
/// An append stays well below the default limit of a batch, unless it has only one record.
const APPEND_BYTES: usize = 512 << 10;
/// Counts for each output, so that the limits of bytes also bound the number of empty records.
const OUTPUT_OVERHEAD_BYTES: usize = 32;

#[derive(Default)]
pub(super) struct Results {
    /// In the order in which their handlers have ended.
    waiting: VecDeque<Finished>,
    /// How many of them the transaction under way has.
    sent_count: usize,
    /// Most jobs of the next transaction, after a refusal.
    jobs_max: Option<usize>,
    records: usize,
    bytes: usize,
    /// After a failure, a later commit would pass records whose outputs are not stored.
    has_failed: bool,
}

struct Finished {
    ticket: Ticket,
    outputs: Vec<Output>,
    /// How many headers each has inherited from the job's trace. They are its last.
    trace_headers: Vec<usize>,
    bytes: usize,
}

impl Session {
    /// Takes the outputs of a job. Its handler is free, but its lease or partition is kept until their transaction has ended.
    pub(in crate::member) fn finish_with(
        &mut self,
        ticket: Ticket,
        outputs: Vec<Output>,
        trace_headers: Vec<usize>,
        now: Instant,
    ) {
        self.free_handler(&ticket, true, now);
        self.partitions.end_job(&ticket);
        if self.results.has_failed {
            self.leases.finish(&ticket, Verdict::Stop, false);
        } else {
            self.results.push(ticket, outputs, trace_headers);
        }
    }

    /// The next transaction, whose result MUST go to [`Session::transacted`].
    pub(in crate::member) fn transaction(&mut self) -> Option<TransactRequest> {
        let jobs = self.results.seal()?;
        Some(request(&self.hello, jobs))
    }

    /// Takes the result of the transaction. `outlasts`: its error is a refusal that the member treats as an outage.
    pub(in crate::member) fn transacted(&mut self, result: Result<(), Error>, outlasts: bool) {
        let count = std::mem::take(&mut self.results.sent_count);
        let Err(error) = result else {
            self.results.jobs_max = self.results.jobs_max.and_then(|it| it.checked_mul(2));
            return self.complete(count);
        };
        if (error.retryable() || outlasts) && self.records_left > 0 {
            self.notices.push(Notice::OutputsDelayed(error));
        } else if error.retryable() || error.is_refusal() || error.code() == Code::Unimplemented {
            self.failure.get_or_insert(error);
            self.abandon_results();
        } else if count > 1 {
            // Halving finds the job at fault, and a size that fits.
            self.results.jobs_max = Some(count / 2);
        } else if error.reason() == Some(ErrorReason::AlreadySettled) {
            self.complete(1);
        } else if (is_lost(&error) || !self.results.untrace())
            && let Some(ticket) = self.results.pop()
        {
            self.refuse(&ticket, error);
        }
    }

    fn complete(&mut self, count: usize) {
        for ticket in std::iter::from_fn(|| self.results.pop()).take(count) {
            self.partitions.transacted(&ticket);
            self.leases.forget(&ticket);
        }
    }

    fn refuse(&mut self, ticket: &Ticket, error: Error) {
        let detail = format!("its outputs were refused: {error}");
        if is_lost(&error) {
            self.leases.finish(ticket, Verdict::Stop, false);
            self.notices.push(Notice::Refused(error));
        } else if self.hello.mode() == GroupMode::Log {
            self.fail(ticket, detail);
            self.abandon_results();
        } else {
            self.leases.finish(ticket, Verdict::nack(detail), false);
            let (topic, partition, offset) = ticket.first();
            self.notices.push(Notice::OutputsRefused {
                topic,
                partition,
                offset,
                error,
            });
        }
    }

    fn abandon_results(&mut self) {
        self.stop();
        self.results.has_failed = true;
        while let Some(ticket) = self.results.pop() {
            self.leases.finish(&ticket, Verdict::Stop, false);
        }
    }
}

impl Results {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.records >= 2 * TRANSACTION_RECORDS || self.bytes >= 2 * TRANSACTION_BYTES
    }

    pub(super) fn holds(&self, place: &Place) -> bool {
        self.waiting.iter().any(|it| it.ticket.place == *place)
    }

    fn push(&mut self, ticket: Ticket, outputs: Vec<Output>, trace_headers: Vec<usize>) {
        let bytes = outputs.iter().map(size).sum();
        self.records += ticket.offsets.len();
        self.bytes += bytes;
        self.waiting.push_back(Finished {
            ticket,
            outputs,
            trace_headers,
            bytes,
        });
    }

    fn pop(&mut self) -> Option<Ticket> {
        let oldest = self.waiting.pop_front()?;
        self.records -= oldest.ticket.offsets.len();
        self.bytes -= oldest.bytes;
        Some(oldest.ticket)
    }

    /// Lets the oldest job go again without its trace, which may have broken a limit. Returns whether it had one.
    fn untrace(&mut self) -> bool {
        let Some(oldest) = self.waiting.front_mut() else {
            return false;
        };
        let added = std::mem::take(&mut oldest.trace_headers);
        for (Output { record, .. }, count) in oldest.outputs.iter_mut().zip(&added) {
            record.headers.truncate(record.headers.len() - count);
        }
        added.iter().any(|count| *count > 0)
    }

    /// Chooses the jobs of the next transaction.
    fn seal(&mut self) -> Option<&[Finished]> {
        if self.sent_count > 0 || self.is_empty() {
            return None;
        }
        let (mut records, mut bytes) = (0, 0);
        let allowed = self
            .waiting
            .iter()
            .take(self.jobs_max.unwrap_or(usize::MAX));
        let fitting = allowed.take_while(|it| {
            records += it.ticket.offsets.len();
            bytes += it.bytes;
            records <= TRANSACTION_RECORDS && bytes <= TRANSACTION_BYTES
        });
        self.sent_count = fitting.count().max(1);
        Some(&self.waiting.make_contiguous()[..self.sent_count])
    }
}

/// Whether the input is no longer this member's. That lasts, so the later jobs of its partition are refused too.
fn is_lost(error: &Error) -> bool {
    use ErrorReason::{LeaseLost, MemberFenced, SessionEnded, StaleEpoch, UnknownGroup};
    matches!(
        error.reason(),
        Some(LeaseLost | StaleEpoch | SessionEnded | MemberFenced | UnknownGroup)
    )
}

fn request(hello: &SubscribeHello, jobs: &[Finished]) -> TransactRequest {
    let mut inputs = BTreeMap::<_, Vec<i64>>::new();
    for Finished { ticket, .. } in jobs {
        let source = (&ticket.place, ticket.context.epoch(), ticket.lease_id);
        inputs.entry(source).or_default().extend(&ticket.offsets);
    }
    let mut request = TransactRequest {
        appends: appends(jobs.iter().flat_map(|it| &it.outputs)),
        ..TransactRequest::default()
    };
    for ((place, epoch, lease_id), mut offsets) in inputs {
        offsets.sort_unstable();
        let (topic, partition) = place.clone();
        let (group, resume_token) = (hello.group.clone(), hello.resume_token.clone());
        match epoch {
            Some(epoch) => request.commits.push(TransactCommit {
                group,
                topic,
                partition,
                from_offset: offsets[0],
                offset: span(&offsets).end_offset,
                epoch,
                resume_token,
                ..TransactCommit::default()
            }),
            None => request.acks.push(TransactAck {
                group,
                topic,
                partition,
                lease_id,
                ranges: offsets.chunk_by(|a, b| a + 1 == *b).map(span).collect(),
                resume_token,
            }),
        }
    }
    request
}

/// The range of one or more ascending offsets.
fn span(offsets: &[i64]) -> OffsetRange {
    OffsetRange {
        start_offset: offsets[0],
        end_offset: offsets[offsets.len() - 1] + 1,
    }
}

fn appends<'a>(outputs: impl Iterator<Item = &'a Output>) -> Vec<TransactAppend> {
    let mut appends: Vec<TransactAppend> = Vec::new();
    // The index and the size of the last append of each destination.
    let mut open = HashMap::<_, (usize, usize)>::new();
    for output in outputs {
        let added = size(output);
        match open.get_mut(&output.destination) {
            Some((index, bytes)) if *bytes + added <= APPEND_BYTES => {
                *bytes += added;
                appends[*index].records.push(output.record.clone());
            }
            _ => {
                open.insert(&output.destination, (appends.len(), added));
                appends.push(output.clone().into());
            }
        }
    }
    appends
}

fn size(output: &Output) -> usize {
    output.record.encoded_len() + OUTPUT_OVERHEAD_BYTES
}
