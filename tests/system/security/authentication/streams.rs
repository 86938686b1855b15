//! Open calls do not outlive their right.

use std::time::{Duration, Instant};

use futures::{Stream, StreamExt as _, stream};
use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, auth_service_client::AuthServiceClient,
        consume_service_client::ConsumeServiceClient, produce_service_client::ProduceServiceClient,
        produce_stream_request, subscribe_request, subscribe_response::Event,
    },
};
use kelda_server::{config::secrets, telemetry::clock::now_ms};
use kelda_tls::Validity;
use support::{
    appender::hello,
    issuer::{AUDIENCE, Issuer, now_s},
    record,
    secure::{Secrets, SecureChannel, SecureNode},
    wait::{eventually, soon},
};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{
    GROUP, TOPIC, consume, end, grant, node, opened, outcome, permissions, produce, remove_grants,
    revoke, who,
};

const PROMISE: Duration = Duration::from_secs(5);

async fn producer(
    channel: SecureChannel,
    values: impl Stream<Item = &'static str> + Send + 'static,
) -> Streaming<v1::ProduceStreamResponse> {
    use produce_stream_request::Message::{Append, Hello};
    let append = |value| {
        Append(v1::ProduceAppend {
            payload: payload::records(vec![record(value)]),
            ..Default::default()
        })
    };
    let messages = stream::iter([Hello(hello(TOPIC))]).chain(values.map(append));
    let requests = messages.map(|it| v1::ProduceStreamRequest { message: Some(it) });
    opened(
        ProduceServiceClient::new(channel)
            .produce_stream(requests)
            .await,
    )
    .await
}

/// A member with heartbeats and a session of an hour.
async fn member(channel: SecureChannel, mode: v1::GroupMode) -> Streaming<v1::SubscribeResponse> {
    use subscribe_request::Message::{Credit, Heartbeat, Hello};
    let hello = Hello(v1::SubscribeHello {
        group: GROUP.to_owned(),
        topics: Some(v1::GroupTopics {
            names: vec![TOPIC.to_owned()],
            ..Default::default()
        }),
        mode: mode.into(),
        session_timeout_ms: 3_600_000,
        revoke_timeout_ms: 3_600_000,
        ..Default::default()
    });
    let credit = Credit(v1::Credit {
        records: 100,
        bytes: 1 << 20,
    });
    let heartbeats = stream::repeat(PROMISE / 5)
        .then(tokio::time::sleep)
        .map(|()| Heartbeat(Default::default()));
    let requests = stream::iter([hello, credit])
        .chain(heartbeats)
        .map(|it| v1::SubscribeRequest { message: Some(it) });
    opened(ConsumeServiceClient::new(channel).subscribe(requests).await).await
}

/// The stream outlasts its watch, which the topic refuses.
async fn watches(channel: SecureChannel) -> Streaming<v1::MultiplexWatchesResponse> {
    let start = v1::multiplex_watches_request::Action::Start(v1::WatchKeysRequest {
        topic: TOPIC.to_owned(),
        ..Default::default()
    });
    let first = v1::MultiplexWatchesRequest {
        watch_id: 1,
        action: Some(start),
    };
    let mut service = v1::table_service_client::TableServiceClient::new(channel);
    let requests = stream::iter([first]).chain(stream::pending());
    opened(service.multiplex_watches(requests).await).await
}

/// Opens calls of all kinds on one connection, and asserts that they end in time once `cause` is over.
async fn assert_ended(channel: SecureChannel, cause: impl Future, reason: ErrorReason) {
    let mut ends = JoinSet::new();
    let mut service = ConsumeServiceClient::new(channel.clone());
    let request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        wait_ms_max: 60_000,
        ..Default::default()
    };
    ends.spawn(async move { outcome(service.fetch(request).await).expect_err("ended") });
    ends.spawn(end(member(channel.clone(), v1::GroupMode::Log).await));
    ends.spawn(end(consume(channel.clone()).await));
    ends.spawn(end(watches(channel.clone()).await));
    ends.spawn(end(producer(channel, stream::pending()).await));
    cause.await;
    let since = Instant::now();
    assert_eq!(soon("all end", ends.join_all()).await, [reason; 5]);
    assert!(since.elapsed() < PROMISE, "{:?}", since.elapsed());
}

#[tokio::test]
async fn a_revocation_ends_the_calls_of_its_token_and_no_others() {
    let node = node().await;
    let other = node.bearer(&node.token("other", permissions()).await);
    let mut kept = consume(other.clone()).await;
    let app = node.bearer(&node.token("app", permissions()).await);
    assert_ended(
        app.clone(),
        revoke(node.admin(), "app"),
        ErrorReason::CredentialsRevoked,
    )
    .await;
    assert_eq!(
        produce(app, "a").await,
        Err(ErrorReason::CredentialsRevoked)
    );
    assert_eq!(produce(other, "a").await, Ok(0));
    soon("the record", kept.message())
        .await
        .expect("still allowed");
}

#[tokio::test]
async fn removed_grants_end_calls() {
    let node = node().await;
    let app = node.bearer(&node.token("app", permissions()).await);
    assert_ended(
        app.clone(),
        remove_grants(node.admin(), "app"),
        ErrorReason::PermissionDenied,
    )
    .await;
    assert_eq!(produce(app, "a").await, Err(ErrorReason::PermissionDenied));
    grant(node.admin(), "anonymous").await;
    assert_ended(
        node.anonymous(),
        remove_grants(node.admin(), "anonymous"),
        ErrorReason::CredentialsMissing,
    )
    .await;
}

