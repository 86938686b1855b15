//! The public keys of an issuer (RFC 7517).

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Header};
use serde::Deserialize;
use serde_json::Value;

const KEYS_MAX: usize = 1_000;
/// Bounds the work for a token without a key id.
const CANDIDATES_MAX: usize = 8;

/// The member that a download adds to a key set, so that it is saved with the keys.
pub(crate) const ISSUER_MEMBER: &str = "kelda_issuer";

/// The keys of a JWK set that can verify signatures.
#[derive(Debug, Default)]
pub struct KeySet {
    keys: Vec<Key>,
    /// The issuer as its discovery document spells it.
    pub(crate) issuer: Option<String>,
}

/// Whether the issuer still publishes a key.
#[derive(Clone, Debug, Default)]
pub struct Trust {
    is_withdrawn: Arc<AtomicBool>,
}

#[derive(Debug)]
pub(crate) struct Key {
    jwk: Jwk,
    algorithms: Vec<Algorithm>,
    pub(crate) public: DecodingKey,
    pub(crate) trust: Trust,
}

#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(default)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    alg: Option<Algorithm>,
    #[serde(rename = "use")]
    usage: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Skips keys that are malformed, of an unknown kind, or for encryption. None if the document is not a JWK set.
    pub fn parse(document: &[u8]) -> Option<Self> {
        let document: Value = serde_json::from_slice(document).ok()?;
        let keys = document.get("keys")?.as_array()?.iter();
        let keys = keys.filter_map(|it| Key::new(Jwk::deserialize(it).ok()?));
        Some(Self {
            keys: keys.take(KEYS_MAX).collect(),
            issuer: document[ISSUER_MEMBER].as_str().map(str::to_owned),
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        let others = other.keys.iter().map(|it| &it.jwk);
        self.issuer == other.issuer && self.keys.iter().map(|it| &it.jwk).eq(others)
    }

    /// The keys that may have signed a token.
    pub(crate) fn candidates(&self, header: &Header) -> impl Iterator<Item = &Key> {
        let fits = |key: &&Key| {
            let ids = header.kid.as_ref().zip(key.jwk.kid.as_ref());
            ids.is_none_or(|(named, own)| named == own) && key.algorithms.contains(&header.alg)
        };
        self.keys.iter().filter(fits).take(CANDIDATES_MAX)
    }

    /// Takes over the trust in the keys that stay, and ends the trust in the others. Returns whether any has ended.
    pub(crate) fn succeed(&mut self, former: &Self) -> bool {
        for key in &mut self.keys {
            if let Some(same) = former.find(key) {
                key.trust = same.trust.clone();
            }
        }
        let mut has_withdrawn = false;
        for key in former.keys.iter().filter(|key| self.find(key).is_none()) {
            key.trust.is_withdrawn.store(true, Ordering::Release);
            has_withdrawn = true;
        }
        has_withdrawn
    }

    fn find(&self, key: &Key) -> Option<&Key> {
        self.keys.iter().find(|it| it.jwk == key.jwk)
    }
}

impl Trust {
    /// False for ever, once the key is withdrawn.
    pub fn holds(&self) -> bool {
        !self.is_withdrawn.load(Ordering::Acquire)
    }
}

impl Key {
    fn new(jwk: Jwk) -> Option<Self> {
        // Some issuers write an empty list for "not given".
        let operations = jwk.key_ops.as_deref().unwrap_or_default();
        let verifies = operations.is_empty() || operations.iter().any(|it| it == "verify");
        if !verifies || jwk.usage.as_ref().is_some_and(|it| it != "sig") {
            return None;
        }
        let (mut algorithms, public) = match (jwk.kty.as_str(), jwk.crv.as_deref()) {
            ("RSA", _) => (
                AlgorithmFamily::Rsa.algorithms().to_vec(),
                DecodingKey::from_rsa_raw_components(&number(&jwk.n)?, &number(&jwk.e)?),
            ),
            ("EC", Some("P-256")) => (vec![Algorithm::ES256], point(&jwk, 32)?),
            ("EC", Some("P-384")) => (vec![Algorithm::ES384], point(&jwk, 48)?),
            ("OKP", Some("Ed25519")) => (
                vec![Algorithm::EdDSA],
                DecodingKey::from_ed_der(&bytes(&jwk.x)?),
            ),
            _ => return None,
        };
        algorithms.retain(|it| jwk.alg.is_none_or(|only| only == *it));
        Some(Self {
            jwk,
            algorithms,
            public,
            trust: Trust::default(),
        })
    }
}

fn bytes(field: &Option<String>) -> Option<Vec<u8>> {
    let unpadded = field.as_ref()?.trim_end_matches('=');
    URL_SAFE_NO_PAD.decode(unpadded).ok()
}

/// Some issuers add or drop leading zeros, and ring refuses both.
fn number(field: &Option<String>) -> Option<Vec<u8>> {
    let digits = bytes(field)?.into_iter();
    Some(digits.skip_while(|it| *it == 0).collect())
}

fn point(jwk: &Jwk, coordinate_bytes: usize) -> Option<DecodingKey> {
    const UNCOMPRESSED: u8 = 4;
    let mut point = vec![UNCOMPRESSED];
    for coordinate in [number(&jwk.x)?, number(&jwk.y)?] {
        let zeros = coordinate_bytes.checked_sub(coordinate.len())?;
        point.extend(std::iter::repeat_n(0, zeros).chain(coordinate));
    }
    Some(DecodingKey::from_ec_der(&point))
}
