//! Judges one token by the keys and the time that it is given.

use std::sync::Arc;

use jsonwebtoken::{AlgorithmFamily, Validation, dangerous, errors::ErrorKind};
use kelda_types::access::{Identity, Principal};
use serde::Deserialize;
use serde_json::Value;

use crate::{KeySet, Trust, crypto};

const TOKEN_BYTES_MAX: usize = 16 << 10;
/// Each call looks up the grants of each group.
const GROUPS_MAX: usize = 512;
/// A fresh token must pass although the issuer's clock is a little ahead. Expiry has no leeway.
const NOT_BEFORE_LEEWAY_MS: i64 = 10_000;

const MALFORMED: Refusal = Refusal::Invalid("the JWT is malformed");
pub(crate) const UNKNOWN_ISSUER: Refusal =
    Refusal::Invalid("the JWT's issuer (iss) is not one that this node trusts");
pub(crate) const UNKNOWN_KEY: Refusal =
    Refusal::Invalid("the issuer publishes no key for the JWT's key id and algorithm");
pub(crate) const WRONG_SIGNATURE: Refusal = Refusal::Invalid("the JWT's signature is wrong");

/// The demands on the tokens of one issuer.
#[derive(Debug)]
pub struct Rules {
    /// The value of `iss`.
    pub issuer: String,
    /// A value of `aud`.
    pub audience: String,
    /// The meaning of `sub`.
    pub subjects: Subjects,
}

/// How claims become a principal and its groups.
#[derive(Debug)]
pub enum Subjects {
    /// `oidc:ISSUER#SUBJECT`, with the groups of this claim.
    Oidc { groups_claim: String },
    /// `k8s:NAMESPACE/NAME`, in the group of its namespace.
    ServiceAccounts,
}

/// The bearer of a valid token.
#[derive(Clone, Debug)]
pub struct Verified {
    /// Its principal and groups.
    pub identity: Arc<Identity>,
    /// The first moment at which the token is not valid, in milliseconds since 1970.
    pub expire_time_ms: i64,
    /// Ends earlier if the issuer withdraws the key.
    pub trust: Trust,
}

/// Why a token does not pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Only for a token whose signature, issuer and audience are right.
    #[error("the JWT has expired")]
    Expired,
    /// The text is fixed, so that it cannot hold a part of the token.
    #[error("{0}")]
    Invalid(&'static str),
    /// The token may be valid.
    #[error("the keys of the JWT's issuer cannot be fetched")]
    Unavailable,
}

/// The issuer that a token names, unverified: it only selects the [`Rules`].
pub fn claimed_issuer(token: &str) -> Result<String, Refusal> {
    #[derive(Deserialize)]
    struct Claims {
        iss: Option<String>,
    }
    if token.len() > TOKEN_BYTES_MAX {
        return Err(Refusal::Invalid("the JWT is larger than 16 KiB"));
    }
    let claims: Claims = dangerous::insecure_decode_claims(token).map_err(|_| MALFORMED)?;
    claims.iss.ok_or(missing("iss"))
}

/// When a token claims to have been issued, unverified.
pub(crate) fn claimed_issue_time_ms(token: &str) -> Option<i64> {
    let claims: Value = dangerous::insecure_decode_claims(token).ok()?;
    time_ms(claims.get("iat").unwrap_or(&claims["nbf"]))
}

impl Rules {
    /// Checks the signature and all claims.
    pub fn check(&self, token: &str, keys: &KeySet, now_ms: i64) -> Result<Verified, Refusal> {
        let (claims, trust) = self.signed_claims(token, keys)?;
        let expire_time_ms = time_ms(&claims["exp"]).ok_or(missing("exp"))?;
        // Many providers leave nbf out.
        let not_before = claims.get("nbf").unwrap_or(&claims["iat"]);
        let not_before_ms = time_ms(not_before).ok_or(missing("nbf"))?;
        if not_before_ms > now_ms.saturating_add(NOT_BEFORE_LEEWAY_MS) {
            return Err(Refusal::Invalid(
                "the JWT is not valid yet: compare the clocks of the issuer and the node",
            ));
        }
        if now_ms >= expire_time_ms {
            return Err(Refusal::Expired);
        }
        Ok(Verified {
            identity: Arc::new(self.identity(&claims)?),
            expire_time_ms,
            trust,
        })
    }

