//! `kelda.v1.ProduceService`.

use std::{future, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::{Client, auth::Authorizer};
use kelda_broker::{Content, Cost, Error, Producer, Proof, Quotas, Throttle, may};
use kelda_connect::{FieldCheck, Precheck, Translated};
use kelda_proto::{
    codec::GuardedCodec,
    limits::REQUEST_BYTES_MAX,
    v1::{Acks, ProduceRequest, ProduceStreamRequest, ProduceStreamResponse},
};
use kelda_types::access::{Operation, Resource};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, body::Body};
use tower::service_fn;

use super::{
    framing::{Requests, Single, grpc, refuse_compression, single_response},
    legacy::is_legacy,
    methods::{Answering, Incoming, ProduceService},
    produce_decoder::{Decoder, WithRecords, malformed},
    produce_messages,
    produce_stream::{self, Context},
    status::status,
};

/// Field of `PutKeyRequest`, `AddJobRequest`, `TransactAppend` and `ProduceRequest`, also in the first release.
const TOPIC: u32 = 1;
/// The binary form of a value has at most so many times the bytes of its JSON.
pub(super) const JSON_GROWTH_MAX: usize = 6;

/// Appends records.
///
/// Its handlers are raw, since tonic's streams keep their buffers: see `framing.rs`.
pub(super) struct Produce {
    pub(super) producer: Arc<Producer>,
    pub(super) quotas: Arc<Quotas>,
    pub(super) stopping: CancellationToken,
}

impl Produce {
    fn context(&self, request: &mut Incoming) -> Context {
        let client = Client::of(request.extensions());
        let authorizer = Authorizer::of(request.extensions());
        let decoder = Decoder::new(request.body().received(), request.extensions_mut().remove());
        Context {
            decoder,
            is_legacy: is_legacy(request.extensions()),
            producer: Arc::clone(&self.producer),
            throttle: Throttle::new(&self.quotas, &client, authorizer.principal()),
            client,
            authorizer,
        }
    }
}

impl ProduceService for Produce {
    fn produce(self: &Arc<Self>, mut request: Incoming) -> Answering {
        unary(self.context(&mut request), request)
    }

    fn produce_stream(self: &Arc<Self>, mut request: Incoming) -> Answering {
        let context = self.context(&mut request);
        let (head, body) = request.into_parts();
        let requests = Requests::new(Body::new(body));
        // The hello is awaited in the stream: a client may wait for the response's headers before it says anything.
        let mut responses = Some(produce_stream::responses(
            context,
            self.stopping.clone(),
            requests,
        ));
        // tonic checks the headers and encodes the responses.
        let service = service_fn(move |_| {
            let responses = responses.take().expect("tonic calls it once");
            future::ready(Ok(Response::new(responses)))
        });
        let codec = GuardedCodec::<ProduceStreamResponse, ProduceStreamRequest>::default();
        let request = http::Request::from_parts(head, Body::empty());
        let response = grpc(codec).streaming(service, request).now_or_never();
        future::ready(Ok(response.expect("nothing in it waits"))).boxed()
    }
}

fn unary(context: Context, request: Incoming) -> Answering {
    let (head, body) = request.into_parts();
    if let Some(refusal) = refuse_compression(&head.headers) {
        return future::ready(Ok(refusal)).boxed();
    }
    set_precheck(&context.authorizer, &head.extensions);
    let http = head.extensions.get::<Translated>().map(|_| head.headers);
    if http.is_some()
        && let Some(fields) = head.extensions.get::<FieldCheck>()
    {
        let (producer, authorizer) = (Arc::clone(&context.producer), context.authorizer.clone());
        fields.set(move |topic, name| {
            has_field(
                Arc::clone(&producer),
                authorizer.clone(),
                topic.to_owned(),
                name,
            )
            .boxed()
        });
    }
    let body = Body::new(Single::new(body));
    Box::pin(async move {
        let response = produce(&context, body, http.as_ref()).await;
        Ok(response.unwrap_or_else(Status::into_http))
    })
}

/// Refuses a caller over plain HTTP before its records are translated.
pub(super) fn set_precheck(authorizer: &Authorizer, extensions: &http::Extensions) {
    set_precheck_with(authorizer, extensions, |error| status(&error));
}

/// The same, where `refuse` words the refusal.
fn set_precheck_with(
    authorizer: &Authorizer,
    extensions: &http::Extensions,
    refuse: fn(Error) -> Status,
) {
    if authorizer.is_restricted()
        && let Some(precheck) = extensions.get::<Precheck>()
    {
        let authorizer = authorizer.clone();
        precheck.set(move |topic| {
            refuse_early(authorizer.clone(), topic.to_owned())
                .map(move |it| it.map_err(refuse))
                .boxed()
        });
    }
}

async fn refuse_early(authorizer: Authorizer, topic: String) -> Result<(), Error> {
    // Otherwise the handler's own check would be the second one in the audit log.
    if authorizer.allows(Operation::Produce, Resource::Topic(&topic)) {
        return Ok(());
    }
    let proof = Proof::<may::Produce>::for_name(&authorizer, &topic).await;
    proof.map(drop)
}

