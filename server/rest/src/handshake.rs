//! `OPTIONS /topics/TOPIC`: a sender of CloudEvents asks whether the URL wants its requests.
//!
//! The handshake keeps strangers from pointing a sender at a node. So the node agrees only if the caller may produce to the topic,
//! or if the operator has named the sender. It never calls `WebHook-Request-Callback`.

use http::{HeaderValue, Response, header};
use kelda_connect::refusal;
use kelda_proto::v1::{
    ErrorReason, ProduceHello, ProduceStreamRequest, produce_stream_request::Message,
};
use tonic::{Status, body::Body};

use crate::{
    call::{Caller, unexpected},
    route::TOPIC_METHODS,
    status,
};

/// Has the DNS name of a sender of webhooks.
pub const SENDER_HEADER: &str = "webhook-request-origin";

/// Its first message checks the permission and the topic, and stores nothing.
const PRODUCE_STREAM: &str = "/kelda.v1.ProduceService/ProduceStream";
const NO_CREDENTIALS: &str = "the handshake has no credentials: add access_token=TOKEN to the webhook's URL, or add the \
                              sender's origin, as https://NAME, to --allowed-origins";

/// Among the extensions of a request whose [`SENDER_HEADER`] the operator has allowed.
#[derive(Clone, Copy, Debug)]
pub struct AllowedSender;

/// A sender's request for consent.
#[derive(Debug)]
pub(crate) struct Handshake {
    pub(crate) topic: String,
    pub(crate) sender: HeaderValue,
}

impl Handshake {
    pub(crate) async fn run(self, caller: Caller) -> Result<Response<Body>, Status> {
        let is_allowed = caller.head.extensions.get::<AllowedSender>().is_some();
        match try_topic(caller, self.topic).await {
            // A sender need not show its credentials before it delivers.
            Err(status) if status::reason(&status) == ErrorReason::CredentialsMissing => {
                if !is_allowed {
                    let reason = ErrorReason::CredentialsMissing;
                    return Err(refusal(reason, NO_CREDENTIALS, &[]));
                }
            }
            outcome => outcome?,
        }
        let mut response = options(TOPIC_METHODS);
        let headers = response.headers_mut();
        headers.insert("webhook-allowed-origin", self.sender);
        // Quotas may change at any time, and 429 tells the sender of them.
        headers.insert("webhook-allowed-rate", HeaderValue::from_static("*"));
        Ok(response)
    }
}

/// The response to `OPTIONS` on a route with these methods.
pub(crate) fn options(allowed: &'static str) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    let allowed = HeaderValue::from_static(allowed);
    response.headers_mut().insert(header::ALLOW, allowed);
    response
}

/// Fails as a produce to this topic would, and stores nothing.
pub(crate) async fn try_topic(caller: Caller, topic: String) -> Result<(), Status> {
    let hello = ProduceHello {
        topic,
        without_sequences: true,
        ..ProduceHello::default()
    };
    let request = ProduceStreamRequest {
        message: Some(Message::Hello(hello)),
    };
    let mut messages = caller.open(PRODUCE_STREAM, &request).await?;
    messages.next().await?.ok_or_else(unexpected)?;
    while messages.next().await?.is_some() {}
    Ok(())
}
