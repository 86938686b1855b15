//! Lets only the nodes of this cluster in, and tells the services behind it which one calls.
//!
//! Without keys the headers prove nothing: whoever reaches the port can write them. They keep nodes of other clusters, and
//! ones that were configured wrongly, from doing harm. With keys, see `keys/`, they come from a node that has one.

use std::{
    collections::BTreeSet,
    fmt,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use http::{HeaderMap, Request, Response};
use kelda_machine::succession::succeeds;
use kelda_proto::v1::ErrorReason;
use kelda_types::{NodeId, lock::Locked as _};
use pin_project_lite::pin_project;
use tokio::sync::watch;
use tower::Service;
use tower_layer::Layer;

use super::{Keys, LoadedKey, PROBE, reply::Reply};

/// Id of the caller's cluster.
pub const CLUSTER_HEADER: &str = "kelda-cluster";
/// Id of the calling node.
pub const FROM_HEADER: &str = "kelda-from";
/// Id of the node that is meant.
pub const TO_HEADER: &str = "kelda-to";
/// Proof that the caller has a key of the cluster, if it has any.
pub const PROOF_HEADER: &str = "kelda-proof";
/// What a node proves that asks to be taken in.
pub const JOIN: &str = "join";
/// Random number of this start of the caller, in answers of the node that answers.
pub const START_HEADER: &str = "kelda-start";
/// Number of transactions that its storage had made when it started.
pub const BEGAN_HEADER: &str = "kelda-began";
/// Number of transactions that it has made by now.
pub const AGE_HEADER: &str = "kelda-age";
/// How a node hears that its cluster has removed it: the refusal ends so.
pub const REMOVED: &str = "does not belong to this cluster, or was removed";
/// The refusal for a node of the cluster that this one was recovered from.
pub const SUPERSEDED: &str = "caller belongs to the cluster that this one has replaced";
/// Why a node of release 302415a is refused: the refusal ends so.
pub const FIRST_RELEASE: &str = "runs the first release, which cannot share a cluster with this one: stop it, and start it with this version of kelda";
/// The one call of a node that does not belong to a cluster yet.
const JOIN_PATH: &str = "/kelda.internal.v1.PeerService/Join";
/// Strangers that are remembered, so that each is logged once.
const STRANGERS_MAX: usize = 100;

/// The node that calls, as an extension of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller(pub NodeId);

/// Says whether a node is known.
pub type Known = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

/// Whose port it is.
#[derive(Clone)]
pub struct PeerIdentity {
    /// The cluster.
    pub cluster_id: String,
    /// This node.
    pub node: NodeId,
    /// The other nodes.
    pub known: Known,
    /// The keys of the cluster.
    pub keys: Keys,
    /// Told of other clusters, whose nodes look for one of theirs here.
    pub others: watch::Sender<Option<String>>,
}

/// What a node of a cluster proves to another.
pub fn said(cluster_id: &str, from: NodeId, to: NodeId) -> String {
    format!("{cluster_id}: {from} to {to}")
}

impl fmt::Debug for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} of cluster {}", self.node, self.cluster_id)
    }
}

/// Makes [`IdentifyPeer`].
#[derive(Clone, Debug)]
pub(super) struct PeerIdentityLayer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    identity: PeerIdentity,
    strangers: Mutex<BTreeSet<String>>,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct IdentifyPeer<S> {
    inner: S,
    shared: Arc<Shared>,
}

impl PeerIdentityLayer {
    /// Lets in whom `identity` knows.
    pub(super) fn new(identity: PeerIdentity) -> Self {
        Self {
            shared: Arc::new(Shared {
                identity,
                strangers: Mutex::default(),
            }),
        }
    }
}

impl<S> Layer<S> for PeerIdentityLayer {
    type Service = IdentifyPeer<S>;

    fn layer(&self, inner: S) -> Self::Service {
        IdentifyPeer {
            inner,
            shared: Arc::clone(&self.shared),
        }
    }
}

