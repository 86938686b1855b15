//! The stacks of layers for clients and for other nodes, one layer a line, outermost first.

use std::{sync::Arc, time::Duration};

use kelda_telemetry::Metrics;
use tonic_web::{GrpcWebLayer, GrpcWebService};
use tower::ServiceBuilder;
use tower_http::cors::{Cors, CorsLayer};

use super::{
    DeadlineConfig, Limiter, Methods, PeerRates, ShedConfig, Taken,
    answer::{Answer, AnswerLayer, LimitAnswers},
    auth::{Authenticate, AuthenticatePages, Authenticator, Authorizer, CutOff},
    deadline::{DeadlineLayer, EnforceDeadline},
    foreign_errors::{ForeignErrors, ForeignErrorsLayer},
    front_end::{Admitted, Class},
    observe::{Observe, ObserveLayer},
    peer_caps::{CapPeers, PeerCapsLayer},
    peer_identity::{IdentifyPeer, PeerIdentity, PeerIdentityLayer},
    quota::{LimitRate, QuotaLayer},
    receive::{LimitReceived, ReceiveLayer, Received},
    shed::{ShedLayer, ShedLoad},
};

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

    /// Bytes of the largest request that the stack takes at this path.
    pub fn request_bytes_max(&self, path: &str) -> usize {
        match self.methods.get(path).rule {
            crate::auth::Rule::Public => crate::PUBLIC_BYTES_MAX,
            _ => kelda_proto::limits::REQUEST_BYTES_MAX,
        }
    }

    /// Puts the stack around a service.
    ///
    /// The service need not speak gRPC. A request names a [`Method`](crate::Method) by its path, has its [`Client`](crate::Client) among
    /// its extensions, and its credentials in the header `authorization`. A refusal, also by the service, is a
    /// [`Reply`](crate::reply::Reply) in the headers of the response. The call holds its permit until the response's body ends.
    pub fn service<S>(&self, service: S) -> Client<S> {
        ServiceBuilder::new()
            // Outermost, so that it sees what the other layers refuse too.
            .layer(&self.observe)
            // Outside of the permits: a call that has run out of time must give its permit back.
            .layer(&self.deadline)
            // Before quotas and permits: strangers use up none, and their requests are not read.
            .layer_fn(|inner| {
                Authenticate::new(inner, Arc::clone(&self.methods), self.authenticator.clone())
            })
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

    /// The layers around a request of another [front end](crate::front_end). Its service applies the limits, with the next methods.
    pub(super) fn of_front_end<S>(&self, service: S) -> Observe<Authenticate<CutOff<S>>> {
        ServiceBuilder::new()
            .layer(&self.observe)
            .layer_fn(|inner| {
                Authenticate::new(inner, Arc::clone(&self.methods), self.authenticator.clone())
            })
            .layer_fn(CutOff)
            .service(service)
    }

    /// How long such a request may take, with its waits.
    pub(super) fn timeout(&self, class: Class) -> Duration {
        match class {
            Class::LongPoll(wait) => self.deadline.config.default + wait,
            Class::Call | Class::Control => self.deadline.config.default,
        }
    }

    /// Waits for its quotas, and then for its permit.
    pub(super) async fn wait_to_admit(
        &self,
        client: Arc<crate::Client>,
        authorizer: Authorizer,
        class: Class,
    ) -> (Admitted, Taken) {
        let throttled = match class {
            Class::Control => Duration::ZERO,
            Class::Call | Class::LongPoll(_) => self.quota.wait(&client, &authorizer).await,
        };
        let permit = self.shed.wait(&client, class).await;
        let answer = self.answer(Arc::clone(&client));
        let admitted = Admitted {
            authorizer,
            client,
            answer,
            throttled,
        };
        (admitted, permit)
    }

    /// Room among the answers of the node, still empty.
    pub fn answer(&self, client: Arc<crate::Client>) -> Arc<Answer> {
        self.answer.answer(client)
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

    /// Room among the requests of the node, for one of this client while it is translated.
    pub fn received(&self, client: &Arc<crate::Client>) -> Received {
        self.receive.received(client)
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
