//! `kelda.v1.ProduceService`.

use std::{convert::Infallible, future, sync::Arc};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_legacy::old_form;
use kelda_proto::{
    codec::GuardedCodec,
    v1::{Acks, ProduceRequest, ProduceResponse, ProduceStreamRequest, ProduceStreamResponse},
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, body::Body};
use tower::service_fn;

use super::{
    checked::Checked,
    framing::{Requests, Single, grpc},
    produce_messages,
    produce_stream::{self, Context},
    status::{status, unimplemented},
};
use crate::{
    broker::{Cost, Producer, Proof, Quotas, Throttle},
    middleware::{Client, ReceiveBody, Received, auth::Authorizer},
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
            producer: Arc::clone(&self.producer),
            throttle: Throttle::new(&self.quotas, &client, authorizer.principal()),
            client,
            authorizer,
        };
        match request.uri().path() {
            "/kelda.v1.ProduceService/Produce" => {
                let service = service_fn(move |request| produce(context.clone(), request));
                let codec = GuardedCodec::<ProduceResponse, ProduceRequest>::default();
                let codec = Checked(codec, old_form::produce);
                async move { Ok(grpc(codec).unary(service, request.map(Single::new)).await) }
                    .boxed()
            }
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

async fn produce(
    context: Context,
    mut request: Request<ProduceRequest>,
) -> Result<Response<ProduceResponse>, Status> {
    let proof = Proof::for_name(&context.authorizer, &request.get_ref().topic).await;
    let proof = proof.map_err(|error| status(&error))?;
    let received = request.extensions_mut().remove::<Arc<Received>>();
    // Callers over plain HTTP take 2xx for stored.
    if request.get_ref().acks() == Acks::None
        && request
            .extensions()
            .get::<kelda_connect::Translated>()
            .is_some()
    {
        request.get_mut().set_acks(Acks::Quorum);
    }
    let key = produce_messages::idempotency_key(&request).map_err(|error| status(&error))?;
    let call = produce_messages::request(request.into_inner()).map_err(|error| status(&error))?;
    let admitted = context
        .throttle
        .admit(&call.topic, Cost::Produce(&call.content));
    admitted.map_err(|error| status(&error))?;
    let failed = |error| status(&proof.visibility().redact(error));
    if let Some(key) = key {
        // It keeps the request for a second attempt, so `received` stays until the end.
        let producing = context
            .producer
            .produce_once(&proof, call, &key, &context.client);
        let produced = producing.await.map_err(failed)?;
        return Ok(Response::new(produce_messages::produced(produced)));
    }
    let pending = context
        .producer
        .begin_produce(&proof, call, &context.client)
        .await;
    // From here on the broker's own limit bounds the records.
    drop(received);
    let produced = pending.map_err(failed)?.wait().await.map_err(failed)?;
    Ok(Response::new(produce_messages::produced(produced)))
}
