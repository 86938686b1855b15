//! `kelda.v1.TableService`.

mod multiplexed;

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_admission::{Client, Kind, Pool, Taken, auth::Authorizer};
use kelda_broker::{
    Broker, Error, KEYS_PAGE_BYTES_MAX, KeyReader, KeyWrite, Producer, Proof, Quotas, Tables,
    Throttle, WATCH_HEARTBEAT_INTERVAL, may,
};
use kelda_connect::Translated;
use kelda_consensus::CatalogGroup;
use kelda_proto::{
    internal::v1::KeyCondition,
    v1::{self, delete_key_request, put_key_request::Condition},
};
use prost::Message as _;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, body::Body};

use super::{
    Options,
    answers::{List, room_of},
    consume_stream::Share,
    framing::{Requests, Single, duplex, refuse_compression, single_response},
    methods::*,
    produce::{permitted, set_precheck},
    produce_decoder::{Decoder, malformed},
    produce_messages::idempotency_key,
    status::status,
};

/// A watch takes about so much memory for each of its partitions.
const PARTITION_BYTES: usize = 256;
/// Watches may have so many further partitions on average.
const PARTITIONS_PER_WATCH: usize = 16;

/// Reads and writes by key.
pub(super) struct TableApi {
    tables: Arc<Tables>,
    producer: Arc<Producer>,
    quotas: Arc<Quotas>,
    catalog: CatalogGroup,
    /// Watches have these two pools of their own, so that they never crowd out other calls.
    partitions: Arc<Pool>,
    connections: Arc<Pool>,
    stopping: CancellationToken,
}

impl TableApi {
    pub(super) fn new(broker: &Broker, stopping: &CancellationToken, options: &Options) -> Self {
        let partitions = PARTITIONS_PER_WATCH.saturating_mul(options.stack.shed.watches_max);
        let partitions = partitions.max(options.partitions_read_max);
        let connections = options.connections_max - options.connections_max / 4;
        Self {
            tables: Arc::clone(broker.tables()),
            producer: Arc::clone(broker.producer()),
            quotas: Arc::clone(broker.quotas()),
            catalog: broker.catalog().clone(),
            partitions: Pool::new(Kind::WatchedPartitions, partitions),
            connections: Pool::new(Kind::WatchingConnections, connections),
            stopping: stopping.clone(),
        }
    }

    /// Takes room for a watch, beyond its permit.
    fn admit_watch(
        &self,
        request: &Request<v1::WatchKeysRequest>,
        partitions: usize,
    ) -> Result<(Share, Arc<Taken>), Error> {
        let client = Client::of(request.extensions());
        // A watch keeps its key, and over HTTP also its headers.
        let mut bytes = request.get_ref().encoded_len();
        if request.extensions().get::<Translated>().is_some() {
            let headers = request.metadata().as_ref().iter();
            bytes += headers.fold(0, |sum, (name, it)| sum + name.as_str().len() + it.len());
        }
        let share = Share::new(&self.partitions, &client);
        fit_watch(&share, partitions, bytes)?;
        Ok((share, self.admit_connection(&client)?))
    }

    fn admit_connection(&self, client: &Arc<Client>) -> Result<Arc<Taken>, Error> {
        let connection = client.watching(&self.connections);
        connection.map_err(|_| Error::Overloaded {
            limit: "connections with watches, which --connections-max bounds",
        })
    }