#[tokio::test]
async fn a_removed_admin_hash_ends_calls() {
    let node = node().await;
    let remove = async { node.secrets.write(secrets::ADMIN_HASHES, "# nobody\n") };
    assert_ended(node.admin(), remove, ErrorReason::CredentialsRevoked).await;
}

#[tokio::test]
async fn a_revoked_certificate_ends_calls() {
    let node = node().await;
    grant(node.admin(), "cert:app").await;
    let app = node.secrets.certified("app", &[]);
    let own = kelda_tls::pem::certificates(&app.certificate.as_ref().unwrap().certificate);
    let list = node.secrets.authority.revoke(None, &own.unwrap(), now_ms());
    let revoke = async { node.secrets.write(secrets::CLIENT_CRL, list.unwrap()) };
    let channel = app.channel(node.address());
    assert_ended(channel, revoke, ErrorReason::CredentialsRevoked).await;
}

#[tokio::test]
async fn a_replaced_client_ca_ends_calls() {
    let node = node().await;
    grant(node.admin(), "cert-group:shop").await;
    let app = node
        .secrets
        .certified("app", &["shop"])
        .channel(node.address());
    let replace = async {
        node.secrets
            .write(secrets::CLIENT_CA, Secrets::generate().ca());
    };
    assert_ended(app, replace, ErrorReason::CredentialsInvalid).await;
}

#[tokio::test]
async fn a_silent_stream_ends_when_its_token_certificate_or_jwt_expires() {
    const LIFETIME: Duration = Duration::from_secs(8);
    let issuer = Issuer::start().await;
    let node = SecureNode::start_with(|config| {
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
    })
    .await;
    node.create_topic(TOPIC, 1).await;
    grant(node.admin(), "anonymous").await;
    let request = v1::CreateTokenRequest {
        principal: "app".to_owned(),
        ttl_ms: Some(LIFETIME.as_millis() as i64),
        ..Default::default()
    };
    let token = outcome(
        AuthServiceClient::new(node.admin())
            .create_token(request)
            .await,
    )
    .expect("created");
    let mut claims = issuer.claims("app");
    claims["exp"] = (now_s() + LIFETIME.as_secs() as i64).into();
    let mut certified = node.secrets.anonymous();
    certified.certificate = node
        .secrets
        .authority
        .client("app", &[], Validity::new(now_ms(), LIFETIME))
        .ok();
    let channels = [
        node.bearer(&token.secret),
        node.bearer(&issuer.sign(&claims)),
        certified.channel(node.address()),
    ];
    futures::future::join_all(channels.map(async |channel| {
        let me = outcome(
            AuthServiceClient::new(channel.clone())
                .who_am_i(v1::WhoAmIRequest {})
                .await,
        )
        .expect("valid");
        assert_eq!(
            end(producer(channel, stream::pending()).await).await,
            ErrorReason::CredentialsExpired
        );
        let late_ms = now_ms() - me.expire_time_ms();
        assert!(
            (0..5000).contains(&late_ms),
            "{late_ms} ms for {}",
            me.principal
        );
    }))
    .await;
    assert_eq!(
        who(node.bearer(&token.secret)).await,
        Err(ErrorReason::CredentialsExpired)
    );
}

#[tokio::test]
async fn a_client_that_reads_nothing_appends_nothing_more_and_hears_why_between_two_messages() {
    let node = node().await;
    let app = node.bearer(&node.token("app", permissions()).await);
    let (values, receiver) = mpsc::channel(1);
    let mut acks = producer(app.clone(), ReceiverStream::new(receiver)).await;
    values.send("allowed").await.expect("sent");
    soon("its ack", acks.message()).await.expect("allowed");
    // Together they fill the window of the connection, so that nothing is sent on any of its streams.
    let readers = futures::future::join_all([(); 4].map(|()| consume(app.clone()))).await;
    let (admin, large) = (node.admin(), "x".repeat(900_000));
    for offset in 1..7 {
        assert_eq!(produce(admin.clone(), &large).await, Ok(offset));
    }
    revoke(admin.clone(), "app").await.expect("revoked");
    // The client may have noticed the end already.
    let _ = values.send("too late").await;
    let ended = r#"kelda_auth_refusals_total{enforced="true",reason="CREDENTIALS_REVOKED"}"#;
    eventually("the unread streams are ended", async || {
        node.metric(ended).await.filter(|it| *it == 5.0)
    })
    .await;
    let reasons = futures::future::join_all(readers.into_iter().map(end)).await;
    assert_eq!(reasons, [ErrorReason::CredentialsRevoked; 4]);
    assert_eq!(end(acks).await, ErrorReason::CredentialsRevoked);
    assert_eq!(produce(admin, "last").await, Ok(7));
}

#[tokio::test]
async fn a_member_loses_its_partitions_and_leases_whatever_its_session_timeout() {
    let records = async |stream: &mut Streaming<v1::SubscribeResponse>| {
        while !matches!(
            stream.message().await.expect("open").expect("open").event,
            Some(Event::Records(_))
        ) {}
    };
    futures::future::join_all(
        [v1::GroupMode::Log, v1::GroupMode::Queue].map(async |mode| {
            let node = node().await;
            let mut first =
                member(node.bearer(&node.token("app", permissions()).await), mode).await;
            produce(node.admin(), "a").await.expect("produced");
            soon("the record", records(&mut first)).await;
            let mut second = member(node.admin(), mode).await;
            remove_grants(node.admin(), "app").await;
            // Less than a lease lasts.
            tokio::time::timeout(PROMISE * 4, records(&mut second))
                .await
                .expect("it is delivered again");
        }),
    )
    .await;
}
