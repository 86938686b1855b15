//! Transactions: appends, conditions, commits and acks that happen together or not at all.

use kelda_proto::limits::REQUEST_BYTES_MAX;
use kelda_proto::v1::transaction_service_client::TransactionServiceClient;
use kelda_proto::v1::{self, LogRecord, TransactAppend, TransactRequest, TransactResponse};
use prost::Message as _;
use tonic::Code;

use crate::append::trace;
use crate::client::{Client, MESSAGE_BYTES_MAX, Repeat};
use crate::error::Error;
use crate::topics::wire_partition;
use crate::trace::is_traced;
use crate::transport::Channel;

/// A record for a topic, which a handler of [`crate::Member::transform`] returns. For [`Client::transact`], it converts into an
/// append.
#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    pub(crate) destination: Destination,
    pub(crate) record: LogRecord,
}

/// Outputs with the same destination can share an append.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Destination {
    topic: String,
    partition: Option<u32>,
    is_json: bool,
}

impl Output {
    /// The key of the record chooses its partition. Within a trace, the record gets its `traceparent` here, and otherwise
    /// from its input.
    pub fn new(topic: impl Into<String>, mut record: LogRecord) -> Self {
        let topic = topic.into();
        trace(&topic, &mut record);
        let destination = Destination {
            topic,
            partition: None,
            is_json: false,
        };
        Output {
            destination,
            record,
        }
    }

    /// Writes the record to this partition, whatever its key is.
    #[must_use]
    pub fn partition(mut self, partition: u32) -> Self {
        self.destination.partition = Some(partition);
        self
    }

    /// Whether the value is ProtoJSON, which the broker encodes if the topic has a schema.
    #[must_use]
    pub fn json_value(mut self, is_json: bool) -> Self {
        self.destination.is_json = is_json;
        self
    }
}

impl From<Output> for TransactAppend {
    fn from(output: Output) -> Self {
        TransactAppend {
            topic: output.destination.topic,
            partition: output.destination.partition.map(wire_partition),
            json_values: output.destination.is_json,
            records: vec![output.record],
            ..TransactAppend::default()
        }
    }
}

impl Client {
    /// Appends records, commits offsets and acks records if all conditions hold: all of it, or none. A member has
    /// [`crate::Member::transform`] for this.
    ///
    /// After an unknown outcome, the call is repeated if it has an idempotency key, a commit or an ack. Without a key, such a
    /// repeat fails with the reason `AlreadySettled` if the first attempt has committed.
    ///
    /// # Errors
    /// The broker's, whose metadata `item` names the cause; [`Error::Argument`] beyond 16 MiB; [`Error::Unsupported`]. After a
    /// [retryable](Error::retryable) error, the transaction may have committed.
    pub async fn transact(&self, mut request: TransactRequest) -> Result<TransactResponse, Error> {
        for append in &mut request.appends {
            // An `Output` has had its span.
            for record in append.records.iter_mut().filter(|it| !is_traced(it)) {
                trace(&append.topic, record);
            }
        }
        self.commit(request).await
    }

    /// As [`Client::transact`], for records that must not join the current trace.
    pub(crate) async fn commit(&self, request: TransactRequest) -> Result<TransactResponse, Error> {
        if request.encoded_len() > REQUEST_BYTES_MAX {
            let advice = "a transaction has at most 16 MiB: write less at a time";
            return Err(Error::Argument { advice });
        }
        let has_inputs = !request.commits.is_empty() || !request.acks.is_empty();
        let repeat = if has_inputs || !request.idempotency_key.is_empty() {
            Repeat::Always
        } else {
            Repeat::IfRefused
        };
        let called = self.call_with(repeat, |channel| {
            let request = self.request(request.clone());
            async move { service(channel).transact(request).await }
        });
        let result = Box::pin(called).await.result;
        result.map_err(|error| explain_unimplemented(error, "transaction"))
    }

    /// Lists the transactions that have not ended, oldest first.
    pub async fn list_transactions(
        &self,
        request: v1::ListTransactionsRequest,
    ) -> Result<v1::ListTransactionsResponse, Error> {
        let called = self.call(|channel| {
            let request = self.request(request);
            async move { service(channel).list_transactions(request).await }
        });
        let result = called.await.result;
        result.map_err(|error| explain_unimplemented(error, "call"))
    }

    /// Aborts an open transaction of a Kafka producer. Any other id fails with the reason `UnknownTransaction`.
    pub async fn abort_transaction(&self, transaction_id: &str) -> Result<(), Error> {
        let called = self.call_with(Repeat::IfRefused, |channel| {
            let transaction_id = transaction_id.to_owned();
            let request = self.request(v1::AbortTransactionRequest { transaction_id });
            async move { service(channel).abort_transaction(request).await }
        });
        let result = called.await.result.map(drop);
        result.map_err(|error| explain_unimplemented(error, "call"))
    }

    /// The bare stub, on one of the connections. Its calls are not repeated.
    pub fn transaction_service(&self) -> TransactionServiceClient<Channel> {
        service(self.pool().channel())
    }
}

/// A node that lacks a service does not say what to do.
pub(crate) fn explain_unimplemented(error: Error, feature: &'static str) -> Error {
    match error.code() {
        Code::Unimplemented => Error::Unsupported { feature },
        _ => error,
    }
}

fn service(channel: Channel) -> TransactionServiceClient<Channel> {
    TransactionServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}
