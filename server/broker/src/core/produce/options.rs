//! The options of a produce: what the broker adds to the request of a client.

use kelda_proto::internal::v1::{
    ForwardRequest, IdempotencyStamp, KeyCondition, RecordSequence, TransactionId,
};

use crate::log::pending::Origin;

/// How a [`Produce`](crate::Produce) is carried out. Other crates can make only the options of a forwarded one.
#[derive(Clone, Copy, Debug)]
pub struct ProduceOptions {
    pub(super) origin: Origin,
    /// `SessionStamp.owner` of its session; 0: none.
    pub(super) session_owner: u64,
    /// `SessionStamp.records` of its session.
    pub(super) record_sequence: Option<RecordSequence>,
    /// The stamp of its idempotency key.
    pub(super) idempotency: Option<IdempotencyStamp>,
    /// Revision of the schema on the node that has checked the values and forwarded them.
    pub(super) checked_revision: Option<u64>,
    /// The condition on the key of its one record.
    pub(super) key_condition: Option<KeyCondition>,
    /// The Kafka transaction whose stage takes the batch.
    pub(super) transaction: Option<TransactionId>,
}

impl ProduceOptions {
    /// A client's produce without an owner or a key.
    pub(super) const CLIENT: Self = Self {
        origin: Origin::Client,
        session_owner: 0,
        record_sequence: None,
        idempotency: None,
        checked_revision: None,
        key_condition: None,
        transaction: None,
    };

    /// The options that another node has sent for the append at this index of its request.
    pub fn forwarded(request: &ForwardRequest, index: u64) -> Self {
        Self {
            origin: Origin::Node,
            session_owner: request.session_owners.get(&index).copied().unwrap_or(0),
            record_sequence: request.record_sequences.get(&index).copied(),
            idempotency: request.idempotency.get(&index).copied(),
            checked_revision: Some(request.schema_revisions.get(&index).copied().unwrap_or(0)),
            transaction: request.transactions.get(&index).copied(),
            key_condition: request.key_conditions.get(&index).copied(),
        }
    }
}
