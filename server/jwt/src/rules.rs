//! Judges one token by the keys and the time that it is given.

use std::sync::Arc;

use jsonwebtoken::{AlgorithmFamily, Validation, dangerous, errors::ErrorKind};
use kelda_types::access::{Identity, Principal};
use serde::Deserialize;
use serde_json::Value;

use crate::{KeySet, Trust, crypto};

/// It has room for the most groups, if they are UUIDs.
const TOKEN_BYTES_MAX: usize = 32 << 10;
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
    /// The issuer in the names of principals. It is also the value of `iss`, unless the key set spells it otherwise.
    pub issuer: String,
    /// A value of `aud`. For OIDC, it may list several plain names with commas between them.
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
    /// The token only says that its bearer has groups, and not which.
    pub has_omitted_groups: bool,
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

/// Refuses a token that is too large for any issuer.
pub fn check_size(token: &str) -> Result<(), Refusal> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(Refusal::Invalid(
            "the JWT is too large, with more than 32 KiB: let the issuer send fewer groups or claims",
        ));
    }
    Ok(())
}

/// The issuer that a token names, unverified: it only selects the [`Rules`].
pub fn claimed_issuer(token: &str) -> Result<String, Refusal> {
    #[derive(Deserialize)]
    struct Claims {
        iss: Option<String>,
    }
    check_size(token)?;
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
        self.check_audience(&claims)?;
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
            has_omitted_groups: matches!(&self.subjects, Subjects::Oidc { groups_claim } if omits(&claims, groups_claim)),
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
        let spelled = match self.subjects {
            Subjects::Oidc { .. } => keys.issuer.as_ref(),
            Subjects::ServiceAccounts => None,
        };
        validation.set_issuer(&[spelled.unwrap_or(&self.issuer)]);
        // Otherwise the library checks it only where it is present.
        validation.set_required_spec_claims(&["iss"]);
        // It knows only `aud`.
        validation.validate_aud = false;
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

    fn check_audience(&self, claims: &Value) -> Result<(), Refusal> {
        let is_oidc = matches!(self.subjects, Subjects::Oidc { .. });
        let parts = || self.audience.split(',').map(str::trim);
        // A distinguished name, a URL or a phrase may have commas of its own, and its parts are no audiences.
        let is_list = is_oidc && !parts().any(|it| it.contains(['=', ':', '/', ' ']));
        let is_ours = |value: &Value| {
            *value == self.audience || is_list && parts().any(|it| !it.is_empty() && *value == it)
        };
        let other = Refusal::Invalid("the JWT is for another audience (aud)");
        match &claims["aud"] {
            Value::Array(values) => values.iter().any(is_ours).then_some(()).ok_or(other),
            value @ Value::String(_) => is_ours(value).then_some(()).ok_or(other),
            // Only Cognito writes token_use. For other issuers, a token of our client may be meant for any server.
            Value::Null if is_oidc && claims["token_use"] == "access" => {
                let other = "the JWT has no audience (aud), and is of another client (client_id) than --oidc-audience names";
                is_ours(&claims["client_id"])
                    .then_some(())
                    .ok_or(Refusal::Invalid(other))
            }
            _ => Err(missing("aud")),
        }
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
            return Err(Refusal::Invalid(
                "the JWT is too large, with more than 512 groups: let the issuer send only those that have grants",
            ));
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
    let of_cognito = || claims.get("cognito:groups").filter(|_| name == "groups");
    match claims.get(name).or_else(nested).or_else(of_cognito) {
        Some(Value::Array(values)) => values,
        Some(value) => std::slice::from_ref(value),
        None => &[],
    }
}

/// Whether the issuer sends a pointer in place of a claim (OpenID Connect Core, section 5.6.2), or Entra ID's bare flag.
fn omits(claims: &Value, name: &str) -> bool {
    let has_flag = claims["hasgroups"] == true || claims["hasgroups"] == "true";
    let is_announced = claims["_claim_names"].get(name).is_some() || name == "groups" && has_flag;
    is_announced && listed(claims, name).is_empty()
}

/// Seconds may have a fraction. The cast saturates.
fn time_ms(seconds: &Value) -> Option<i64> {
    Some((seconds.as_f64()? * 1_000.0) as i64)
}

fn explain(error: &ErrorKind) -> Refusal {
    match error {
        ErrorKind::InvalidSignature => WRONG_SIGNATURE,
        ErrorKind::InvalidIssuer => UNKNOWN_ISSUER,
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
