//! The keys and proofs of SCRAM (RFC 5802), with a principal as the user and a token as the password.
//!
//! The salt follows from the user's name alone. So one challenge fits all tokens of a principal, and tells nobody whether there
//! are any. A token has 256 random bits, so neither a random salt nor more iterations would make it harder to guess.

use std::num::NonZeroU32;

use kelda_machine::access::Access;
use kelda_types::access::{Principal, ScramKeys};
use ring::{digest, hmac, pbkdf2};

use super::{connection::is_same_secret, token};

/// The fewest that clients accept. Stored keys depend on it, and on [`salt`].
pub const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("it is not zero");
/// Tokens of one principal that a proof is compared with. It bounds the work that a stranger can cause.
const CANDIDATES_MAX: usize = 256;

/// The hash function of a mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// That of SCRAM-SHA-256.
    Sha256,
    /// That of SCRAM-SHA-512.
    Sha512,
}

/// A client's answer to a challenge.
pub struct Proof {
    /// The hash function.
    pub hash: Hash,
    /// `NAME` or `token:NAME`.
    pub user: String,
    /// The messages that both sides sign.
    pub auth_message: String,
    /// The client's key, masked with its signature.
    pub client_proof: Vec<u8>,
}

/// The salt of `NAME` or `token:NAME`.
pub fn salt(user: &str) -> [u8; 32] {
    let name = user.strip_prefix("token:").unwrap_or(user);
    token::hash(&format!("kelda scram {name}"))
}

/// The keys for a new token. This takes several milliseconds.
pub fn keys(principal: &Principal, secret: &str) -> ScramKeys {
    salted_keys(&salt(principal.as_str()), secret)
}

fn salted_keys(salt: &[u8], password: &str) -> ScramKeys {
    let mut keys = Vec::new();
    for (hash, derivation) in [
        (Hash::Sha256, pbkdf2::PBKDF2_HMAC_SHA256),
        (Hash::Sha512, pbkdf2::PBKDF2_HMAC_SHA512),
    ] {
        let mut salted = vec![0; hash.algorithm().digest_algorithm().output_len()];
        pbkdf2::derive(
            derivation,
            ITERATIONS,
            salt,
            password.as_bytes(),
            &mut salted,
        );
        keys.extend(hash.digest(&hash.sign(&salted, "Client Key")));
        keys.extend(hash.sign(&salted, "Server Key"));
    }
    ScramKeys(keys.try_into().expect("there are two keys of each hash"))
}

impl Hash {
    fn algorithm(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        let digest = digest::digest(self.algorithm().digest_algorithm(), bytes);
        digest.as_ref().to_vec()
    }

    fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        let key = hmac::Key::new(self.algorithm(), key);
        hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
    }

    /// Its StoredKey and its ServerKey.
    fn pick(self, keys: &ScramKeys) -> (&[u8], &[u8]) {
        let (short, long) = keys.0.split_at(2 * digest::SHA256_OUTPUT_LEN);
        let pair = if self == Self::Sha256 { short } else { long };
        pair.split_at(pair.len() / 2)
    }
}

impl Proof {
    /// The hash of the token that it was made with. That may be expired or revoked, so that its bearer hears the cause.
    pub(super) fn find_token(&self, access: &Access) -> Option<[u8; 32]> {
        access
            .scram_tokens(Principal::token(&self.user).ok()?)
            .take(CANDIDATES_MAX)
            .find(|it| it.scram_keys.as_ref().is_some_and(|keys| self.fits(keys)))
            .map(|it| it.sha256)
    }

    fn fits(&self, keys: &ScramKeys) -> bool {
        let (stored_key, _) = self.hash.pick(keys);
        let signature = self.hash.sign(stored_key, &self.auth_message);
        let pairs = self.client_proof.iter().zip(&signature);
        let client_key: Vec<_> = pairs.map(|(a, b)| a ^ b).collect();
        self.client_proof.len() == signature.len()
            && is_same_secret(&self.hash.digest(&client_key), stored_key)
    }

    pub(super) fn server_signature(&self, keys: &ScramKeys) -> Vec<u8> {
        let (_, server_key) = self.hash.pick(keys);
        self.hash.sign(server_key, &self.auth_message)
    }
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, engine::general_purpose::STANDARD};

    use super::*;

    #[test]
    fn the_example_of_rfc_7677_holds_and_no_other_proof() {
        let bytes = |text: &str| STANDARD.decode(text).unwrap();
        let salt = "W22ZaJ0SNY7soEsUEjb6gQ==";
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let mut proof = Proof {
            hash: Hash::Sha256,
            user: "user".to_owned(),
            auth_message: format!(
                "n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s={salt},i=4096,c=biws,r={nonce}"
            ),
            client_proof: bytes("dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="),
        };
        let keys = salted_keys(&bytes(salt), "pencil");
        assert!(proof.fits(&keys));
        assert_eq!(
            proof.server_signature(&keys),
            bytes("6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")
        );
        assert!(!proof.fits(&salted_keys(&bytes(salt), "pen")));
        for length in [33, 31, 0] {
            proof.client_proof.resize(length, 0);
            assert!(!proof.fits(&keys), "{length}");
        }
    }

    /// Python's `hashlib` and `hmac` gave this digest, by the comment of `HashedToken.scram_keys`.
    #[test]
    fn the_stored_keys_of_a_token_never_change() {
        let keys = keys(&Principal::token("app").unwrap(), "kelda_0");
        assert_eq!(
            STANDARD.encode(Hash::Sha256.digest(&keys.0)),
            "6YKqwNct40CHVQvQD0uz0wp5/2Pdh6dtAUAR4qe2OpA="
        );
    }
}
