//! The client stack around a catalog and a handler that the test controls, for moments that real nodes pass too quickly.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture, poll};
use http::{Request, Response};
use kelda_machine::access::Access;
use kelda_proto::v1::{self, ErrorReason};
use kelda_server::{
    middleware::{
        Methods,
        audit::Outcome,
        auth::{AccessSource, AuthConfig, Authenticator, Authorizer, Freshness, Mode, token},
        reply::Reply,
        stacks::{ClientConfig, ClientStack},
    },
    telemetry::{Metrics, clock::now_ms},
};
use kelda_types::access::{AUDIT_TOPIC, Operation, Resource, TokenId};
use support::wait::soon;
use tokio::sync::{mpsc, oneshot};
use tonic::{Status, body::Body, codegen::Service};

use super::{TOPIC, grants, reason};

const SECRET: &str = "kelda_app";
const PRODUCE: &str = "ProduceService/Produce";
const FETCH: &str = "ConsumeService/Fetch";

#[derive(Default)]
struct Catalog(Mutex<Replicas>);

#[derive(Default)]
struct Replicas {
    here: Access,
    leader: Access,
    is_cut_off: bool,
    freshness: Freshness,
    catch_ups: usize,
}

type Respond = oneshot::Sender<Response<Body>>;

#[derive(Clone)]
struct Handler(mpsc::Sender<(Authorizer, Respond)>);

/// The leader knows the token [`SECRET`], and this node does not yet.
struct Rig {
    catalog: Arc<Catalog>,
    authenticator: Arc<Authenticator>,
    stack: ClientStack,
    metrics: Arc<Metrics>,
}

/// A call that has reached its handler.
struct Open {
    authorizer: Authorizer,
    respond: Respond,
    error: BoxFuture<'static, Option<ErrorReason>>,
}

impl Catalog {
    fn get(&self) -> MutexGuard<'_, Replicas> {
        self.0.lock().expect("no test has failed")
    }
}

impl AccessSource for Catalog {
    fn access(&self) -> Access {
        self.get().here.clone()
    }

    fn freshness(&self) -> Freshness {
        self.get().freshness
    }

    fn catch_up(&self) -> BoxFuture<'_, bool> {
        let mut replicas = self.get();
        replicas.catch_ups += 1;
        if !replicas.is_cut_off {
            replicas.here = replicas.leader.clone();
        }
        std::future::ready(!replicas.is_cut_off).boxed()
    }
}

impl<B> Service<Request<B>> for Handler {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        assert!(!request.headers().contains_key("authorization"));
        let (respond, response) = oneshot::channel();
        self.0
            .try_send((Authorizer::of(request.extensions()), respond))
            .expect("one call");
        response.map(|it| Ok(it.expect("a response"))).boxed()
    }
}

impl Rig {
    fn new(mode: Mode) -> Self {
        let (catalog, metrics) = (Arc::<Catalog>::default(), Metrics::new("1"));
        let config = AuthConfig {
            mode,
            stale_timeout: Duration::from_secs(60),
            failures_per_minute: 0,
        };
        let authenticator = Authenticator::new(config, None, &metrics);
        authenticator.follow(Arc::<Catalog>::downgrade(&catalog));
        let methods = Methods::from_descriptors(&[kelda_proto::DESCRIPTORS]).expect("descriptors");
        let stack = ClientStack::new(
            methods,
            Arc::clone(&metrics),
            Arc::default(),
            ClientConfig::default(),
        );
        let token = v1::HashedToken {
            sha256: token::hash(SECRET).to_vec().into(),
            scram_keys: Vec::new().into(),
            token: Some(v1::Token {
                id: id().to_string(),
                principal: "token:app".to_owned(),
                create_time_ms: now_ms(),
                expire_time_ms: now_ms() + 3_600_000,
                ..Default::default()
            }),
        };
        let added = v1::AccessExport {
            tokens: vec![token],
            grants: vec![],
        };
        catalog.get().leader.add(&added, now_ms()).expect("added");
        catalog.get().freshness.was_confirmed = true;
        Self {
            stack: stack.with_authenticator(Some(&authenticator)),
            catalog,
            authenticator,
            metrics,
        }
    }

    fn grant(&self, principal: &str) {
        let added = v1::AccessExport {
            tokens: vec![],
            grants: grants(principal),
        };
        self.catalog
            .get()
            .leader
            .add(&added, now_ms())
            .expect("added");
    }

    fn revoke(&self) {
        self.catalog.get().leader.revoke(&[id().0], now_ms());
    }

    async fn replicate(&self) {
        self.catalog.catch_up().await;
        self.authenticator.refresh();
    }

