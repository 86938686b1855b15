//! Whether the advertised Kafka addresses lead from this machine to their nodes. A client uses them after its first request,
//! whichever address it was given.

use std::{collections::BTreeMap, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::join_all;
use kelda_client::Tls;
use kelda_kafka::{
    Api, ErrorCode, Response, Secret,
    messages::{
        ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse,
        SaslAuthenticateRequest, SaslHandshakeRequest,
    },
};
use kelda_proto::v1::Node;

use super::{
    cluster::{Contact, VERSION},
    finding::{Check, Finding},
};
use crate::{
    client::{kafka::Connection, token},
    failure::{Exit, Failure},
    page,
};

const KAFKA: Check = Check("kafka");
const FIX: &str = "set its --advertise-kafka-address to a host and port that lead clients to its --kafka-port, and open that port";
const FIX_TLS: &str = "let its --advertise-kafka-address lead to its --kafka-port, with a host that its certificate names";

/// One finding for each address of a running node. A stopped one may be the very node that is checked before its start.
pub(super) async fn check(
    contacts: &[Contact],
    is_client: bool,
    timeout: Duration,
) -> Vec<Finding> {
    let mut advertised = BTreeMap::new();
    for contact in contacts {
        for node in contact.reading.nodes.iter().filter(|it| it.alive) {
            if let Some(address) = &node.kafka_address {
                advertised.entry(address).or_insert((node, contact));
            }
        }
    }
    if is_client && advertised.is_empty() {
        return vec![KAFKA.skipped("no running node advertises a --kafka-port")];
    }
    join_all(advertised.into_values().map(|(node, contact)| async move {
        let subject = format!("{} advertises {}", node.name, node.kafka_address());
        let judging = Box::pin(judge(&subject, node, contact, is_client));
        let judged = tokio::time::timeout(timeout, judging).await;
        judged.unwrap_or_else(|_| {
            KAFKA.failed(format!("{subject}: no answer within {timeout:?}"), FIX)
        })
    }))
    .await
}

async fn judge(subject: &str, node: &Node, contact: &Contact, is_client: bool) -> Finding {
    let (address, security) = (node.kafka_address(), &contact.security);
    if page::is_loopback(address) && !page::is_loopback(&contact.address) {
        return KAFKA.warning(
            format!("{subject}, which works only on its own machine"),
            FIX,
        );
    }
    // Kafka's clients check the certificate against the advertised host.
    let settings = security.tls.clone().map(|it| Tls {
        server_name: None,
        ..it
    });
    let mut connection = match Connection::open(address, settings.as_ref()).await {
        Ok(connection) => connection,
        Err(it) if it.exit() == Exit::Unreachable => {
            return KAFKA.failed(format!("{subject}: {it}"), FIX);
        }
        Err(it) => return KAFKA.failed(format!("{subject}: {it}"), FIX_TLS),
    };
    let own = Response::from(ApiVersionsResponse::advertising(Api::ALL));
    match connection.call(ApiVersionsRequest::default().into()).await {
        Err(it) => {
            return KAFKA.failed(
                format!("{subject}: it does not answer as Kafka ({it})"),
                FIX,
            );
        }
        // During a migration, the address may still lead to the old Kafka.
        Ok(apis) if node.version == VERSION && apis != own => {
            return KAFKA.failed(format!("{subject}, where another broker answers"), FIX);
        }
        Ok(_) => {}
    }
    // The address may be wrong. A client would send its token there anyway, but that of an operator must not go there.
    if security.token.is_some() && (!is_client || security.check_address(address).is_err()) {
        return KAFKA.skipped(format!(
            "{subject}, which answers as Kafka: to check which node that is, use --client with TLS"
        ));
    }
    let described = match describe(&mut connection, contact).await {
        Ok(described) => described,
        Err(it) => {
            return KAFKA.failed(
                format!(
                    "{subject}, which refuses this caller and may belong to another cluster: {it}"
                ),
                FIX,
            );
        }
    };
    if !is_same_cluster(
        &described.cluster_id,
        contact.reading.status.cluster_digest(),
    ) {
        return KAFKA.failed(format!("{subject}, where another cluster answers"), FIX);
    }
    // A node lists its own address first. Nodes behind one load balancer have the same.
    let first = described
        .brokers
        .first()
        .map(|it| format!("{}:{}", it.host, it.port));
    match first.filter(|it| *it != address.replace(['[', ']'], "")) {
        Some(other) => KAFKA.failed(
            format!("{subject}, where another node answers, whose address is {other}"),
            FIX,
        ),
        None => KAFKA.ok(format!("{subject}, which answers as Kafka")),
    }
}

/// This needs credentials where `GetStatus` does, and no grant.
async fn describe(
    connection: &mut Connection,
    contact: &Contact,
) -> Result<DescribeClusterResponse, Failure> {
    let mut requests = Vec::new();
    if let Some(token) = &contact.security.token {
        let mechanism = "PLAIN".to_owned();
        let auth_bytes = Secret(format!("\0kelda\0{}", token::text(token)?).into());
        requests.push(SaslHandshakeRequest { mechanism }.into());
        requests.push(SaslAuthenticateRequest { auth_bytes }.into());
    }
    requests.push(DescribeClusterRequest::default().into());
    let mut cause = None;
    for request in requests {
        cause = match connection.call(request).await {
            Ok(Response::DescribeCluster(it)) if it.error_code == ErrorCode::NONE => return Ok(it),
            Ok(Response::DescribeCluster(it)) => it.error_message,
            Ok(Response::SaslAuthenticate(it)) if it.error_code != ErrorCode::NONE => {
                it.error_message
            }
            Ok(_) => continue,
            Err(error) => Some(error.to_string()),
        };
        break;
    }
    Err(Failure::failed(
        cause.as_deref().unwrap_or("it names no cause"),
    ))
}

/// Kafka's id of a cluster is its digest without the first bit.
fn is_same_cluster(kafka_id: &str, digest: &str) -> bool {
    u128::from_str_radix(digest, 16)
        .is_ok_and(|it| URL_SAFE_NO_PAD.encode((it & (u128::MAX >> 1)).to_be_bytes()) == kafka_id)
}
