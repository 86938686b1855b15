//! Whether the advertised Kafka addresses work from this machine. A client uses them after its first request, whichever
//! address it was given.

use std::{collections::BTreeMap, error::Error, time::Duration};

use bytes::BytesMut;
use futures::future::join_all;
use kelda_client::Tls;
use kelda_kafka::{
    Api, Limits, RequestHeader, Response, decode_response, encode_request,
    messages::{ApiVersionsRequest, ApiVersionsResponse},
    take_frame,
};
use kelda_proto::v1::Node;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::{
    cluster::{Contact, VERSION},
    finding::{Check, Finding},
};
use crate::{client::tls, page};

const KAFKA: Check = Check("kafka");
const FIX: &str = "set its --advertise-kafka-address to a host and port that lead clients to its --kafka-port, and open that port";
const FIX_TLS: &str = "let its --advertise-kafka-address lead to its --kafka-port, with a host that its certificate names";
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// One finding for each address of a running node. A stopped one may be the very node that is checked before its start.
pub(super) async fn check(contacts: &[Contact], timeout: Duration) -> Vec<Finding> {
    let mut advertised = BTreeMap::new();
    for contact in contacts {
        for node in contact.reading.nodes.iter().filter(|it| it.alive) {
            if let Some(address) = &node.kafka_address {
                advertised.entry(address).or_insert((node, contact));
            }
        }
    }
    join_all(
        advertised
            .into_values()
            .map(|(node, contact)| judge(node, contact, timeout)),
    )
    .await
}

async fn judge(node: &Node, contact: &Contact, timeout: Duration) -> Finding {
    let address = node.kafka_address();
    let subject = format!("{} advertises {address}", node.name);
    if page::is_loopback(address) && !page::is_loopback(&contact.address) {
        return KAFKA.warning(
            format!("{subject}, which works only on its own machine"),
            FIX,
        );
    }
    let probing = Box::pin(probe(address, contact.security.tls.clone()));
    match tokio::time::timeout(timeout, probing).await {
        // During a migration, the address may still lead to the old Kafka.
        Ok(Ok(apis))
            if node.version == VERSION
                && apis != ApiVersionsResponse::advertising(Api::ALL).into() =>
        {
            KAFKA.failed(format!("{subject}, where another broker answers"), FIX)
        }
        Ok(Ok(_)) => KAFKA.ok(format!("{subject}, which answers as Kafka")),
        Ok(Err((cause, fix))) => KAFKA.failed(format!("{subject}: {cause}"), fix),
        Err(_) => KAFKA.failed(format!("{subject}: no answer within {timeout:?}"), FIX),
    }
}

/// The error has the cause and the fix.
async fn probe(address: &str, settings: Option<Tls>) -> Result<Response, (String, &'static str)> {
    let stream = page::connect(address)
        .await
        .map_err(|it| (it.to_string(), FIX))?;
    let answered = match settings {
        Some(mut settings) => {
            // Kafka's clients check the certificate against the advertised host.
            settings.server_name = None;
            let secured = tls::secure(stream, address, &settings).await;
            ask_versions(secured.map_err(|it| (it.to_string(), FIX_TLS))?).await
        }
        None => ask_versions(stream).await,
    };
    answered.map_err(|it| (format!("it does not answer as Kafka ({it})"), FIX))
}

/// This request needs no login, so no token goes to an address that may be wrong.
async fn ask_versions(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> Result<Response, Box<dyn Error + Send + Sync>> {
    let header = RequestHeader {
        api: Api::ApiVersions,
        version: 0,
        correlation_id: 1,
        client_id: Some("kelda-doctor".to_owned()),
    };
    let mut request = encode_request(&header, &ApiVersionsRequest::default().into())?;
    stream.write_all_buf(&mut request).await?;
    stream.flush().await?;
    let mut received = BytesMut::new();
    while stream.read_buf(&mut received).await? > 0 {
        if let Some(frame) = take_frame(&mut received, RESPONSE_BYTES_MAX)? {
            return Ok(decode_response(&header, &frame, Limits::default())?);
        }
    }
    Err("the connection was closed".into())
}