    async fn call(&self, method: &str, secrets: &[&str]) -> Result<Open, ErrorReason> {
        let mut request = Request::post(format!("/kelda.v1.{method}"));
        for secret in secrets {
            request = request.header("authorization", format!("Bearer {secret}"));
        }
        let (handler, mut calls) = mpsc::channel(1);
        let response = self
            .stack
            .service(Handler(handler))
            .call(request.body(Body::empty()).expect("a request"));
        let mut error = response
            .map(|Ok(it)| Status::from_header_map(it.headers()).as_ref().map(reason))
            .boxed();
        tokio::select! {
            biased;
            refusal = &mut error => Err(refusal.expect("a refusal")),
            Some((authorizer, respond)) = calls.recv() => Ok(Open { authorizer, respond, error }),
        }
    }

    async fn open(&self, method: &str) -> Open {
        self.call(method, &[SECRET]).await.expect("admitted")
    }

    /// The audit events since the last look, with administrative calls first.
    fn events(&self) -> Vec<String> {
        let entries = self
            .authenticator
            .audit()
            .take()
            .into_iter()
            .flat_map(|it| it.entries);
        entries
            .map(|it| format!("{} {:?} {}", it.count, it.event.outcome, it.event.reason))
            .collect()
    }
}

impl Open {
    async fn require(&self, topic: &str) -> Result<(), ErrorReason> {
        self.authorizer
            .require(Operation::Consume, Resource::Topic(topic))
            .await
            .map_err(|it| it.reason())
    }

    fn allows(&self, topic: &str) -> bool {
        self.authorizer
            .allows(Operation::Consume, Resource::Topic(topic))
    }

    async fn finish(self, response: Response<Body>) -> Option<ErrorReason> {
        self.respond.send(response).expect("the handler runs");
        self.error.await
    }
}

fn id() -> TokenId {
    TokenId::of(&token::hash(SECRET))
}

#[tokio::test]
async fn a_node_catches_up_before_it_refuses_and_not_before_it_allows() {
    let rig = Rig::new(Mode::Enforce);
    let open = rig.open(PRODUCE).await;
    assert_eq!(
        open.require(TOPIC).await,
        Err(ErrorReason::PermissionDenied)
    );
    rig.grant("token:app");
    assert_eq!(open.require(TOPIC).await, Ok(()));
    assert_eq!(rig.open(PRODUCE).await.require(TOPIC).await, Ok(()));
    assert_eq!(rig.catalog.get().catch_ups, 3);
    assert_eq!(rig.events(), ["1 Refused PERMISSION_DENIED"]);
}

#[tokio::test]
async fn a_list_sees_a_grant_that_was_just_made() {
    let rig = Rig::new(Mode::Enforce);
    assert!(!rig.open("TopicService/ListTopics").await.allows(TOPIC));
    rig.grant("token:app");
    assert!(rig.open("TopicService/ListTopics").await.allows(TOPIC));
    assert!(rig.events().is_empty());
}

#[tokio::test]
async fn a_node_that_cannot_catch_up_gives_no_final_refusal() {
    let rig = Rig::new(Mode::Enforce);
    let open = rig.open(PRODUCE).await;
    rig.catalog.get().is_cut_off = true;
    assert_eq!(open.require(TOPIC).await, Err(ErrorReason::AuthUnavailable));
    assert_eq!(
        rig.call(PRODUCE, &["kelda_new"]).await.err(),
        Some(ErrorReason::AuthUnavailable)
    );
}

#[tokio::test]
async fn known_tokens_count_until_the_stale_timeout_and_not_right_after_an_absence() {
    for (age, was_confirmed, is_returning, refusal) in [
        (59, true, false, None),
        (60, true, false, Some(ErrorReason::AuthUnavailable)),
        (0, false, false, Some(ErrorReason::AuthUnavailable)),
        (5, true, true, Some(ErrorReason::CredentialsRevoked)),
    ] {
        let rig = Rig::new(Mode::Enforce);
        rig.replicate().await;
        rig.revoke();
        rig.catalog.get().is_cut_off = !is_returning;
        rig.catalog.get().freshness = Freshness {
            age: Duration::from_secs(age),
            was_confirmed,
            is_returning,
        };
        assert_eq!(rig.call(PRODUCE, &[SECRET]).await.err(), refusal, "{age}");
        assert!(
            rig.metrics
                .render()
                .contains(&format!("kelda_auth_grants_age_seconds {age}\n"))
        );
    }
}

#[tokio::test]
async fn strangers_reach_a_handler_only_while_anonymous_has_grants() {
    let rig = Rig::new(Mode::Enforce);
    assert_eq!(
        rig.call(PRODUCE, &[]).await.err(),
        Some(ErrorReason::CredentialsMissing)
    );
    rig.grant("anonymous");
    let open = rig.call(PRODUCE, &[]).await.expect("admitted");
    assert_eq!(open.authorizer.principal(), None);
    assert_eq!(open.require(TOPIC).await, Ok(()));
    assert_eq!(
        open.require("other").await,
        Err(ErrorReason::CredentialsMissing)
    );
    for bad in [&["kelda_guess"][..], &[SECRET, SECRET]] {
        assert_eq!(
            rig.call(PRODUCE, bad).await.err(),
            Some(ErrorReason::CredentialsInvalid)
        );
    }
}

