//! Batches put into a command, and their answers when it has ended.

use bytes::BytesMut;
use kelda_consensus::{Group, Proposal, ProposeError, Reply};
use kelda_machine::partition::{
    Outcome, Rejection,
    stages::{StepEntry, StepOutcome},
};
use kelda_proto::{
    batch::crc32c,
    internal::v1::{BatchHeader, KeyCondition, PartitionCommand, StageGuard, partition_command},
    limits::BATCH_RECORDS_MAX,
    v1::Compression,
};
use kelda_storage::Part;
use kelda_telemetry::Span;
use kelda_types::{Offset, TopicId};

use super::queue::Taken;
use crate::{
    TableError,
    log::{
        note_history,
        pending::{Failure, Pending, placed},
    },
};

/// Uncompressed batches up to this size may be joined.
const JOIN_BYTES_MAX: usize = 16 << 10;
/// A joined batch is closed at this size.
const JOINED_BYTES: usize = 128 << 10;

/// What is proposed at a time, and in which term.
pub(super) struct Entry {
    pub(super) term: u64,
    pub(super) command: PartitionCommand,
    /// One for each batch of the command.
    pub(super) parts: Vec<Part>,
    pub(super) batches: Vec<Proposed>,
    /// Lasts until it is answered.
    pub(super) span: Span,
}

/// A batch of an entry.
pub(super) struct Proposed {
    pending: Pending,
    /// The part of the entry that it is, or is in.
    part: usize,
    /// Records of the part in front of this batch's.
    records_before: u64,
    /// Its condition has failed, so the entry lacks its records.
    is_refusal: bool,
}

/// What became of an entry.
pub(super) enum End {
    /// It was taken, or may have been. Its batches are answered, but for these, which lack one that should be in front.
    Answered(Vec<(Pending, Rejection)>),
    /// It was certainly not taken, since this node does not lead. Its batches are not answered.
    Refused(Vec<Pending>, ProposeError),
}

impl Entry {
    /// Puts batches into one command, small ones joined.
    pub(super) fn build(
        taken: Taken,
        append_time_ms: i64,
        session_bytes_max: Option<u64>,
        notes_refusals: bool,
    ) -> Self {
        if taken
            .batches
            .first()
            .is_some_and(|it| it.transaction.is_some())
        {
            return Self::staging(taken, StepEntry::new(append_time_ms, session_bytes_max));
        }
        let span = span_of(&taken.batches);
        let mut open: Vec<Open> = Vec::with_capacity(taken.batches.len());
        let mut proposed = Vec::with_capacity(taken.batches.len());
        for pending in taken.batches {
            if !open.last().is_some_and(|last| last.takes(&pending)) {
                open.push(Open::new(&pending, taken.checked_end, notes_refusals));
            }
            let part = open.len() - 1;
            let records_before = open[part].add(&pending, append_time_ms);
            proposed.push(Proposed {
                pending,
                part,
                records_before,
                is_refusal: false,
            });
        }
        for (pending, revision) in taken.refused {
            let mut refusal = Open::new(&pending, None, notes_refusals);
            refusal.header.is_refused = true;
            refusal.header.found_revision = revision.map(i64::from);
            proposed.push(Proposed {
                pending,
                part: open.len(),
                records_before: 0,
                is_refusal: true,
            });
            open.push(refusal);
        }
        let (batches, parts) = open.into_iter().map(Open::close).unzip();
        let append = partition_command::Append {
            append_time_ms,
            batches,
            session_bytes_max,
            checked_stage_number: taken.checked_stage_number,
            ..Default::default()
        };
        let command = PartitionCommand {
            command: Some(partition_command::Command::Append(append)),
        };
        Self {
            term: taken.term,
            command,
            parts,
            batches: proposed,
            span,
        }
    }

    /// Adds each batch to the stage of its Kafka transaction.
    fn staging(taken: Taken, mut entry: StepEntry<Part>) -> Self {
        let span = span_of(&taken.batches);
        let mut batches = Vec::with_capacity(taken.batches.len());
        for pending in taken.batches {
            let id = pending.transaction.expect("plain batches are split off");
            let (mut header, part) = pending.batch.staged();
            header.session.clone_from(&pending.session);
            header.schema_revision = pending.schema_revision;
            header.expected_offset = pending.expected_offset;
            entry.stage(id, StageGuard::default(), [(header, part)]);
            batches.push(Proposed {
                pending,
                part: batches.len(),
                records_before: 0,
                is_refusal: false,
            });
        }
        let (command, parts) = entry.finish();
        Self {
            term: taken.term,
            command,
            parts,
            batches,
            span,
        }
    }
}

/// The span of an entry goes into the trace of one batch, and links to the others. A trace that a client began comes first:
/// somebody is likely to look at that.
fn span_of(batches: &[Pending]) -> Span {
    let traces = || batches.iter().map(|it| &it.trace).filter(|it| it.is_on());
    let Some(parent) = traces().min_by_key(|it| !it.is_adopted()) else {
        return Span::default();
    };
    let others = traces().filter(|it| !std::ptr::eq(*it, parent));
    parent.span("propose").linked(others)
}

/// A part under construction: one batch, or several joined.
struct Open {
    header: BatchHeader,
    parts: Vec<Part>,
    bytes: usize,
    can_join: bool,
}

