//! Every stack of layers, one layer a line, outermost first.

use std::{sync::Arc, time::Duration};

use http::{Extensions, HeaderName};
use tonic_web::{GrpcWebLayer, GrpcWebService};
use tower::ServiceBuilder;
use tower_http::cors::{self, Cors, CorsLayer};

use super::{
    BrowserConfig, DeadlineConfig, Limiter, Methods, PeerRates, ShedConfig,
    answer::{AnswerLayer, LimitAnswers},
    auth::{Authenticate, AuthenticatePages, Authenticator, CutOff},
    deadline::{DeadlineLayer, EnforceDeadline},
    foreign_errors::{ForeignErrors, ForeignErrorsLayer},
    observe::{Observe, ObserveLayer},
    observe_events::{ObserveEvents, ObserveEventsLayer},
    peer_caps::{CapPeers, PeerCapsLayer},
    peer_identity::{IdentifyPeer, PeerIdentity, PeerIdentityLayer},
    quota::{LimitRate, QuotaLayer},
    receive::{LimitReceived, ReceiveLayer, Received},
    shed::{ShedLayer, ShedLoad},
    shed_events::{ShedEvents, ShedEventsLayer},
    validate::{ValidateEvents, ValidateLayer},
};
use crate::telemetry::Metrics;

/// Headers that a script in a browser may read besides those that it may always read.
const EXPOSED_HEADERS: [HeaderName; 3] = [
    HeaderName::from_static("grpc-status"),
    HeaderName::from_static("grpc-message"),
    HeaderName::from_static("grpc-status-details-bin"),
];

/// What the layers of the client stack are told.
#[derive(Clone, Copy, Debug)]
pub struct ClientConfig {
    /// Deadlines.
    pub deadline: DeadlineConfig,
    /// Overload limits.
    pub shed: ShedConfig,
    /// Bytes of requests that may be on their way in. Default 256 MiB.
    pub receive_bytes_max: usize,
    /// Bytes of answers that may be on their way out. Default 256 MiB.
    pub answer_bytes_max: usize,
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            deadline: DeadlineConfig::default(),
            shed: ShedConfig::default(),
            receive_bytes_max: 256 << 20,
            answer_bytes_max: 256 << 20,
        }
    }
}

/// A service in the client stack.
pub type Client<S> = Observe<EnforceDeadline<Authenticate<Limited<ForeignErrors<CutOff<S>>>>>>;

type Limited<S> = LimitRate<ShedLoad<LimitReceived<LimitAnswers<S>>>>;

/// A service in the client stack as browsers reach it.
pub type Web<S> = LimitAnswers<Cors<GrpcWebService<Client<S>>>>;

/// Pages in the client stack.
pub type Pages<S> = AuthenticatePages<ShedLoad<LimitAnswers<S>>>;

/// The stack around what clients call. Clones share their limits.
#[derive(Clone, Debug)]
pub struct ClientStack {
    methods: Arc<Methods>,
    observe: ObserveLayer,
    deadline: DeadlineLayer,
    authenticator: Option<Arc<Authenticator>>,
    quota: QuotaLayer,
    shed: ShedLayer,
    receive: ReceiveLayer,
    answer: AnswerLayer,
}

impl ClientStack {
    /// Makes the stack of a node. All its services belong in the one that is made here, or each would have limits of
    /// its own.
    pub fn new(
        methods: Methods,
        metrics: Arc<Metrics>,
        limiter: Arc<Limiter>,
        config: ClientConfig,
    ) -> Self {
        let methods = Arc::new(methods);
        Self {
            observe: ObserveLayer {
                methods: Arc::clone(&methods),
                metrics: Arc::clone(&metrics),
            },
            deadline: DeadlineLayer {
                methods: Arc::clone(&methods),
                config: config.deadline,
            },
            authenticator: None,
            quota: QuotaLayer::new(Arc::clone(&methods), Arc::clone(&metrics), limiter),
            shed: ShedLayer::new(Arc::clone(&methods), Arc::clone(&metrics), config.shed),
            receive: ReceiveLayer::new(
                Arc::clone(&methods),
                Arc::clone(&metrics),
                config.receive_bytes_max,
            ),
            answer: AnswerLayer::new(metrics, config.answer_bytes_max),
            methods,
        }
    }

