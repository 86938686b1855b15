//! `kelda.v1.TransactionService`.

use std::sync::Arc;

use kelda_admission::{Client, ReceiveBody, Received};
use kelda_broker::{Broker, Error, Quotas, Throttle, Transactions};
use kelda_connect::Translated;
use kelda_proto::{
    handlers::TransactionService,
    limits::REQUEST_BYTES_MAX,
    v1::{self, transaction_service_server::TransactionServiceServer},
};
use prost::Message as _;
use tonic::{Request, Status, body::Body};
use tower::Service as _;

use super::{
    audited::audit,
    groups::{Answered, respond},
    measured::measured,
    produce::{Answering, JSON_GROWTH_MAX, serve_records},
    produce_messages::idempotency_key,
    proofs::{identified, on_cluster},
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
    pub(super) fn new(broker: &Broker) -> Arc<Self> {
        Arc::new(Self {
            transactions: Arc::clone(broker.transactions()),
            quotas: Arc::clone(broker.quotas()),
        })
    }

    pub(super) fn serve(self: &Arc<Self>, request: http::Request<ReceiveBody<Body>>) -> Answering {
        if request.uri().path() == "/kelda.v1.TransactionService/Transact" {
            let service = Arc::clone(self);
            let refuse = |error: Error| status(&error.in_item("appends[0]"));
            return serve_records::<v1::TransactRequest, v1::TransactResponse>(
                request,
                Some(APPENDS),
                refuse,
                move |request| Box::pin(async move { service.transact(request).await }),
            );
        }
        TransactionServiceServer::from_arc(Arc::clone(self))
            .max_decoding_message_size(REQUEST_BYTES_MAX)
            .call(measured(request, REQUEST_BYTES_MAX))
    }
}

impl TransactionService for TransactionApi {
    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Answered<v1::TransactResponse> {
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

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Answered<v1::ListTransactionsResponse> {
        let proof = on_cluster(&request).await?;
        respond(self.transactions.list(&proof, request.into_inner()).await)
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Answered<v1::AbortTransactionResponse> {
        audit(&request);
        let proof = on_cluster(&request).await?;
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