async fn has_field(
    producer: Arc<Producer>,
    authorizer: Authorizer,
    topic: String,
    name: &'static str,
) -> Result<bool, Status> {
    let proof = Proof::<may::Produce>::for_name(&authorizer, &topic).await;
    let proof = proof.map_err(|error| status(&error))?;
    let found = producer.has_field(&proof, name).await;
    found.map_err(|error| status(&proof.visibility().redact(error)))
}

/// Decodes a request only if the caller may produce to its topic.
pub(super) async fn permitted<M: WithRecords>(
    (decoder, authorizer, producer): (&Decoder, &Authorizer, &Producer),
    encoded: Bytes,
    is_json: fn(&M) -> bool,
) -> Result<(Proof<may::Produce>, M), Status> {
    let topic = decoder.field(&encoded, TOPIC).await?.unwrap_or_default();
    let topic = str::from_utf8(&topic).map_err(|_| malformed("its topic is not UTF-8"))?;
    let proof = Proof::for_name(authorizer, topic).await;
    let proof = proof.map_err(|error| status(&error))?;
    let length = encoded.len();
    let request: M = decoder.decode(encoded).await?;
    if is_json(&request) && producer.has_schema(&proof) {
        let converted = REQUEST_BYTES_MAX.min(JSON_GROWTH_MAX * length);
        decoder.room.add_copies(converted)?;
    }
    Ok((proof, request))
}

/// Serves a call whose handler checks the grants. The kind `Unary` would decode the records for any caller, and on the
/// thread of the connection.
///
/// If the topics are in the items of the field `list`, the first one decides: a caller who may produce to it can cause as much
/// work with a produce.
pub(super) fn serve_records<M: WithRecords, R: prost::Message + 'static>(
    request: Incoming,
    list: Option<u32>,
    refuse: fn(Error) -> Status,
    handle: impl FnOnce(Request<M>) -> BoxFuture<'static, Result<Response<R>, Status>> + Send + 'static,
) -> Answering {
    let (mut head, body) = request.into_parts();
    if let Some(refusal) = refuse_compression(&head.headers) {
        return future::ready(Ok(refusal)).boxed();
    }
    let authorizer = Authorizer::of(&head.extensions);
    set_precheck_with(&authorizer, &head.extensions, refuse);
    let decoder = Decoder::new(body.received(), None);
    head.extensions.insert(Arc::clone(&decoder.room));
    let body = Body::new(Single::new(body));
    let serving = async move {
        let encoded = Requests::new(body).encoded().await?;
        let encoded = encoded.ok_or_else(|| malformed("it has no message"))?;
        let addressed = match list {
            _ if !authorizer.is_restricted() => None,
            Some(number) => decoder.first_item(&encoded, number).await?,
            None => Some(encoded.clone()),
        };
        if let Some(addressed) = addressed {
            let topic = decoder.field(&addressed, TOPIC).await?.unwrap_or_default();
            let topic = str::from_utf8(&topic).map_err(|_| malformed("its topic is not UTF-8"))?;
            refuse_early(authorizer, topic.to_owned())
                .await
                .map_err(refuse)?;
        }
        let message: M = decoder.decode(encoded).await?;
        let response = handle(Request::from_http(http::Request::from_parts(head, message))).await?;
        Ok::<_, Status>(single_response(response.get_ref()))
    };
    Box::pin(async move { Ok(serving.await.unwrap_or_else(Status::into_http)) })
}

/// `http` has the headers of a caller over plain HTTP.
async fn produce(
    context: &Context,
    body: Body,
    http: Option<&http::HeaderMap>,
) -> Result<http::Response<Body>, Status> {
    let encoded = Requests::new(body).encoded().await?;
    let encoded = encoded.ok_or_else(|| malformed("it has no message"))?;
    let length = encoded.len();
    let caller = (&context.decoder, &context.authorizer, &*context.producer);
    let (proof, mut request) =
        permitted::<ProduceRequest>(caller, encoded, |it| it.json_values).await?;
    // Callers over plain HTTP take 2xx for stored.
    if request.acks() == Acks::None && http.is_some() {
        request.set_acks(Acks::Quorum);
    }
    let key = produce_messages::idempotency_key(&request.idempotency_key, http);
    let key = key.map_err(|error| status(&error))?;
    let call = produce_messages::request(request).map_err(|error| status(&error))?;
    // It keeps the request beside its packed form for a second attempt, so the room stays taken until the end.
    if key.is_some() && matches!(call.content, Content::Records(_)) {
        context.decoder.room.add_copies(length)?;
    }
    let admitted = context
        .throttle
        .admit(&call.topic, Cost::Produce(&call.content));
    admitted.map_err(|error| status(&error))?;
    let failed = |error| status(&proof.visibility().redact(error));
    if let Some(key) = key {
        // Boxed, so that it does not make every call larger.
        let producing = Box::pin(context.producer.produce_once(
            &proof,
            call,
            &key,
            &context.client,
        ));
        let produced = producing.await.map_err(failed)?;
        return Ok(single_response(&produce_messages::produced(produced)));
    }
    let pending = context
        .producer
        .begin_produce(&proof, call, &context.client)
        .await;
    // From here on the broker's own limit bounds the records.
    context.decoder.room.release();
    let produced = pending.map_err(failed)?.wait().await.map_err(failed)?;
    Ok(single_response(&produce_messages::produced(produced)))
}
