//! The client's side of SASL.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use kelda_kafka::{ErrorCode, Response, Secret, messages::*};
use ring::{digest, hmac, pbkdf2};
use support::kafka::Kafka;

pub(super) const PLAIN: &str = "PLAIN";
pub(super) const OAUTHBEARER: &str = "OAUTHBEARER";
pub(super) const SCRAM_256: &str = "SCRAM-SHA-256";
pub(super) const SCRAM_512: &str = "SCRAM-SHA-512";
pub(super) const MECHANISMS: [&str; 4] = [PLAIN, OAUTHBEARER, SCRAM_256, SCRAM_512];
pub(super) const NONCE: &str = "a=nonce";

#[derive(Debug, PartialEq)]
pub(super) enum Refusal {
    /// Without a response, so that clients retry.
    Closed,
    Code(ErrorCode, String),
}

impl Refusal {
    #[track_caller]
    pub(super) fn assert_failed(&self, cause: &str) {
        let is_right = matches!(self, Self::Code(ErrorCode::SASL_AUTHENTICATION_FAILED, it) if it.contains(cause));
        assert!(is_right, "{self:?} lacks {cause:?}");
    }
}

pub(super) async fn handshake(kafka: &mut Kafka, mechanism: &str) -> Result<(), Refusal> {
    let mechanism = mechanism.to_owned();
    kafka.send(SaslHandshakeRequest { mechanism }).await;
    let Some(Response::SaslHandshake(response)) = kafka.response().await else {
        return Err(Refusal::Closed);
    };
    check(kafka, response.error_code, response.mechanisms.join(" ")).await
}

/// Returns the node's message and the lifetime.
pub(super) async fn step(kafka: &mut Kafka, message: &str) -> Result<(String, i64), Refusal> {
    let auth_bytes = Secret(message.to_owned().into());
    kafka.send(SaslAuthenticateRequest { auth_bytes }).await;
    let Some(Response::SaslAuthenticate(response)) = kafka.response().await else {
        return Err(Refusal::Closed);
    };
    check(
        kafka,
        response.error_code,
        response.error_message.unwrap_or_default(),
    )
    .await?;
    let answer = String::from_utf8(response.auth_bytes.0.into()).expect("text");
    Ok((answer, response.session_lifetime_ms))
}

async fn check(kafka: &mut Kafka, code: ErrorCode, message: String) -> Result<(), Refusal> {
    if code == ErrorCode::NONE {
        return Ok(());
    }
    assert_eq!(kafka.response().await, None, "a refusal closes");
    Err(Refusal::Code(code, message))
}

/// Returns the announced lifetime.
pub(super) async fn log_in(
    kafka: &mut Kafka,
    mechanism: &str,
    user: &str,
    secret: &str,
) -> Result<i64, Refusal> {
    handshake(kafka, mechanism).await?;
    let (last, expected) = match mechanism {
        PLAIN => (format!("\0{user}\0{secret}"), String::new()),
        OAUTHBEARER => (
            format!("n,,\x01auth=Bearer {secret}\x01extra=1\x01\x01"),
            String::new(),
        ),
        _ => {
            let (challenge, _) = step(kafka, &scram_first(user)).await?;
            scram_final(mechanism, user, secret, &challenge, "")
        }
    };
    let (answer, lifetime_ms) = step(kafka, &last).await?;
    assert_eq!(answer, expected);
    Ok(lifetime_ms)
}

pub(super) fn scram_first(user: &str) -> String {
    format!("n,,n={},r={NONCE}", user.replace('=', "=3D"))
}

/// The last messages of the client and the server. The client puts `extra` before the nonce.
pub(super) fn scram_final(
    mechanism: &str,
    user: &str,
    secret: &str,
    challenge: &str,
    extra: &str,
) -> (String, String) {
    let (mac, derivation) = match mechanism {
        SCRAM_256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        _ => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    };
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
    let [nonce, salt, iterations] = Vec::from_iter(challenge.split(',').map(|it| &it[2..]))[..]
    else {
        panic!("{challenge}");
    };
    let (salt, iterations) = (STANDARD.decode(salt).unwrap(), iterations.parse().unwrap());
    let mut salted = vec![0; mac.digest_algorithm().output_len()];
    pbkdf2::derive(
        derivation,
        iterations,
        &salt,
        secret.as_bytes(),
        &mut salted,
    );
    let last = format!("c=biws,r={extra}{nonce}");
    let signed = format!("{},{challenge},{last}", &scram_first(user)[3..]);
    let key = sign(&salted, "Client Key");
    let stored = digest::digest(mac.digest_algorithm(), key.as_ref());
    let mask = sign(stored.as_ref(), &signed);
    let proof = Vec::from_iter(key.as_ref().iter().zip(mask.as_ref()).map(|(a, b)| a ^ b));
    let signature = sign(sign(&salted, "Server Key").as_ref(), &signed);
    (
        format!("{last},p={}", STANDARD.encode(proof)),
        format!("v={}", STANDARD.encode(signature)),
    )
}
