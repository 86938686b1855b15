//! `kelda.v1.TableService`.

use std::sync::Arc;

use futures::{
    FutureExt as _, StreamExt as _,
    stream::{self, BoxStream},
};
use kelda_admission::{Client, Pool, ReceiveBody, auth::Authorizer};
use kelda_broker::{
    Broker, Error, KEYS_PAGE_BYTES_MAX, KeyReader, KeyWrite, Producer, Proof, Quotas, Tables,
    Throttle, may,
};
use kelda_connect::Translated;
use kelda_consensus::CatalogGroup;
use kelda_proto::{
    internal::v1::KeyCondition,
    limits::REQUEST_BYTES_MAX,
    v1::{
        self, delete_key_request, put_key_request::Condition,
        table_service_server::TableServiceServer,
    },
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, body::Body};
use tower::Service as _;

use super::{
    answers::{List, room_of},
    audited::audit,
    consume::Consume,
    consume_stream::Share,
    framing::{Requests, Single, refuse_compression, single_response},
    groups::{Answered, respond},
    measured::measured,
    produce::{Answering, permitted, set_precheck},
    produce_decoder::{Decoder, malformed},
    produce_messages::idempotency_key,
    proofs::on_name,
    status::{status, unimplemented},
};

/// Reads and writes by key.
pub(super) struct TableApi {
    tables: Arc<Tables>,
    producer: Arc<Producer>,
    quotas: Arc<Quotas>,
    catalog: CatalogGroup,
    partitions: Arc<Pool>,
    stopping: CancellationToken,
}

impl TableApi {
    /// Its watches share the limits of the streams of `consume`.
    pub(super) fn new(broker: &Broker, consume: &Consume) -> Self {
        Self {
            tables: Arc::clone(broker.tables()),
            producer: Arc::clone(broker.producer()),
            quotas: Arc::clone(broker.quotas()),
            catalog: broker.catalog().clone(),
            partitions: Arc::clone(&consume.partitions),
            stopping: consume.stopping.clone(),
        }
    }

    pub(super) fn serve(self: &Arc<Self>, request: http::Request<ReceiveBody<Body>>) -> Answering {
        let service = Arc::clone(self);
        if request.uri().path() == "/kelda.v1.TableService/PutKey" {
            let putting = service.put(request);
            return putting
                .map(|it| Ok(it.unwrap_or_else(Status::into_http)))
                .boxed();
        }
        TableServiceServer::from_arc(service)
            .max_decoding_message_size(REQUEST_BYTES_MAX)
            .call(measured(request, REQUEST_BYTES_MAX))
    }

    /// The generated server would decode the record before the grant is checked.
    async fn put(
        self: Arc<Self>,
        request: http::Request<ReceiveBody<Body>>,
    ) -> Result<http::Response<Body>, Status> {
        let (head, body) = request.into_parts();
        if let Some(refusal) = refuse_compression(&head.headers) {
            return Ok(refusal);
        }
        let authorizer = Authorizer::of(&head.extensions);
        set_precheck(&authorizer, &head.extensions);
        let decoder = Decoder::new(body.received(), None);
        let encoded = Requests::new(Body::new(Single::new(body)))
            .encoded()
            .await?;
        let encoded = encoded.ok_or_else(|| malformed("it has no message"))?;
        let caller = (&decoder, &authorizer, &*self.producer);
        let (proof, put) =
            permitted::<v1::PutKeyRequest>(caller, encoded, |it| it.json_value).await?;
        let request = Request::from_http(http::Request::from_parts(head, put));
        let written = self.write(proof, request, false).await?;
        Ok(single_response(written.get_ref()))
    }

    async fn reader<T>(
        &self,
        request: &Request<T>,
        topic: &str,
        topic_id: Option<u64>,
    ) -> Result<KeyReader, Status> {
        let (proof, client) = (
            on_name(request, topic).await?,
            Client::of(request.extensions()),
        );
        let throttle = Throttle::new(&self.quotas, &client, proof.principal());
        let reader = self.tables.key_reader(proof, topic_id, client, throttle);
        reader.await.map_err(|error| status(&error))
    }

    async fn write(
        &self,
        proof: Proof<may::Produce>,
        request: Request<v1::PutKeyRequest>,
        is_delete: bool,
    ) -> Answered<v1::PutKeyResponse> {
        let (metadata, extensions, put) = request.into_parts();
        let http = extensions
            .get::<Translated>()
            .map(|_| metadata.into_headers());
        let once = idempotency_key(&put.idempotency_key, http.as_ref());
        let write = KeyWrite {
            idempotency_key: once.map_err(|error| status(&error))?,
            record: v1::LogRecord {
                key: put.key,
                value: (!is_delete).then_some(put.value),
                headers: put.headers,
                ttl_ms: put.ttl_ms,
                ..v1::LogRecord::default()
            },
            json_value: put.json_value,
            condition: put.condition.and_then(condition),
            writer: put.writer,
            topic_id: put.topic_id,
        };
        let client = Client::of(&extensions);
        let throttle = Throttle::new(&self.quotas, &client, proof.principal());
        let written = self.tables.write(&proof, write, &client, &throttle).await;
        respond(written.map_err(|error| proof.visibility().redact(error)))
    }

