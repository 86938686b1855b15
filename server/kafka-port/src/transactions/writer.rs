//! Calls a writer, and chooses Kafka's code for each of its refusals.

use kelda_kafka::{Api, ErrorCode};
use kelda_machine::transaction::writers::{ID_BYTES_MAX, PARTICIPANTS_MAX};
use kelda_proto::internal::v1::{
    TransactionId, WriterProducer, WriterRefusal as Refusal, WriterResponse, WriterScope,
    writer_request::Action,
};
use kelda_types::{PartitionNumber, TopicId};

use crate::{Call, Failure};

/// A transactional id, and the producer that a request claims to come from.
pub(crate) struct Writer<'a> {
    call: &'a Call,
    transactional_id: &'a str,
    producer: Option<WriterProducer>,
}

/// A transaction that was open a moment ago. If it has ended since, its participants drop a late stage.
pub(crate) struct OpenTransaction {
    id: TransactionId,
    scope: WriterScope,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(call: &'a Call, transactional_id: &'a str, id: i64, epoch: i16) -> Self {
        let epoch = epoch.into();
        let producer = (id >= 0).then_some(WriterProducer { id, epoch });
        Self {
            call,
            transactional_id,
            producer,
        }
    }

    /// Fails if the producer is fenced, or has no open transaction.
    pub(crate) async fn open_transaction(&self) -> Result<OpenTransaction, Failure> {
        let transaction = self
            .act(Action::Check(true))
            .await?
            .transaction
            .unwrap_or_default();
        Ok(OpenTransaction {
            id: transaction.id.unwrap_or_default(),
            scope: transaction.scope.unwrap_or_default(),
        })
    }

    pub(super) async fn act(&self, action: Action) -> Result<WriterResponse, Failure> {
        let (call, name) = (self.call, self.transactional_id);
        if !(1..=ID_BYTES_MAX).contains(&name.len()) {
            let message = format!(
                "transactional.id has {} bytes: give it 1 to {ID_BYTES_MAX}",
                name.len()
            );
            return Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
        }
        // A client waits for these responses. So if its connection goes on afterwards, it has not left that connection.
        let is_awaited = matches!(action, Action::Add(_) | Action::End(_));
        let writers = call.port.broker.writers();
        let response = writers
            .call(&call.authorizer, name, self.producer, action)
            .await;
        let response = response.map_err(|error| call.failed(error))?;
        let transaction = response.transaction.as_ref().and_then(|it| it.id);
        if let Some((producer, id)) = self.producer.zip(transaction).filter(|_| is_awaited) {
            call.connection.transactions.note(producer.id, id);
        }
        self.failure(response.refusal()).map_or(Ok(response), Err)
    }

    fn failure(&self, refusal: Refusal) -> Option<Failure> {
        let (code, cause) = match refusal {
            Refusal::Unspecified => return None,
            Refusal::UnknownProducer => (
                ErrorCode::INVALID_PRODUCER_ID_MAPPING,
                "does not have this producer: start a new one",
            ),
            Refusal::Fenced => (
                self.fenced(),
                "has a newer producer: close this one, or give each its own id",
            ),
            // Some clients recover from this code, but none from PRODUCER_FENCED.
            Refusal::Expired => (
                ErrorCode::INVALID_PRODUCER_EPOCH,
                "has lost its transaction to its timeout or an operator: abort it; if that recurs, raise transaction.timeout.ms",
            ),
            Refusal::NotOpen => (
                ErrorCode::INVALID_TXN_STATE,
                "has no open transaction: begin one",
            ),
            // Clients retry it on the same connection.
            Refusal::Ambiguous => (
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
                "has begun its transaction on another connection: repeat the request if it is meant for that one",
            ),
            Refusal::TooLarge => (
                ErrorCode::POLICY_VIOLATION,
                &*format!(
                    "would have over {PARTICIPANTS_MAX} partitions and consumer groups in its transaction: commit more often"
                ),
            ),
            Refusal::Full => (
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
                "must wait until other transactions end: keep fewer open",
            ),
        };
        let message = format!("transactional.id {:?} {cause}", self.transactional_id);
        Some(self.call.refuse(code, message))
    }

    fn fenced(&self) -> ErrorCode {
        match (self.call.header.api, self.call.header.version) {
            (Api::InitProducerId, 4..)
            | (Api::AddPartitionsToTxn | Api::AddOffsetsToTxn | Api::EndTxn, 2..) => {
                ErrorCode::PRODUCER_FENCED
            }
            _ => ErrorCode::INVALID_PRODUCER_EPOCH,
        }
    }
}

impl OpenTransaction {
    /// Its id, if its commit would publish a stage of this partition.
    pub(crate) fn for_partition(
        &self,
        call: &Call,
        topic: TopicId,
        partition: PartitionNumber,
    ) -> Result<TransactionId, Failure> {
        match self.scope.topics.get(&topic.0) {
            Some(topic) if topic.partitions.binary_search(&partition.0).is_ok() => Ok(self.id),
            _ => {
                let message = "the partition was not added to the transaction, or its topic was replaced since: abort the transaction";
                Err(call.refuse(ErrorCode::INVALID_TXN_STATE, message))
            }
        }
    }

    /// Its id, if its commit would publish a stage of this consumer group.
    pub(crate) fn for_group(&self, call: &Call, group: &str) -> Result<TransactionId, Failure> {
        if self.scope.groups.iter().any(|it| it == group) {
            return Ok(self.id);
        }
        let message = format!(
            "consumer group {group} was not added to the transaction: send AddOffsetsToTxn first"
        );
        Err(call.refuse(ErrorCode::INVALID_TXN_STATE, message))
    }
}