impl Shared {
    fn identify<Q>(&self, request: &Request<Q>) -> Result<(Caller, Option<LoadedKey>), String> {
        let headers = request.headers();
        let PeerIdentity {
            cluster_id,
            node,
            known,
            others,
            ..
        } = &self.identity;
        let text = |name| text(headers, name);
        let cluster = text(CLUSTER_HEADER).unwrap_or_default();
        let id = |name| text(name).and_then(|id| id.parse().ok()).map(NodeId);
        if cluster != cluster_id {
            if succeeds(cluster_id, cluster) {
                return Err(SUPERSEDED.to_owned());
            }
            let call = id(FROM_HEADER).zip(id(TO_HEADER));
            let said = call.map(|(from, to)| said(cluster, from, to));
            let proven = |said: String| self.key_of(request, &said).is_ok();
            if !cluster.is_empty() && said.is_some_and(proven) {
                others.send_replace(Some(cluster.to_owned()));
            }
            return Err(format!(
                "caller belongs to another cluster, {cluster:?}: correct its --seeds"
            ));
        }
        if id(TO_HEADER) != Some(*node) {
            return Err(format!(
                "call is for another node: node #{node} has this address now"
            ));
        }
        match id(FROM_HEADER) {
            Some(from) if known(from) => {
                // That release sent no age and no proof. Its entries use other numbers for compressions, and would be stored as they come.
                if !headers.contains_key(AGE_HEADER) {
                    return Err(format!("node #{from} {FIRST_RELEASE}"));
                }
                let key = self.key_of(request, &said(cluster_id, from, *node))?;
                Ok((Caller(from), key))
            }
            Some(from) => Err(format!("node #{from} {REMOVED}")),
            None => Err("caller does not name its node".to_owned()),
        }
    }

    /// The key that the caller has shown, in its TLS handshake or otherwise by a proof.
    fn key_of<Q>(&self, request: &Request<Q>, said: &str) -> Result<Option<LoadedKey>, String> {
        if let Some(key) = request.extensions().get::<LoadedKey>() {
            return Ok(Some(key.clone()));
        }
        let proof = text(request.headers(), PROOF_HEADER);
        Ok(self.identity.keys.check(said, proof)?)
    }

    /// Checks the caller, and notes in the request who it is.
    fn admit<Q>(&self, request: &mut Request<Q>) -> Result<(), String> {
        // Who asks to be taken in has no name yet.
        if request.uri().path() == JOIN_PATH {
            return self.key_of(request, JOIN).map(drop);
        }
        let (caller, key) = self.identify(request)?;
        request.extensions_mut().insert(caller);
        if let Some(key) = key {
            request.extensions_mut().insert(key);
        }
        Ok(())
    }