impl Open {
    /// An empty one that `first` may be added to.
    fn new(first: &Pending, checked_end: Option<Offset>, notes_refusals: bool) -> Self {
        let fenced = first
            .key_condition
            .filter(|_| notes_refusals && first.may_repeat());
        Self {
            header: BatchHeader {
                compression: first.batch.compression.into(),
                record_count: 0,
                max_timestamp_ms: 0,
                session: first.session.clone(),
                expected_offset: first.expected_offset,
                lost: false,
                append_time_ms: None,
                idempotency: first.idempotency,
                idempotency_keys_max: None,
                schema_revision: first.schema_revision,
                checked_end_offset: first.key_condition.and(checked_end).map(i64::from),
                lacks_timestamps: false,
                source: None,
                key_condition: fenced.map(encode_condition),
                is_refused: false,
                found_revision: None,
            },
            parts: Vec::new(),
            bytes: 0,
            can_join: first.can_join(),
        }
    }

    fn takes(&self, pending: &Pending) -> bool {
        let records =
            self.header.record_count as usize + pending.batch.summary.record_count as usize;
        self.can_join
            && pending.can_join()
            && self.bytes + pending.bytes() <= JOINED_BYTES
            && records <= BATCH_RECORDS_MAX
    }

    /// Adds a batch; returns how many records are in front of it.
    fn add(&mut self, pending: &Pending, append_time_ms: i64) -> u64 {
        let before = self.header.record_count.into();
        let summary = &pending.batch.summary;
        self.bytes += pending.bytes();
        self.header.record_count += summary.record_count;
        self.header.max_timestamp_ms = self
            .header
            .max_timestamp_ms
            .max(summary.max_timestamp_seen_ms(append_time_ms));
        self.parts.push(Part {
            bytes: pending.batch.records.clone(),
            crc32c: pending.batch.crc32c,
        });
        before
    }

    /// The encodings of two record sets behind each other are the encoding of their concatenation.
    fn close(mut self) -> (BatchHeader, Part) {
        if self.parts.len() == 1
            && let Some(only) = self.parts.pop()
        {
            return (self.header, only);
        }
        let mut joined = BytesMut::with_capacity(self.bytes);
        for part in &self.parts {
            joined.extend_from_slice(&part.bytes);
        }
        let bytes = joined.freeze();
        let crc32c = crc32c(&bytes);
        (self.header, Part { bytes, crc32c })
    }
}

/// As `BatchHeader.key_condition`.
fn encode_condition(condition: KeyCondition) -> i64 {
    match condition.revision {
        Some(revision) => (-3_i64).saturating_sub(revision),
        None => -1 - i64::from(condition.is_present),
    }
}

/// Waits until an entry is applied.
pub(super) async fn reply(raft_group: &Group, proposal: Proposal) -> Result<Reply, ProposeError> {
    tokio::select! {
        biased;
        outcome = proposal.wait() => outcome,
        // Whether it is carried out after all is known once the others can be reached. Nobody should wait for that.
        () = raft_group.left_alone() => Err(ProposeError::Indefinite),
    }
}

/// A staged batch has no offset yet, so its producer is told the one that it would get now.
fn forecast(step: StepOutcome, append_time_ms: i64) -> Outcome {
    match step {
        StepOutcome::Staged { forecast, .. } => Outcome::Appended {
            base_offset: forecast,
            append_time_ms,
        },
        StepOutcome::Rejected(rejection) => Outcome::Rejected(rejection),
        _ => Outcome::Rejected(Rejection::Malformed),
    }
}

/// Waits for what becomes of an entry, and answers its batches unless it is refused.
pub(super) async fn respond(
    (raft_group, topic): (&Group, TopicId),
    proposal: Proposal,
    batches: Vec<Proposed>,
    _span: Span,
) -> End {
    let outcomes = match reply(raft_group, proposal).await {
        Ok(Reply::Partition(outcomes)) => outcomes,
        Ok(Reply::Steps(steps)) => steps
            .into_iter()
            .map(|it| forecast(it, raft_group.now_ms()))
            .collect(),
        Ok(_) => return fail(batches, &ProposeError::Indefinite),
        Err(error) => return fail(batches, &error),
    };
    let (mut records, mut bytes) = (0, 0);
    for batch in batches.iter().filter(|it| it.pending.transaction.is_none()) {
        if let Some(Outcome::Appended { .. }) = outcomes.get(batch.part) {
            records += i64::from(batch.pending.batch.summary.record_count);
            bytes += batch.pending.bytes() as i64;
        }
    }
    note_history(raft_group, topic, [records, bytes, 0]);
    let mut gaps = Vec::new();
    for batch in batches {
        let result = match outcomes.get(batch.part) {
            Some(Outcome::Rejected(
                gap @ (Rejection::SequenceOutOfOrder { .. } | Rejection::UnknownSession),
            )) => {
                gaps.push((batch.pending, *gap));
                continue;
            }
            Some(Outcome::Rejected(Rejection::Refused { revision })) if batch.is_refusal => {
                let (revision, topic_id) = (*revision, topic);
                let mismatch = TableError::RevisionMismatch { revision, topic_id };
                Err(Failure::Broker(Box::new(mismatch.into())))
            }
            Some(outcome) => placed(*outcome, batch.records_before),
            None => Err(Failure::Propose(ProposeError::Indefinite)),
        };
        batch.pending.respond(result);
    }
    End::Answered(gaps)
}

/// The end of an entry that failed.
pub(super) fn fail(batches: Vec<Proposed>, error: &ProposeError) -> End {
    let batches = batches.into_iter().map(|batch| batch.pending);
    if matches!(error, ProposeError::NotLeader { .. }) {
        return End::Refused(batches.collect(), error.clone());
    }
    batches.for_each(|it| it.fail(Failure::Propose(error.clone())));
    End::Answered(Vec::new())
}

impl Pending {
    fn can_join(&self) -> bool {
        !self.may_repeat()
            && !self.is_conditional()
            && self.expected_offset.is_none()
            && self.batch.compression == Compression::None
            && self.bytes() <= JOIN_BYTES_MAX
    }
}
