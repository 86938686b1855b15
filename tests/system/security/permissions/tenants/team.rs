//! A tenant that makes its calls in ProtoJSON.

use std::sync::LazyLock;

use kelda_kafka::{ErrorCode, Secret, messages::*};
use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use support::{
    kafka::Kafka,
    secure::{SecureChannel, SecureNode},
};
use tonic::Status;

use super::wire::Contract;
use crate::security::permissions::calls::{open, permission};

static CONTRACT: LazyLock<Contract> = LazyLock::new(Contract::present);

pub(super) struct Team {
    channel: SecureChannel,
    secret: String,
}

impl Team {
    /// It has all grants on the names that begin with its own, and those in `more`.
    pub(super) async fn new(node: &SecureNode, name: &str, more: &[&str]) -> Self {
        let own = super::OWN_GRANTS.map(|it| it.replace("<shop>", name));
        let grants = own.iter().map(String::as_str).chain(more.iter().copied());
        let secret = node.token(name, grants.map(permission).collect()).await;
        Self {
            channel: node.bearer(&secret),
            secret,
        }
    }

    pub(super) fn admin(node: &SecureNode) -> Self {
        Self {
            channel: node.admin(),
            secret: node.secrets.admin_token.clone(),
        }
    }

    /// The first response.
    pub(super) async fn try_call(&self, method: &str, request: Value) -> Result<Value, Status> {
        let requests = CONTRACT.encode(method, &request.to_string()).unwrap();
        let mut responses = open(&self.channel, method, requests, false).await?;
        let response = responses.message().await?.expect("a response");
        let output = CONTRACT.method(method).unwrap().output();
        Ok(json!(DynamicMessage::decode(output, response).unwrap()))
    }

    pub(super) async fn call(&self, method: &str, request: Value) -> Value {
        self.try_call(method, request).await.expect(method)
    }

    pub(super) async fn create_table(&self, name: &str) {
        let config = json!({"compact": true, "keyIndex": true});
        let request = json!({"name": name, "partitionCount": 1, "config": config});
        self.call("Topic/CreateTopic", request).await;
    }

    pub(super) async fn kafka(&self, node: &SecureNode) -> Kafka {
        let (caller, address) = (node.secrets.anonymous(), node.node.kafka_address());
        let mut kafka = Kafka::over(caller.connect(address.unwrap()).await.unwrap());
        let mechanism = "PLAIN".to_owned();
        kafka.call(SaslHandshakeRequest { mechanism }).await;
        let auth_bytes = Secret(format!("\0any\0{}", self.secret).into());
        let logged_in = kafka.call(SaslAuthenticateRequest { auth_bytes }).await;
        assert_eq!(logged_in.error_code, ErrorCode::NONE);
        kafka
    }
}
