//! `kelda.v1.ConsumeService`.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_admission::{Answer, Client, Pool, auth::Authorizer};
use kelda_broker::{
    ConsumerGroups, Cost, Error, Fetch, Fetched, Proof, Quotas, Reader, Start, TableError,
    Throttle, may,
};
use kelda_legacy::old_form;
use kelda_proto::{
    limits::{REQUEST_BYTES_MAX, TOPIC_NAME_BYTES_MAX},
    methods::{Rpc as _, rpc},
    v1::{ConsumeRequest, FetchRequest, FetchResponse, GetRecordRequest, GetRecordResponse},
};
use kelda_storage::Damage;
use kelda_telemetry::Trace;
use kelda_types::{Offset, PartitionNumber, TopicId};
use tokio_util::sync::CancellationToken;
use tonic::{Request, body::Body};

use super::{
    answers::room_of,
    consume_stream::{self, Share},
    convert::{self, Format},
    encoded::{Encoded, FETCHED_RECORDS},
    framing::{duplex, grpc},
    legacy::is_legacy,
    measured::measured,
    methods::{Answered, Answering, ConsumeService, Incoming, respond},
    produce_decoder::malformed,
    proofs::on_name,
    records::{Outgoing, Wanted, of_matches, outgoing},
    subscribe,
    untyped::{Responses, Untyped, decode, streaming, unary},
};

/// Reads records.
///
/// Its handlers are raw, so that the records stay encoded.
pub(super) struct Consume {
    pub(super) reader: Reader,
    pub(super) quotas: Arc<Quotas>,
    pub(super) consumer_groups: Arc<ConsumerGroups>,
    pub(super) stopping: CancellationToken,
    /// What streams read.
    pub(super) partitions: Arc<Pool>,
    pub(super) unread_timeout: Duration,
}

/// The service as one client sees it. Only this has handlers, so none can miss the client's quotas.
struct ClientConsume {
    is_legacy: bool,
    authorizer: Authorizer,
    reader: Reader,
    throttle: Throttle,
    consumer_groups: Arc<ConsumerGroups>,
    stopping: CancellationToken,
    partitions: Arc<Pool>,
    unread_timeout: Duration,
}

impl Consume {
    fn for_client(&self, request: &Incoming) -> ClientConsume {
        let client = Client::of(request.extensions());
        let authorizer = Authorizer::of(request.extensions());
        ClientConsume {
            is_legacy: is_legacy(request.extensions()),
            unread_timeout: self.unread_timeout,
            throttle: Throttle::new(&self.quotas, &client, authorizer.principal()),
            authorizer,
            reader: self.reader.for_client(client),
            consumer_groups: Arc::clone(&self.consumer_groups),
            stopping: self.stopping.clone(),
            partitions: Arc::clone(&self.partitions),
        }
    }
}

impl ConsumeService for Consume {
    fn fetch(self: &Arc<Self>, request: Incoming) -> Answering {
        let service = self.for_client(&request);
        let request = measured(request, rpc::Fetch::SHAPE, REQUEST_BYTES_MAX);
        let handle = |request: Request<Bytes>| async move {
            // The decoder would skip the fields of the first release.
            old_form::fetch(request.get_ref()).map_err(malformed)?;
            let (answer, request) = (room_of(&request), decode(request)?.into_inner());
            let fetched = service.fetched(request, &answer).await;
            respond(fetched.map(Encoded::outgoing))
        };
        unary(grpc(Untyped), request, Box::new(|it| handle(it).boxed()))
    }

    fn get_record(self: &Arc<Self>, request: Incoming) -> Answering {
        let service = self.for_client(&request);
        let request = measured(request, rpc::GetRecord::SHAPE, REQUEST_BYTES_MAX);
        let handle = |request: Request<Bytes>| async move {
            let (answer, request) = (room_of(&request), decode(request)?.into_inner());
            respond(service.one(request, &answer).await.map(Encoded::outgoing))
        };
        unary(grpc(Untyped), request, Box::new(|it| handle(it).boxed()))
    }

    fn consume(self: &Arc<Self>, request: Incoming) -> Answering {
        let service = self.for_client(&request);
        let request = measured(request, rpc::Consume::SHAPE, REQUEST_BYTES_MAX);
        let handle = |request: Request<Bytes>| async move { service.open(decode(request)?).await };
        streaming(grpc(Untyped), request, Box::new(|it| handle(it).boxed()))
    }

    fn subscribe(self: &Arc<Self>, request: Incoming) -> Answering {
        self.for_client(&request).subscribe(request).map(Ok).boxed()
    }
}

impl ClientConsume {
    async fn open(self, request: Request<ConsumeRequest>) -> Answered<Responses> {
        let proof = on_name(&request, &request.get_ref().topic).await?;
        let answer = room_of(&request);
        let share = Share::new(&self.partitions, &Client::of(request.extensions()));
        let events = consume_stream::events(
            &proof,
            (self.reader, self.throttle),
            self.stopping,
            (request, self.is_legacy),
            answer,
            share,
            self.unread_timeout,
        );
        respond(events.await)
    }

    async fn subscribe(self, request: Incoming) -> ::http::Response<Body> {
        let respond = |call: Request<()>, requests| {
            subscribe::responses(
                self.consumer_groups,
                (self.reader, self.throttle),
                self.authorizer,
                self.stopping,
                requests,
                room_of(&call),
                Share::new(&self.partitions, &Client::of(call.extensions())),
            )
        };
        duplex(request, rpc::Subscribe::SHAPE, respond).await
    }

