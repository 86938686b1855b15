//! `kelda.v1.ProduceService`.

use std::{convert::Infallible, future, sync::Arc};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::{Client, ReceiveBody, Received, auth::Authorizer, undecodable};
use kelda_broker::{Cost, Producer, Proof, Quotas, Throttle};
use kelda_connect::Translated;
use kelda_legacy::old_form;
use kelda_proto::{
    codec::GuardedCodec,
    v1::{Acks, ProduceRequest, ProduceStreamRequest, ProduceStreamResponse},
};
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status, body::Body};
use tower::service_fn;

use super::{
    framing::{Requests, Single, grpc, refuse_compression, single_response},
    legacy::is_legacy,
    produce_messages,
    produce_stream::{self, Context},
    status::{status, unimplemented},
};

/// Appends records.
///
/// Served without the generated server, whose streams keep their buffers: see `framing.rs`.
pub(super) struct Produce {
    pub(super) producer: Arc<Producer>,
    pub(super) quotas: Arc<Quotas>,
    pub(super) stopping: CancellationToken,
}

type Answering = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

impl Produce {
    pub(super) fn call(&self, request: http::Request<ReceiveBody<Body>>) -> Answering {
        let client = Client::of(request.extensions());
        let authorizer = Authorizer::of(request.extensions());
        let context = Context {
            is_legacy: is_legacy(request.extensions()),
            producer: Arc::clone(&self.producer),
            throttle: Throttle::new(&self.quotas, &client, authorizer.principal()),
            client,
            authorizer,
        };
        match request.uri().path() {
            "/kelda.v1.ProduceService/Produce" => unary(context, request),
            "/kelda.v1.ProduceService/ProduceStream" => self.stream(context, request),
            _ => future::ready(Ok(unimplemented().into_http())).boxed(),
        }
    }

    fn stream(&self, context: Context, request: http::Request<ReceiveBody<Body>>) -> Answering {
        let (head, body) = request.into_parts();
        let room = body.received();
        let requests = Requests::new(Body::new(body));
        // The hello is awaited in the stream: a client may wait for the response's headers before it says anything.
        let mut responses = Some(produce_stream::responses(
            context,
            self.stopping.clone(),
            requests,
            room,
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

fn unary(context: Context, request: http::Request<ReceiveBody<Body>>) -> Answering {
    let (head, body) = request.into_parts();
    if let Some(refusal) = refuse_compression(&head.headers) {
        return future::ready(Ok(refusal)).boxed();
    }
    let http = head.extensions.get::<Translated>().map(|_| head.headers);
    // Not that of the body, which the legacy port replaces.
    let received = head.extensions.get::<Arc<Received>>().cloned();
    let body = Body::new(Single::new(body));
    Box::pin(async move {
        let response = produce(&context, body, received, http.as_ref()).await;
        Ok(response.unwrap_or_else(Status::into_http))
    })
}

/// `http` has the headers of a caller over plain HTTP.
async fn produce(
    context: &Context,
    body: Body,
    received: Option<Arc<Received>>,
    http: Option<&http::HeaderMap>,
) -> Result<http::Response<Body>, Status> {
    let request = Requests::new(body)
        .checked_message::<ProduceRequest>(old_form::produce)
        .await?;
    let mut request = request.ok_or_else(|| undecodable("it has no message").into_status())?;
    let proof = Proof::for_name(&context.authorizer, &request.topic).await;
    let proof = proof.map_err(|error| status(&error))?;
    // Callers over plain HTTP take 2xx for stored.
    if request.acks() == Acks::None && http.is_some() {
        request.set_acks(Acks::Quorum);
    }
    let key = produce_messages::idempotency_key(&request, http).map_err(|error| status(&error))?;
    let call = produce_messages::request(request).map_err(|error| status(&error))?;
    let admitted = context
        .throttle
        .admit(&call.topic, Cost::Produce(&call.content));
    admitted.map_err(|error| status(&error))?;
    let failed = |error| status(&proof.visibility().redact(error));
    if let Some(key) = key {
        // It keeps the request for a second attempt, so `received` stays until the end.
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
    drop(received);
    let produced = pending.map_err(failed)?.wait().await.map_err(failed)?;
    Ok(single_response(&produce_messages::produced(produced)))
}