    fn partition_count(&self, topic: &str) -> usize {
        self.catalog
            .view()
            .topic(topic)
            .map_or(0, |it| it.partitions.len())
    }
}

fn condition(given: Condition) -> Option<KeyCondition> {
    let (is_present, revision) = match given {
        Condition::IfRevision(revision) => (true, Some(revision)),
        Condition::IfPresent(true) => (true, None),
        Condition::IfAbsent(true) => (false, None),
        Condition::IfPresent(false) | Condition::IfAbsent(false) => return None,
    };
    Some(KeyCondition {
        is_present,
        revision,
    })
}

impl kelda_proto::handlers::TableService for TableApi {
    async fn get_key(&self, request: Request<v1::GetKeyRequest>) -> Answered<v1::GetKeyResponse> {
        let get = request.get_ref();
        let reader = self.reader(&request, &get.topic, get.topic_id).await?;
        respond(reader.get(get, &room_of(&request)).await)
    }

    async fn batch_get_keys(
        &self,
        request: Request<v1::BatchGetKeysRequest>,
    ) -> Answered<v1::BatchGetKeysResponse> {
        let get = request.get_ref();
        let reader = self.reader(&request, &get.topic, get.topic_id).await?;
        respond(reader.batch_get(get, &room_of(&request)).await)
    }

    /// [`TableApi::serve`] takes these calls.
    async fn put_key(&self, _: Request<v1::PutKeyRequest>) -> Answered<v1::PutKeyResponse> {
        Err(unimplemented())
    }

    async fn delete_key(
        &self,
        request: Request<v1::DeleteKeyRequest>,
    ) -> Answered<v1::DeleteKeyResponse> {
        let proof = on_name(&request, &request.get_ref().topic).await?;
        let request = request.map(|delete| v1::PutKeyRequest {
            topic: delete.topic,
            key: delete.key,
            condition: delete.condition.map(|given| match given {
                delete_key_request::Condition::IfRevision(it) => Condition::IfRevision(it),
                delete_key_request::Condition::IfPresent(it) => Condition::IfPresent(it),
            }),
            idempotency_key: delete.idempotency_key,
            writer: delete.writer,
            topic_id: delete.topic_id,
            ..v1::PutKeyRequest::default()
        });
        let written = self.write(proof, request, true).await?;
        Ok(written.map(|it| v1::DeleteKeyResponse {
            revision: it.revision,
            partition: it.partition,
            duplicate: it.duplicate,
            topic_id: it.topic_id,
        }))
    }

    async fn list_keys(
        &self,
        request: Request<v1::ListKeysRequest>,
    ) -> Answered<v1::ListKeysResponse> {
        let list = request.get_ref();
        let reader = self.reader(&request, &list.topic, list.topic_id).await?;
        let room = List::of_bytes(&request, KEYS_PAGE_BYTES_MAX).await;
        room.made(reader.list(list).await)
    }

    async fn list_key_revisions(
        &self,
        request: Request<v1::ListKeyRevisionsRequest>,
    ) -> Answered<v1::ListKeyRevisionsResponse> {
        let list = request.get_ref();
        let reader = self.reader(&request, &list.topic, list.topic_id).await?;
        let room = List::of_bytes(&request, KEYS_PAGE_BYTES_MAX).await;
        room.made(reader.revisions(list).await)
    }

    type WatchKeysStream = BoxStream<'static, Result<v1::WatchKeysResponse, Status>>;

    async fn watch_keys(
        &self,
        request: Request<v1::WatchKeysRequest>,
    ) -> Answered<Self::WatchKeysStream> {
        let (asked, failed) = (request.get_ref(), |error: Error| status(&error));
        let reader = self.reader(&request, &asked.topic, asked.topic_id).await?;
        let share = Share::new(&self.partitions, &Client::of(request.extensions()));
        share.fit(reader.partitions_of(asked)).map_err(failed)?;
        let watch = reader.watch(asked).await.map_err(failed)?;
        let state = (watch, room_of(&request), self.stopping.clone(), share);
        let messages = stream::try_unfold(state, move |mut state| async move {
            let (watch, answer, stopping, _share) = &mut state;
            let next = stopping.run_until_cancelled(watch.next(answer)).await;
            let message = next.unwrap_or(Err(Error::NotReady)).map_err(failed)?;
            Ok(Some((message, state)))
        });
        Ok(Response::new(messages.boxed()))
    }

    async fn compact_topic(
        &self,
        request: Request<v1::CompactTopicRequest>,
    ) -> Answered<v1::CompactTopicResponse> {
        audit(&request);
        let v1::CompactTopicRequest { topic, topic_id } = request.get_ref();
        let proof = on_name(&request, topic).await?;
        let room = List::of(&request, self.partition_count(topic)).await;
        room.made(self.tables.compact(&proof, *topic_id).await)
    }

    async fn describe_table(
        &self,
        request: Request<v1::DescribeTableRequest>,
    ) -> Answered<v1::DescribeTableResponse> {
        let v1::DescribeTableRequest { topic, topic_id } = request.get_ref();
        let proof = on_name(&request, topic).await?;
        let room = List::of(&request, self.partition_count(topic)).await;
        room.made(self.tables.describe(&proof, *topic_id).await)
    }
}