    async fn put(self: Arc<Self>, request: Incoming) -> Result<http::Response<Body>, Status> {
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
        proof: Proof<may::Consume>,
        topic_id: Option<u64>,
    ) -> Result<KeyReader, Status> {
        let client = Client::of(request.extensions());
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

/// Takes the room of a watch that reads so many partitions, and keeps so many bytes of its request.
fn fit_watch(share: &Share, partitions: usize, bytes: usize) -> Result<(), Error> {
    let fitting = share.fit(partitions + bytes / PARTITION_BYTES);
    fitting.map_err(|_| Error::Overloaded {
        limit: "partitions of watches, which --watches-max bounds",
    })
}

impl TableService for TableApi {
    async fn get_key(&self, (proof, request): Call<GetKey>) -> Reply<GetKey> {
        let get = request.get_ref();
        let reader = self.reader(&request, proof, get.topic_id).await?;
        respond(reader.get(get, &room_of(&request)).await)
    }

    async fn batch_get_keys(&self, (proof, request): Call<BatchGetKeys>) -> Reply<BatchGetKeys> {
        let get = request.get_ref();
        let reader = self.reader(&request, proof, get.topic_id).await?;
        respond(reader.batch_get(get, &room_of(&request)).await)
    }

    fn put_key(self: &Arc<Self>, request: Incoming) -> Answering {
        let putting = Arc::clone(self).put(request);
        Box::pin(putting.map(|it| Ok(it.unwrap_or_else(Status::into_http))))
    }

    async fn delete_key(&self, (proof, request): Call<DeleteKey>) -> Reply<DeleteKey> {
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

    async fn list_keys(&self, (proof, request): Call<ListKeys>) -> Reply<ListKeys> {
        let list = request.get_ref();
        let reader = self.reader(&request, proof, list.topic_id).await?;
        let room = List::of_bytes(&request, KEYS_PAGE_BYTES_MAX).await;
        room.made(reader.list(list).await)
    }

    async fn list_key_revisions(
        &self,
        (proof, request): Call<ListKeyRevisions>,
    ) -> Reply<ListKeyRevisions> {
        let list = request.get_ref();
        let reader = self.reader(&request, proof, list.topic_id).await?;
        let room = List::of_bytes(&request, KEYS_PAGE_BYTES_MAX).await;
        room.made(reader.revisions(list).await)
    }

    async fn watch_keys(&self, (proof, request): Call<WatchKeys>) -> Reply<WatchKeys> {
        let (asked, failed) = (request.get_ref(), |error: Error| status(&error));
        let reader = self.reader(&request, proof, asked.topic_id).await?;
        let taken = self.admit_watch(&request, reader.partitions_of(asked));
        let taken = taken.map_err(failed)?;
        let watch = reader.watch(asked, WATCH_HEARTBEAT_INTERVAL).await;
        let watch = watch.map_err(failed)?;
        // All watches would contend for the lock of the server's token.
        let stopping = self.stopping.child_token();
        let state = Box::new((watch, room_of(&request), stopping, taken));
        let messages = stream::try_unfold(state, move |mut state| async move {
            let (watch, answer, stopping, _taken) = &mut *state;
            let next = stopping.run_until_cancelled(watch.next(answer)).await;
            let message = next.unwrap_or(Err(Error::NotReady)).map_err(failed)?;
            Ok(Some((message, state)))
        });
        Ok(Response::new(messages.boxed()))
    }

    fn multiplex_watches(self: &Arc<Self>, request: Incoming) -> Answering {
        let api = Arc::clone(self);
        let respond = move |call, requests| multiplexed::responses(api, &call, requests);
        Box::pin(duplex(request, MultiplexWatches::SHAPE, respond).map(Ok))
    }

    async fn compact_topic(&self, (proof, request): Call<CompactTopic>) -> Reply<CompactTopic> {
        let v1::CompactTopicRequest {
            topic,
            topic_id,
            accept_loss,
        } = request.get_ref();
        let room = List::of(&request, self.partition_count(topic)).await;
        room.made(self.tables.compact(&proof, *topic_id, *accept_loss).await)
    }

    async fn describe_table(&self, (proof, request): Call<DescribeTable>) -> Reply<DescribeTable> {
        let v1::DescribeTableRequest { topic, topic_id } = request.get_ref();
        let room = List::of(&request, self.partition_count(topic)).await;
        room.made(self.tables.describe(&proof, *topic_id).await)
    }
}