    async fn fetched(
        &self,
        mut request: FetchRequest,
        answer: &Answer,
    ) -> Result<Encoded<FetchResponse>, Error> {
        let proof = Proof::for_name(&self.authorizer, &request.topic).await?;
        let filter = std::mem::take(&mut request.filter);
        let (call, format) = convert::fetch(request)?;
        let format = format.on_port(self.is_legacy);
        let (fetched, outgoing) = self.read(&proof, call, &filter, format, answer).await?;
        let (bounds, topic_id) = (fetched.bounds, fetched.topic_id);
        Ok(Encoded {
            message: FetchResponse {
                records: Vec::new(),
                batches: outgoing.batches,
                next_offset: convert::offset(outgoing.next_offset),
                log_start_offset: convert::offset(bounds.log_start),
                end_offset: convert::offset(bounds.end),
                topic_id: topic_id.0,
                gap: fetched.gap,
                filtered: !filter.is_empty(),
                tombstone_horizon: convert::offset(bounds.tombstone_horizon),
                schema_version: self.reader.schema_version(proof.name()),
            },
            records: outgoing.records,
        })
    }

    async fn one(
        &self,
        request: GetRecordRequest,
        answer: &Answer,
    ) -> Result<Encoded<GetRecordResponse>, Error> {
        let proof = Proof::for_name(&self.authorizer, &request.topic).await?;
        let call = Fetch {
            topic: request.topic,
            partition: PartitionNumber(request.partition),
            start: Start::Offset(request.offset),
            wait_max: Duration::ZERO,
            bytes_min: 1,
            // One record is read however large it is.
            bytes_max: 0,
            room_min: 0,
            skip_damaged: false,
            tombstone_horizon: None,
            topic_id: request.topic_id.map(TopicId),
        };
        let (fetched, outgoing) = self.read(&proof, call, "", Format::Records, answer).await?;
        if outgoing.records.is_empty() {
            return Err(Error::OffsetOutOfRange {
                offset: request.offset,
                log_start: fetched.bounds.log_start,
                end: fetched.bounds.end,
            });
        }
        if outgoing.first_offset != Some(request.offset) {
            return Err(Error::Table(TableError::RecordCompacted {
                topic: proof.name().to_owned(),
                partition: PartitionNumber(request.partition),
                offset: fetched.from,
            }));
        }
        Ok(Encoded {
            message: GetRecordResponse {
                record: None,
                topic_id: fetched.topic_id.0,
                schema_version: self.reader.schema_version(proof.name()),
            },
            records: outgoing.records,
        })
    }

    async fn read(
        &self,
        proof: &Proof<may::Consume>,
        mut call: Fetch,
        filter: &str,
        format: Format,
        answer: &Answer,
    ) -> Result<(Fetched, Outgoing), Error> {
        self.throttle.admit(&call.topic, Cost::FirstRead)?;
        let portion = self.throttle.portion(&call.topic);
        call.bytes_max = call.bytes_max.min(portion.bytes as usize);
        // The name may be of any length here.
        let is_name = call.topic.len() <= TOPIC_NAME_BYTES_MAX;
        let topic = if is_name { &call.topic } else { "" };
        let span = Trace::current()
            .messaging("receive", topic)
            .with_text("messaging.destination.partition.id", &call.partition);
        let trace = span.trace();
        if !filter.is_empty() {
            let fetching = self
                .reader
                .fetch_filtered(proof, &call, filter, &self.throttle, answer)
                .boxed();
            let fetched = self
                .stopping
                .run_until_cancelled(trace.within(fetching))
                .await;
            let (fetched, matches) = fetched.ok_or(Error::NotReady)??;
            let outgoing = of_matches(&matches, format, FETCHED_RECORDS);
            // The reader has checked that they fit.
            let _ = answer.keep(&fetched.permit, outgoing.bytes());
            drop(span.with_number("messaging.batch.message_count", outgoing.amount.records));
            return Ok((fetched, outgoing));
        }
        loop {
            let fetched = tokio::select! {
                fetched = trace.clone().within(self.reader.fetch(proof, &call, answer)) => fetched?,
                // A long poll must not hold up the stop. A fetch that is dropped has changed nothing.
                () = self.stopping.cancelled() => return Err(Error::NotReady),
            };
            let _delivering = trace.span("deliver");
            let wanted = Wanted {
                format,
                from: fetched.from,
                to: Offset(u64::MAX),
                field: FETCHED_RECORDS,
                bytes_max: fetched.permit.limit(call.bytes_max),
                in_all: 0,
                records_max: portion.records,
            };
            let outgoing = outgoing(&fetched.batches, wanted, &self.reader).await;
            let outgoing = outgoing.and_then(|mut messages| messages.pop());
            let outgoing = outgoing.ok_or_else(|| Error::CorruptData {
                topic: call.topic.clone(),
                partition: call.partition,
                damage: Damage::Changed,
            })?;
            let reserved = fetched.permit.bytes().max(call.room_min);
            if let Some(larger) = format.larger_room(outgoing.bytes(), reserved) {
                call.room_min = larger;
            } else if answer.keep(&fetched.permit, outgoing.bytes()) {
                let allowed = self.throttle.deliver(&call.topic, outgoing.amount);
                allowed.map_err(|exceeded| self.throttle.refusal(exceeded))?;
                drop(span.with_number("messaging.batch.message_count", outgoing.amount.records));
                return Ok((fetched, outgoing));
            }
            // It has waited as long as its client wants, and there is something to tell.
            call.wait_max = Duration::ZERO;
        }
    }
}