    fn log_once(&self, refusal: &str) {
        let mut strangers = self.strangers.locked();
        if strangers.len() < STRANGERS_MAX && strangers.insert(refusal.to_owned()) {
            tracing::warn!(refusal, "refused a call from another node");
        }
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

impl<S, Q, B> Service<Request<Q>> for IdentifyPeer<S>
where
    S: Service<Request<Q>, Response = Response<B>>,
    B: Default,
{
    type Response = Response<B>;
    type Error = S::Error;
    type Future = IdentifyFuture<S::Future, B>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        match self.shared.admit(&mut request) {
            Ok(()) => IdentifyFuture::Call {
                future: self.inner.call(request),
            },
            Err(refusal) => {
                if text(request.headers(), PROOF_HEADER) != Some(PROBE) {
                    self.shared.log_once(&refusal);
                }
                let reply = Reply::new(ErrorReason::NotAMember, refusal);
                IdentifyFuture::Refused {
                    response: Some(reply.into_response()),
                }
            }
        }
    }
}

pin_project! {
    /// The answer of the service, or the refusal.
    #[project = Project]
    pub enum IdentifyFuture<F, B> {
        /// Let in.
        Call {
            #[pin]
            future: F
        },
        /// Not let in.
        Refused {
            response: Option<Response<B>>
        },
    }
}

impl<F, B, E> Future for IdentifyFuture<F, B>
where
    F: Future<Output = Result<Response<B>, E>>,
{
    type Output = Result<Response<B>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project() {
            Project::Call { future } => future.poll(cx),
            Project::Refused { response } => {
                let response = response.take();
                Poll::Ready(Ok(
                    response.expect("a future is not polled after it is ready")
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use tower_test::{assert_request_eq, mock};

    use super::*;

    const PATH: &str = "/kelda.internal.v1.PeerService/Raft";

    fn layer() -> PeerIdentityLayer {
        PeerIdentityLayer::new(PeerIdentity {
            cluster_id: "c1".to_owned(),
            node: NodeId(1),
            known: Arc::new(|node| node == NodeId(2)),
            keys: Keys::default(),
            others: watch::Sender::default(),
        })
    }

    fn request(path: &str, headers: &[(&'static str, &'static str)]) -> Request<()> {
        let mut request = Request::builder().uri(path).body(()).expect("a request");
        for (name, value) in headers {
            request
                .headers_mut()
                .insert(*name, HeaderValue::from_static(value));
        }
        request
    }

    const GOOD: [(&str, &str); 4] = [
        (CLUSTER_HEADER, "c1"),
        (FROM_HEADER, "2"),
        (TO_HEADER, "1"),
        (AGE_HEADER, "0"),
    ];

    #[tokio::test]
    async fn a_node_of_the_cluster_is_let_in_and_named() {
        let (mock, mut handle) = mock::pair::<Request<()>, Response<()>>();
        let mut service = layer().layer(mock);
        handle.allow(1);
        std::future::poll_fn(|cx| service.poll_ready(cx))
            .await
            .expect("ready");
        let answer = service.call(request(PATH, &GOOD));
        let (asked, respond) = handle.next_request().await.expect("it came through");
        assert_eq!(asked.extensions().get::<Caller>(), Some(&Caller(NodeId(2))));
        respond.send_response(Response::new(()));
        answer.await.expect("answered");
    }

    #[tokio::test]
    async fn strangers_are_refused_before_the_service_hears_of_them() {
        for (place, value) in [(0, "c2"), (1, "3"), (1, "x"), (2, "2")] {
            let (mock, mut handle) = mock::pair::<Request<()>, Response<()>>();
            let mut service = layer().layer(mock);
            handle.allow(1);
            std::future::poll_fn(|cx| service.poll_ready(cx))
                .await
                .expect("ready");
            let mut headers = GOOD;
            headers[place].1 = value;
            let answer = service
                .call(request(PATH, &headers))
                .await
                .expect("answered");
            // PERMISSION_DENIED
            assert_eq!(answer.headers()["grpc-status"], "7", "{headers:?}");
            drop(service);
            assert!(
                handle.next_request().await.is_none(),
                "nothing came through"
            );
        }
    }

    #[test]
    fn a_node_of_the_first_release_is_refused_and_named() {
        let without_age = request(PATH, &GOOD[..3]);
        let refusal = layer().shared.identify(&without_age).map(drop);
        assert_eq!(refusal, Err(format!("node #2 {FIRST_RELEASE}")));
    }

    #[tokio::test]
    async fn only_joining_needs_no_name() {
        let (mock, mut handle) = mock::pair::<String, Response<()>>();
        let named = tower::ServiceExt::map_request(mock, |asked: Request<()>| {
            asked.uri().path().to_owned()
        });
        let mut service = layer().layer(named);
        handle.allow(1);
        std::future::poll_fn(|cx| service.poll_ready(cx))
            .await
            .expect("ready");
        let answer = tokio::spawn(service.call(request(JOIN_PATH, &[])));
        assert_request_eq!(handle, JOIN_PATH.to_owned()).send_response(Response::new(()));
        answer.await.expect("no panic").expect("answered");
    }
}