    fn signed_claims(&self, token: &str, keys: &KeySet) -> Result<(Value, Trust), Refusal> {
        crypto::install();
        let header = jsonwebtoken::decode_header(token).ok();
        let header = header.filter(|it| it.alg.family() != AlgorithmFamily::Hmac);
        let header = header.ok_or(Refusal::Invalid(
            "the JWT's header names no supported algorithm: use RS*, PS*, ES256, ES384 or EdDSA",
        ))?;
        let mut validation = Validation::new(header.alg);
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&[&self.audience]);
        // Otherwise the library checks these only where they are present.
        validation.set_required_spec_claims(&["iss", "aud"]);
        // It would read the wall clock.
        validation.validate_exp = false;

        let mut refusal = UNKNOWN_KEY;
        for key in keys.candidates(&header) {
            match jsonwebtoken::decode(token, &key.public, &validation) {
                Ok(decoded) => return Ok((decoded.claims, key.trust.clone())),
                Err(error) => refusal = explain(error.kind()),
            }
            if refusal != WRONG_SIGNATURE {
                break;
            }
        }
        Err(refusal)
    }

    fn identity(&self, claims: &Value) -> Result<Identity, Refusal> {
        let subject = claims["sub"].as_str().filter(|it| !it.is_empty());
        let subject = subject.ok_or(missing("sub"))?;
        let Subjects::Oidc { groups_claim } = &self.subjects else {
            return service_account(subject).ok_or(Refusal::Invalid(
                "the JWT's subject (sub) is not a service account",
            ));
        };
        let principal = Principal::oidc(&self.issuer, subject).map_err(|_| {
            Refusal::Invalid("the JWT's subject (sub) is too long or has control characters")
        })?;
        let names = listed(claims, groups_claim);
        if names.len() > GROUPS_MAX {
            return Err(Refusal::Invalid("the JWT has more than 512 groups"));
        }
        // No grant can name a malformed group, so nothing is lost with it.
        let group = |name: &Value| Principal::oidc_group(&self.issuer, name.as_str()?).ok();
        let groups = names.iter().filter_map(group).collect();
        Ok(Identity { principal, groups })
    }
}

fn service_account(subject: &str) -> Option<Identity> {
    let account = subject.strip_prefix("system:serviceaccount:")?;
    let (namespace, name) = account.split_once(':')?;
    Some(Identity {
        principal: Principal::k8s(namespace, name).ok()?,
        groups: [Principal::k8s_group(namespace).ok()?].into(),
    })
}

/// The values of a claim. Its whole name is tried before the path, since names are often URLs with dots.
fn listed<'a>(claims: &'a Value, name: &str) -> &'a [Value] {
    let nested = || name.split('.').try_fold(claims, |it, step| it.get(step));
    match claims.get(name).or_else(nested) {
        Some(Value::Array(values)) => values,
        Some(value) => std::slice::from_ref(value),
        None => &[],
    }
}

/// Seconds may have a fraction. The cast saturates.
fn time_ms(seconds: &Value) -> Option<i64> {
    Some((seconds.as_f64()? * 1_000.0) as i64)
}

fn explain(error: &ErrorKind) -> Refusal {
    match error {
        ErrorKind::InvalidSignature => WRONG_SIGNATURE,
        ErrorKind::InvalidIssuer => UNKNOWN_ISSUER,
        ErrorKind::InvalidAudience => Refusal::Invalid("the JWT is for another audience (aud)"),
        ErrorKind::MissingRequiredClaim(claim) => missing(claim),
        _ => MALFORMED,
    }
}

fn missing(claim: &str) -> Refusal {
    match claim {
        "iss" => Refusal::Invalid("the JWT has no issuer (iss)"),
        "aud" => Refusal::Invalid("the JWT has no audience (aud)"),
        "sub" => Refusal::Invalid("the JWT has no subject (sub)"),
        "exp" => Refusal::Invalid("the JWT has no expiry (exp)"),
        "nbf" => Refusal::Invalid("the JWT has no not-before time (nbf or iat)"),
        _ => MALFORMED,
    }
}