    /// Makes it check credentials, if there is an authenticator.
    #[must_use]
    pub fn with_authenticator(mut self, authenticator: Option<&Arc<Authenticator>>) -> Self {
        self.authenticator = authenticator.cloned();
        self
    }

    /// Whether a path is that of a method.
    pub fn serves(&self, path: &str) -> bool {
        self.methods.has(path)
    }

    /// Puts the stack around a service.
    pub fn service<S>(&self, service: S) -> Client<S> {
        ServiceBuilder::new()
            // Outermost, so that it sees what the other layers refuse too.
            .layer(&self.observe)
            // Outside of the permits: a call that has run out of time must give its permit back.
            .layer(&self.deadline)
            // Before quotas and permits: strangers use up none, and their requests are not read.
            .layer_fn(|inner| Authenticate::new(inner, self.authenticator.clone()))
            // Before the permits: a client over its quota takes none from others.
            .layer(&self.quota)
            // Before any work, and before the request is read.
            .layer(&self.shed)
            // Behind the permits, which bound what it leaves uncounted.
            .layer(&self.receive)
            // Around what makes answers, which takes room before it does.
            .layer(&self.answer)
            // Inside our other errors: it translates what tonic says in their place.
            .layer(ForeignErrorsLayer)
            // Inside `answer`, which cuts messages into pieces: a stream must end between two messages.
            .layer_fn(CutOff)
            .service(service)
    }

    /// Puts gRPC-Web around a service in this stack, for browsers, which the stack then takes for plain gRPC. Its text form
    /// makes copies of answers, so they are counted once more.
    pub fn grpc_web<S>(&self, service: Client<S>, cors: &CorsLayer) -> Web<S> {
        ServiceBuilder::new()
            .layer(&self.answer)
            .layer(cors)
            .layer(GrpcWebLayer::new())
            .service(service)
    }

    /// Puts layers around what translates HTTP to a service in this stack. Its answers are copies, which are counted once more.
    pub fn translated<S>(&self, translator: S, cors: &CorsLayer) -> LimitAnswers<Cors<S>> {
        ServiceBuilder::new()
            .layer(self.answer.of_translations())
            .layer(cors)
            .service(translator)
    }

    /// The same for requests that need no CORS headers.
    pub fn translated_without_cors<S>(&self, translator: S) -> LimitAnswers<S> {
        ServiceBuilder::new()
            .layer(self.answer.of_translations())
            .service(translator)
    }

    /// Room among the requests of the node, for one with these extensions while it is translated.
    pub fn received(&self, request: &Extensions) -> Received {
        self.receive.received(request)
    }

    /// Puts what pages need around them.
    pub fn pages<S>(&self, pages: S) -> Pages<S> {
        ServiceBuilder::new()
            .layer_fn(|inner| AuthenticatePages::new(inner, self.authenticator.clone()))
            .layer(self.shed.of_pages())
            .layer(&self.answer)
            .service(pages)
    }
}

/// A service in the stack of nodes.
pub type Peer<S> = Observe<IdentifyPeer<CapPeers<S>>>;

/// The stack around what nodes ask each other. It sheds nothing: a shed heartbeat is an election.
#[derive(Clone, Debug)]
pub struct PeerStack {
    observe: ObserveLayer,
    identity: PeerIdentityLayer,
    caps: PeerCapsLayer,
}