#[tokio::test]
async fn a_path_without_a_rule_and_a_request_without_the_layer_get_nothing() {
    let refusal = Rig::new(Mode::Enforce)
        .call("TopicService/New", &[SECRET])
        .await
        .err();
    assert_eq!(refusal, Some(ErrorReason::Unimplemented));
    let authorizer = Authorizer::of(&http::Extensions::new());
    assert!(!authorizer.allows(Operation::Describe, Resource::Cluster));
    assert!(
        authorizer
            .require(Operation::Describe, Resource::Cluster)
            .await
            .is_err()
    );
}

#[tokio::test]
async fn a_revocation_ends_long_polls_and_late_requests_but_no_write_that_was_allowed() {
    let rig = Rig::new(Mode::Enforce);
    rig.grant("token:app");
    let (write, late) = (rig.open(PRODUCE).await, rig.open(PRODUCE).await);
    let polls = [
        rig.open(FETCH).await,
        rig.open("GroupService/Receive").await,
    ];
    assert_eq!(write.require(TOPIC).await, Ok(()));
    rig.revoke();
    rig.replicate().await;
    for open in polls {
        assert_eq!(
            soon("its end", open.error).await,
            Some(ErrorReason::CredentialsRevoked)
        );
        assert!(open.respond.is_closed());
    }
    assert_eq!(
        late.require(TOPIC).await,
        Err(ErrorReason::CredentialsRevoked)
    );
    assert_eq!(write.finish(Response::default()).await, None);
}

#[tokio::test]
async fn an_administrative_call_has_one_event_however_it_ends() {
    const DELETE: &str = "TopicService/DeleteTopic";
    let rig = Rig::new(Mode::Enforce);
    rig.grant("token:app");
    let allowed = async || {
        let open = rig.open(DELETE).await;
        open.require(TOPIC).await.expect("granted");
        open
    };
    for _ in 0..3 {
        drop(rig.open(DELETE).await);
    }
    assert_eq!(rig.events(), ["3 Refused "], "they were never allowed");

    let cancelled = allowed().await;
    cancelled
        .authorizer
        .audit_detail(|| "topic orders".to_owned());
    drop(cancelled.error);
    let [calls, _] = rig.authenticator.audit().take();
    let event = &calls.entries[0].event;
    assert_eq!(
        (event.outcome, &*event.detail),
        (Outcome::Cancelled, "topic orders")
    );
    assert_eq!(event.method, "kelda.v1.TopicService/DeleteTopic");
    assert_eq!(event.principal.as_deref(), Some("token:app"));
    assert_eq!(event.token_id, Some(id().to_string()));

    let error = |reason| Reply::new(reason, "no").into_response();
    rig.open(PRODUCE).await.finish(Response::default()).await;
    allowed().await.finish(Response::default()).await;
    allowed()
        .await
        .finish(error(ErrorReason::UnknownTopic))
        .await;
    let refused = rig.open(DELETE).await;
    let denied = refused.require("other").await.expect_err("no grant");
    refused.finish(error(denied)).await;
    assert_eq!(
        rig.events(),
        [
            "1 Succeeded ",
            "1 Failed UNKNOWN_TOPIC",
            "1 Refused PERMISSION_DENIED"
        ]
    );
}

#[tokio::test]
async fn a_report_refuses_nothing_but_the_auth_service_and_the_audit_topic() {
    let rig = Rig::new(Mode::Report);
    for (secrets, reason) in [
        (&[][..], ErrorReason::CredentialsMissing),
        (&["kelda_guess"], ErrorReason::CredentialsInvalid),
        (&[SECRET], ErrorReason::PermissionDenied),
    ] {
        let open = rig.call(FETCH, secrets).await.expect("admitted");
        assert_eq!(open.require(TOPIC).await, Ok(()));
        assert!(open.allows(TOPIC) && !open.allows(AUDIT_TOPIC));
        assert_eq!(rig.events(), [format!("1 WouldRefuse {}", reason.name())]);
        let series = format!(
            "kelda_auth_refusals_total{{enforced=\"false\",reason=\"{}\"}} 1\n",
            reason.name()
        );
        assert!(rig.metrics.render().contains(&series), "{series}");
        assert_eq!(open.require(AUDIT_TOPIC).await, Err(reason));
        let managing = async {
            rig.call("AuthService/CreateToken", secrets)
                .await?
                .require(TOPIC)
                .await
        };
        assert_eq!(managing.await, Err(reason));
        assert_eq!(
            rig.events(),
            vec![format!("1 Refused {}", reason.name()); 2]
        );
    }
    rig.call("AuthService/WhoAmI", &[]).await.expect("admitted");
    assert_eq!(rig.events(), ["1 WouldRefuse CREDENTIALS_MISSING"]);
    let mut open = rig.open(FETCH).await;
    rig.revoke();
    rig.replicate().await;
    assert!(poll!(&mut open.error).is_pending());
    assert_eq!(rig.events(), ["1 WouldRefuse CREDENTIALS_REVOKED"]);
}
