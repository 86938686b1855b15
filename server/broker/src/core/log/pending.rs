//! A pending batch: it is checked, and not answered yet. It waits in front of its partition's group, or to be sent to the
//! node that leads the partition.

use std::sync::Arc;

use bytes::Bytes;
use kelda_consensus::ProposeError;
use kelda_machine::{
    catalog::Topic,
    partition::{Outcome, Rejection},
};
use kelda_proto::{
    batch,
    internal::v1::{BatchHeader, IdempotencyStamp, KeyCondition, SessionStamp, TransactionId},
    v1,
};
use kelda_storage::Part;
use kelda_telemetry::Trace;
use kelda_types::{Offset, PartitionNumber, TopicId};
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    time::Instant,
};

use crate::{Error, timing::ROUTE_TIMEOUT};

/// A partition of one topic, and of no other that gets its name later.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) topic: String,
    pub(crate) topic_id: TopicId,
    pub(crate) number: PartitionNumber,
}

impl Key {
    pub(crate) fn new(topic: &Topic, number: PartitionNumber) -> Self {
        Self {
            topic: topic.name.clone(),
            topic_id: topic.id,
            number,
        }
    }
}

/// A batch that every reader will be able to read.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) compression: v1::Compression,
    pub(crate) crc32c: u32,
    pub(crate) records: Bytes,
    pub(crate) summary: batch::Summary,
}

impl Checked {
    /// A compressed batch counts as having values, since the caller's thread may not unpack it.
    pub(crate) fn has_only_tombstones(&self) -> bool {
        let batch = v1::RecordBatch {
            compression: self.compression.into(),
            record_count: self.summary.record_count.cast_signed(),
            crc32c: self.crc32c,
            records: self.records.clone(),
        };
        let mut has_values = false;
        let note = |record: &[u8]| has_values |= batch::value_of(record).is_some();
        self.compression == v1::Compression::None
            && batch::check_stored(&batch, &batch::Rules::default(), note).is_ok()
            && !has_values
    }

    /// The batch as a stage has it.
    pub(crate) fn staged(&self) -> (BatchHeader, Part) {
        let header = BatchHeader {
            compression: self.compression.into(),
            record_count: self.summary.record_count,
            max_timestamp_ms: self.summary.max_timestamp_ms.unwrap_or(0).max(0),
            lacks_timestamps: self.summary.timestamp_missing,
            ..BatchHeader::default()
        };
        let (bytes, crc32c) = (self.records.clone(), self.crc32c);
        (header, Part { bytes, crc32c })
    }
}

/// Where a batch was put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) base_offset: Offset,
    pub(crate) append_time_ms: i64,
    pub(crate) duplicate: bool,
}

/// Why a batch was not put anywhere, or may not have been.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Failure {
    Rejected(Rejection),
    Propose(ProposeError),
    /// On the way to the leader, or there.
    Broker(Box<Error>),
}

pub(crate) type ResponseReceiver = oneshot::Receiver<Result<Placed, Failure>>;

/// Where a produce comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// From a client: it goes to the leaders of its partitions.
    Client,
    /// From another node, which has forwarded it: it goes no further.
    Node,
}

/// A batch that waits.
pub(crate) struct Pending {
    pub(crate) batch: Checked,
    pub(crate) session: Option<SessionStamp>,
    pub(crate) expected_offset: Option<i64>,
    pub(crate) idempotency: Option<IdempotencyStamp>,
    pub(crate) key_condition: Option<KeyCondition>,
    /// The Kafka transaction whose stage takes the batch.
    pub(crate) transaction: Option<TransactionId>,
    pub(crate) schema_revision: u64,
    pub(crate) response: oneshot::Sender<Result<Placed, Failure>>,
    /// Its part of the in-flight budget, held until the response. A small batch that was joined is there twice
    /// until then: it may have to be forwarded.
    pub(crate) permit: Arc<OwnedSemaphorePermit>,
    /// Where its spans go.
    pub(crate) trace: Trace,
    /// The search for a leader ends at this time.
    pub(crate) deadline: Instant,
    pub(crate) origin: Origin,
    /// Its producer has an ack already and would never hear of a refusal, so it waits for a lock as long as that lasts.
    pub(crate) is_acked: bool,
}

impl Pending {
    /// Keeps a wait for a lock from using up the time of an acked batch. It has enough for one more wait, and a search after that.
    pub(crate) fn renew_if_acked(&mut self, now: Instant) {
        if self.is_acked {
            self.deadline = now + 2 * ROUTE_TIMEOUT;
        }
    }

    pub(crate) fn fail(self, failure: Failure) {
        self.respond(Err(failure));
    }

    pub(crate) fn respond(self, result: Result<Placed, Failure>) {
        drop(self.permit);
        // Nobody waits any more if the call was cancelled.
        let _ = self.response.send(result);
    }

    pub(crate) fn bytes(&self) -> usize {
        self.batch.records.len()
    }

    pub(crate) fn is_conditional(&self) -> bool {
        self.key_condition.is_some()
    }

    /// Whether its partition would recognise it, if it were sent twice.
    pub(crate) fn may_repeat(&self) -> bool {
        self.session.is_some() || self.idempotency.is_some()
    }

    /// Whether this node forwards it if the Raft group refuses it. Otherwise the node that sent it searches on.
    pub(crate) fn may_go_on(&self) -> bool {
        self.origin == Origin::Client
    }
}

/// The answer to a batch whose part has this outcome, and so many records in front of it.
pub(crate) fn placed(outcome: Outcome, records_before: u64) -> Result<Placed, Failure> {
    let (base_offset, append_time_ms) = match outcome {
        Outcome::Appended {
            base_offset,
            append_time_ms,
        }
        | Outcome::Duplicate {
            base_offset,
            append_time_ms,
            ..
        } => (base_offset, append_time_ms),
        // Nobody asks where a claim is.
        Outcome::Claimed => (Offset(0), 0),
        Outcome::Rejected(rejection) => return Err(Failure::Rejected(rejection)),
    };
    Ok(Placed {
        base_offset: Offset(base_offset.0 + records_before),
        append_time_ms,
        duplicate: matches!(outcome, Outcome::Duplicate { .. }),
    })
}