impl PeerStack {
    /// Makes the stack of a node.
    pub fn new(
        methods: Methods,
        metrics: Arc<Metrics>,
        identity: PeerIdentity,
        bulk: PeerRates,
    ) -> Self {
        Self {
            caps: PeerCapsLayer::new(bulk, Arc::clone(&metrics)),
            observe: ObserveLayer {
                methods: Arc::new(methods),
                metrics,
            },
            identity: PeerIdentityLayer::new(identity),
        }
    }

    /// Puts the stack around a service.
    pub fn service<S>(&self, service: S) -> Peer<S> {
        ServiceBuilder::new()
            // Outermost, so that it sees what is refused too.
            .layer(&self.observe)
            // Before the request is read: strangers have nothing to say here.
            .layer(&self.identity)
            // After the identity, which says whose caps they are.
            .layer(&self.caps)
            .service(service)
    }
}

/// Tells browsers which origins may read answers. Those that may not are refused before, see [`BrowserConfig`].
pub fn cors(browsers: &BrowserConfig) -> CorsLayer {
    CorsLayer::new()
        .allow_origin(browsers.allowed_origins.clone())
        .allow_methods([http::Method::POST, http::Method::GET])
        // To a browser, `*` covers every header but `authorization`.
        .allow_headers(cors::AllowHeaders::mirror_request())
        .expose_headers(EXPOSED_HEADERS)
        .max_age(Duration::from_secs(3600))
}

/// How many events of gossip may change the view in a second: far more than a cluster in trouble makes.
const GOSSIP_EVENTS_PER_SECOND: u32 = 256;

/// A service in the gossip stack.
pub type Gossip<S, V> = ObserveEvents<ValidateEvents<ShedEvents<S>, V>>;

/// Puts the stack around what takes events that came by gossip. `validator` knows whom to believe. The stack is always
/// ready: an event that is refused or shed is told to the caller, who makes up for it by reading the whole list.
pub fn gossip<S, V: Clone>(service: S, validator: V, metrics: Arc<Metrics>) -> Gossip<S, V> {
    ServiceBuilder::new()
        // Outermost, so that it counts what the other layers refuse too.
        .layer(ObserveEventsLayer { metrics })
        // Before the limit: strangers must not use up what is there for members.
        .layer(ValidateLayer { validator })
        // Innermost: what it counts is what reaches the view.
        .layer(ShedEventsLayer {
            per_second: GOSSIP_EVENTS_PER_SECOND,
        })
        .service(service)
}

#[cfg(test)]
mod tests {
    use tower::{Service as _, ServiceExt as _, service_fn};

    use super::{
        super::{Unheard, Validate},
        *,
    };

    /// Takes odd numbers only.
    #[derive(Clone)]
    struct Odd;

    impl super::super::Event for u64 {
        fn kind(&self) -> &'static str {
            "number"
        }
    }

    impl Validate<u64> for Odd {
        type Valid = u64;
        type Refusal = u64;

        fn validate(&self, event: u64) -> Result<u64, u64> {
            if event % 2 == 1 {
                Ok(event)
            } else {
                Err(event)
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_gossip_is_shed_and_strangers_take_no_room() {
        let metrics = Metrics::new("1");
        let view = service_fn(|event: u64| async move { Ok::<_, std::convert::Infallible>(event) });
        let mut stack = gossip(view, Odd, Arc::clone(&metrics));
        for _ in 0..1000 {
            let refused = stack.ready().await.unwrap().call(2).await;
            assert_eq!(refused, Err(Unheard::Refused(2)));
        }
        for _ in 0..GOSSIP_EVENTS_PER_SECOND {
            assert_eq!(stack.ready().await.unwrap().call(1).await, Ok(1));
        }
        assert_eq!(
            stack.ready().await.unwrap().call(1).await,
            Err(Unheard::Shed)
        );
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(stack.ready().await.unwrap().call(3).await, Ok(3));
        let line = "kelda_gossip_events_total{kind=\"number\",outcome=\"shed\"} 1";
        assert!(metrics.render().lines().any(|l| l == line));
    }
}
