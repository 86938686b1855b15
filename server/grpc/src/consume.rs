//! `kelda.v1.ConsumeService`.

use std::{convert::Infallible, future, sync::Arc, time::Duration};

use futures::{
    FutureExt as _,
    future::BoxFuture,
    stream::{Empty, empty},
};
use kelda_admission::{Answer, Client, Pool, ReceiveBody, auth::Authorizer};
use kelda_broker::{
    ConsumerGroups, Cost, Error, Fetch, Fetched, Proof, Quotas, Reader, Start, TableError,
    Throttle, may,
};
use kelda_legacy::old_form;
use kelda_proto::{
    limits::{REQUEST_BYTES_MAX, TOPIC_NAME_BYTES_MAX},
    shape::Shape,
    v1::{
        ConsumeRequest, ConsumeResponse, FetchRequest, FetchResponse, GetRecordRequest,
        GetRecordResponse, SubscribeRequest, SubscribeResponse,
    },
};
use kelda_storage::Damage;
use kelda_telemetry::Trace;
use kelda_types::{Offset, PartitionNumber, TopicId};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::{
    Request, Response, Status,
    body::Body,
    server::{ServerStreamingService, UnaryService},
};
use tower::service_fn;

use super::{
    answers::room_of,
    checked::Checked,
    consume_stream::{self, Share},
    convert::{self, Format},
    encoded::{Encoded, EncodedCodec, FETCHED_RECORDS},
    framing::{Requests, grpc, responses},
    legacy::is_legacy,
    measured::measured,
    proofs::on_name,
    records::{Outgoing, Wanted, of_matches, outgoing},
    status::{status, unimplemented},
    subscribe,
};

/// Reads records.
///
/// Served without the generated server, since that would want every record decoded.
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
#[derive(Clone)]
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
    pub(super) fn serve(
        &self,
        request: ::http::Request<ReceiveBody<Body>>,
    ) -> BoxFuture<'static, Result<::http::Response<Body>, Infallible>> {
        let client = Client::of(request.extensions());
        let authorizer = Authorizer::of(request.extensions());
        let service = ClientConsume {
            is_legacy: is_legacy(request.extensions()),
            unread_timeout: self.unread_timeout,
            throttle: Throttle::new(&self.quotas, &client, authorizer.principal()),
            authorizer,
            reader: self.reader.for_client(client),
            consumer_groups: Arc::clone(&self.consumer_groups),
            stopping: self.stopping.clone(),
            partitions: Arc::clone(&self.partitions),
        };
        if request.uri().path() == "/kelda.v1.ConsumeService/Subscribe" {
            return service.subscribe(request).map(Ok).boxed();
        }
        let request = measured(request, REQUEST_BYTES_MAX);
        match request.uri().path() {
            "/kelda.v1.ConsumeService/Fetch" => async move {
                let codec = EncodedCodec::<FetchResponse, FetchRequest>::default();
                let codec = Checked(codec, old_form::fetch);
                Ok(grpc(codec).unary(service, request).await)
            }
            .boxed(),
            "/kelda.v1.ConsumeService/GetRecord" => async move {
                let codec = EncodedCodec::<GetRecordResponse, GetRecordRequest>::default();
                Ok(grpc(codec).unary(service, request).await)
            }
            .boxed(),
            "/kelda.v1.ConsumeService/Consume" => async move {
                let codec = EncodedCodec::<ConsumeResponse, ConsumeRequest>::default();
                let (sender, mut body) = mpsc::channel(1);
                let response = grpc(codec)
                    .server_streaming(Opening(service, sender), request)
                    .await;
                Ok(response.map(|refusal| body.try_recv().unwrap_or(refusal)))
            }
            .boxed(),
            _ => future::ready(Ok(unimplemented().into_http())).boxed(),
        }
    }
}

impl UnaryService<FetchRequest> for ClientConsume {
    type Response = Encoded<FetchResponse>;
    type Future = BoxFuture<'static, Result<Response<Self::Response>, Status>>;

    fn call(&mut self, request: Request<FetchRequest>) -> Self::Future {
        let service = self.clone();
        async move {
            let answer = room_of(&request);
            let fetched = service.fetched(request.into_inner(), &answer).await;
            fetched.map(Response::new).map_err(|error| status(&error))
        }
        .boxed()
    }
}

impl UnaryService<GetRecordRequest> for ClientConsume {
    type Response = Encoded<GetRecordResponse>;
    type Future = BoxFuture<'static, Result<Response<Self::Response>, Status>>;

    fn call(&mut self, request: Request<GetRecordRequest>) -> Self::Future {
        let service = self.clone();
        async move {
            let answer = room_of(&request);
            let found = service.one(request.into_inner(), &answer).await;
            found.map(Response::new).map_err(|error| status(&error))
        }
        .boxed()
    }
}

/// Opens a consume stream for tonic, which decodes the request and makes the headers. The body goes past it to the sender,
/// see `framing.rs`.
struct Opening(ClientConsume, mpsc::Sender<Body>);

impl ServerStreamingService<ConsumeRequest> for Opening {
    type Response = Encoded<ConsumeResponse>;
    type ResponseStream = Empty<Result<Self::Response, Status>>;
    type Future = BoxFuture<'static, Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<ConsumeRequest>) -> Self::Future {
        let (
            ClientConsume {
                reader,
                throttle,
                stopping,
                partitions,
                unread_timeout,
                is_legacy,
                ..
            },
            body,
        ) = (self.0.clone(), self.1.clone());
        async move {
            let proof = on_name(&request, &request.get_ref().topic).await?;
            let answer = room_of(&request);
            let share = Share::new(&partitions, &Client::of(request.extensions()));
            let events = consume_stream::events(
                &proof,
                (reader, throttle),
                stopping,
                (request, is_legacy),
                answer,
                share,
                unread_timeout,
            )
            .await;
            let messages = events.map_err(|error| status(&error))?;
            // It has room for the one.
            let _ = body.try_send(responses(messages));
            Ok(Response::new(empty()))
        }
        .boxed()
    }
}

impl ClientConsume {
    /// tonic checks the request's headers and makes those of the response; both bodies go past it, see `framing.rs`. The hello is
    /// awaited in the stream: a client may wait for the headers before it says anything.
    async fn subscribe(
        self,
        request: ::http::Request<ReceiveBody<Body>>,
    ) -> ::http::Response<Body> {
        let (head, body) = request.into_parts();
        let (room, shape) = (body.received(), Shape::of_method(head.uri.path()));
        let mut accepted = None;
        let service = service_fn(|request: Request<_>| {
            accepted = Some((room_of(&request), Client::of(request.extensions())));
            future::ready(Ok(Response::new(empty())))
        });
        let codec = EncodedCodec::<SubscribeResponse, SubscribeRequest>::default();
        let response = grpc(codec)
            .streaming(service, ::http::Request::from_parts(head, Body::empty()))
            .await;
        let Some((answer, client)) = accepted else {
            return response;
        };
        let (requests, share) = (
            Requests::new(Body::new(body)).counted(room, shape),
            Share::new(&self.partitions, &client),
        );
        response.map(|_| {
            responses(subscribe::responses(
                self.consumer_groups,
                (self.reader, self.throttle),
                self.authorizer,
                self.stopping,
                requests,
                answer,
                share,
            ))
        })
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
