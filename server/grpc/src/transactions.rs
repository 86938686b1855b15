//! `kelda.v1.TransactionService`.

use std::sync::Arc;

use kelda_admission::{Client, Received};
use kelda_broker::{Broker, Error, Quotas, Throttle, Transactions};
use kelda_connect::Translated;
use kelda_proto::{limits::REQUEST_BYTES_MAX, v1};
use prost::Message as _;
use tonic::{Request, Status};

use super::{
    methods::*,
    produce::{JSON_GROWTH_MAX, serve_records},
    produce_messages::idempotency_key,
    proofs::identified,
    status::status,
};

/// Field of `TransactRequest`.
const APPENDS: u32 = 1;

/// Runs, lists and aborts transactions.
pub(super) struct TransactionApi {
    transactions: Arc<Transactions>,
    quotas: Arc<Quotas>,
}

impl TransactionApi {
    pub(super) fn new(broker: &Broker) -> Self {
        Self {
            transactions: Arc::clone(broker.transactions()),
            quotas: Arc::clone(broker.quotas()),
        }
    }

    async fn run(&self, request: Request<v1::TransactRequest>) -> Answered<v1::TransactResponse> {
        let caller = identified(&request, &[]).await?;
        let key = text_key(&request, &request.get_ref().idempotency_key)?;
        let (_, extensions, mut request) = request.into_parts();
        request.idempotency_key = key;
        if let Some(room) = extensions.get::<Arc<Received>>() {
            room.add_copies(packed_bytes(&request))?;
        }
        let client = Client::of(&extensions);
        let throttle = Throttle::new(&self.quotas, &client, caller.principal());
        respond(
            self.transactions
                .transact(&caller, &throttle, &client, request)
                .await,
        )
    }
}

impl TransactionService for TransactionApi {
    fn transact(self: &Arc<Self>, request: Incoming) -> Answering {
        let service = Arc::clone(self);
        let refuse = |error: Error| status(&error.in_item("appends[0]"));
        serve_records(request, Some(APPENDS), refuse, move |request| {
            Box::pin(async move { service.run(request).await })
        })
    }

    async fn list_transactions(
        &self,
        (proof, request): Call<ListTransactions>,
    ) -> Reply<ListTransactions> {
        respond(self.transactions.list(&proof, request.into_inner()).await)
    }

    async fn abort_transaction(
        &self,
        (proof, request): Call<AbortTransaction>,
    ) -> Reply<AbortTransaction> {
        let aborted = self
            .transactions
            .abort(&proof, &request.get_ref().transaction_id)
            .await;
        respond(aborted.map(|()| v1::AbortTransactionResponse {}))
    }
}

/// The idempotency key in this field or in the HTTP header. Empty: there is none.
pub(super) fn text_key<T>(request: &Request<T>, field: &str) -> Result<String, Status> {
    let http = request
        .extensions()
        .get::<Translated>()
        .map(|_| request.metadata().as_ref());
    let Some(key) = idempotency_key(field, http).map_err(|error| status(&error))? else {
        return Ok(String::new());
    };
    let text = String::from_utf8(key).ok().filter(|it| !it.is_empty());
    text.ok_or_else(|| {
        status(&Error::invalid(
            "idempotency_key",
            "must be UTF-8, and not empty",
        ))
    })
}

/// Memory for the packed copies of the plain records.
fn packed_bytes(request: &v1::TransactRequest) -> usize {
    let plain = request.appends.iter().filter(|it| it.batch.is_none());
    let sizes = plain.map(|it| it.encoded_len() * if it.json_values { JSON_GROWTH_MAX } else { 1 });
    REQUEST_BYTES_MAX.min(sizes.sum())
}
