//! Credentials, grants and audit at the Kafka port.

mod ending;
mod every_api;
mod logins;
mod requests;
mod rolling;
mod sasl;
mod scram;
mod tenants;

use std::net::SocketAddr;

use kelda_client::Event;
use kelda_kafka::ErrorCode;
use kelda_proto::v1::{
    self, auth_service_client::AuthServiceClient, revoke_tokens_request::Target,
};
use kelda_server::config::Config;
use kelda_types::access::{AUDIT_TOPIC, Operation, Permission, Resource};
use serde_json::Value;
use support::{
    cluster::{Build, Cluster, Options, Ports},
    issuer::{AUDIENCE, Issuer},
    kafka::{Kafka, batch},
    secure::{Caller, Secrets, SecureCluster, SecureNode},
    wait::eventually,
};

const TOPIC: &str = "orders";

/// A node with TLS, authentication, the Kafka port and [`TOPIC`].
async fn node() -> SecureNode {
    node_with(|_| {}).await
}

async fn node_with(change: impl FnOnce(&mut Config)) -> SecureNode {
    let node = Box::pin(SecureNode::start_with(|config| {
        config.kafka_port = Some(0);
        change(config);
    }))
    .await;
    node.create_topic(TOPIC, 1).await;
    node
}

async fn node_that_trusts(issuer: &Issuer) -> SecureNode {
    node_with(|config| {
        config.oidc_issuer = vec![issuer.url()];
        config.oidc_audience = Some(AUDIENCE.to_owned());
    })
    .await
}

async fn two_nodes(build: Build, ports: fn() -> Ports) -> SecureCluster {
    let (mut cluster, secrets) = (Cluster::empty(), Secrets::generate());
    for (at, name) in ["first", "second"].into_iter().enumerate() {
        let seed = cluster.nodes().first().and_then(|it| it.cluster_address());
        cluster.add(Options {
            build,
            seeds: seed.iter().map(ToString::to_string).collect(),
            arguments: secrets.arguments(),
            ..Options::new(name, &ports())
        });
        cluster[at].start();
    }
    let mut nodes = SecureCluster { cluster, secrets };
    nodes.ready().await;
    nodes
}

fn address(node: &SecureNode) -> SocketAddr {
    node.node.kafka_address().expect("it has the port")
}

async fn connect_as(node: &SecureNode, caller: &Caller) -> Kafka {
    Kafka::over(caller.connect(address(node)).await.expect("connected"))
}

async fn connect(node: &SecureNode) -> Kafka {
    connect_as(node, &node.secrets.anonymous()).await
}

async fn bearer(node: &SecureNode, secret: &str) -> Kafka {
    let mut kafka = connect(node).await;
    sasl::log_in(&mut kafka, sasl::PLAIN, "any", secret)
        .await
        .expect("logged in");
    kafka
}

async fn admin(node: &SecureNode) -> Kafka {
    bearer(node, &node.secrets.admin_token).await
}

fn may(operation: Operation, resource: Resource<'_>) -> v1::Permission {
    (&Permission::new(operation, resource)).into()
}

fn producer() -> Vec<v1::Permission> {
    vec![may(Operation::Produce, Resource::Topic(TOPIC))]
}

fn grants(principal: &str, permissions: Vec<v1::Permission>) -> Vec<v1::Grant> {
    let grant = |it| v1::Grant {
        principal: principal.to_owned(),
        permission: Some(it),
    };
    permissions.into_iter().map(grant).collect()
}

async fn grant(node: &SecureNode, principal: &str, permissions: Vec<v1::Permission>) {
    let grants = grants(principal, permissions);
    let mut service = AuthServiceClient::new(node.admin());
    service
        .add_grants(v1::AddGrantsRequest { grants })
        .await
        .expect("granted");
}

async fn revoke(node: &SecureNode, secret: &str) {
    let mut own = AuthServiceClient::new(node.bearer(secret));
    let caller = own.who_am_i(v1::WhoAmIRequest {}).await.expect("valid");
    let target = caller.into_inner().token_id.map(Target::Id);
    let mut service = AuthServiceClient::new(node.admin());
    service
        .revoke_tokens(v1::RevokeTokensRequest { target })
        .await
        .expect("revoked");
}

async fn produce(kafka: &mut Kafka) -> ErrorCode {
    kafka.produce(TOPIC, 0, batch(&["a"])).await.error_code
}

/// Waits for an event of the audit log that has all these texts, and returns the whole log.
async fn audited(node: &SecureNode, texts: &[&str]) -> Vec<Value> {
    let client = node.secrets.admin().client(node.address()).await;
    let read = async || {
        let request = v1::ConsumeRequest {
            topic: AUDIT_TOPIC.to_owned(),
            ..Default::default()
        };
        let (mut consumer, mut events) = (client.consume(request).await.ok()?, Vec::new());
        while let Some(event) = consumer.next().await.ok()? {
            if let Event::Records { records, .. } = event {
                for it in &records {
                    events.push(serde_json::from_slice(it.record.value.as_ref()?).expect("JSON"));
                }
            }
        }
        has_event(&events, texts).then_some(events)
    };
    eventually(&format!("an event with {texts:?}"), || Box::pin(read())).await
}

fn has_event(events: &[Value], texts: &[&str]) -> bool {
    let mut events = events.iter().map(Value::to_string);
    events.any(|event| texts.iter().all(|it| event.contains(it)))
}
