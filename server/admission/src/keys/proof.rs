//! Proof on a plain connection that a node has a key of its cluster.
//!
//! A proof says who calls whom, and is the same each time. It keeps nodes out that were given another key or none. Whoever can
//! read the network can repeat it, so it counts for nothing where TLS is required.

use std::fmt::Write as _;

use hmac::{Hmac, KeyInit as _, Mac as _};
use kelda_tls::Mode;
use sha2::Sha256;

use super::{Keys, LoadedKey, Plain};

/// A proof that is never valid. Its refusal tells whether the callee has a key, see [`Plain::of_refusal`].
pub const PROBE: &str = "probe";

/// Released nodes refuse with these two, so they must not change.
const NO_KEY_HERE: &str = "the caller has a key, and the nodes of this cluster have none: start it without --gossip-key-file";
const OTHER_KEY: &str =
    "the caller has another key than this cluster: correct its --gossip-key-file";

const NO_PROOF: &str = "the nodes of this cluster have a key, and the caller has none: give it their --gossip-key-file";
const USE_TLS: &str = "this node uses TLS: give the caller the same cluster key, with --secrets";

impl Plain {
    /// Reads the refusal of a [`PROBE`]; `None` unless it comes from a node without TLS.
    pub fn of_refusal(refusal: &str) -> Option<Self> {
        match refusal {
            NO_KEY_HERE => Some(Self::WithoutKey),
            OTHER_KEY => Some(Self::WithKey),
            _ => None,
        }
    }
}

impl Keys {
    /// Proves to have a key to whoever knows what is said; nothing if the other nodes expect no proof.
    pub fn prove(&self, said: &str) -> Option<String> {
        if self.tls == Mode::Required || self.has_keyless_member() {
            return None;
        }
        let key = self.loaded.borrow().first()?.key;
        let proof = mac(&key.0, said).finalize().into_bytes();
        Some(proof.iter().fold(String::new(), |mut text, byte| {
            // Writing to a string does not fail.
            let _ = write!(text, "{byte:02x}");
            text
        }))
    }

    /// Checks a proof of what is said, and returns its key; without keys there must be none.
    pub(crate) fn check(
        &self,
        said: &str,
        proof: Option<&str>,
    ) -> Result<Option<LoadedKey>, &'static str> {
        let keys = self.loaded.borrow();
        match (self.tls, proof) {
            (Mode::Required, _) | (Mode::Optional, Some(PROBE)) => Err(USE_TLS),
            (Mode::Off, None) if keys.is_empty() => Ok(None),
            (Mode::Off, Some(_)) if keys.is_empty() => Err(NO_KEY_HERE),
            (_, None) if self.has_keyless_member() || self.expects(Plain::Joining) => Ok(None),
            (_, None) => Err(NO_PROOF),
            (_, Some(proof)) => {
                let proof = bytes(proof).unwrap_or_default();
                let proves = |it: &&LoadedKey| mac(&it.key.0, said).verify_slice(&proof).is_ok();
                keys.iter().find(proves).cloned().map(Some).ok_or(OTHER_KEY)
            }
        }
    }
}

fn mac(key: &[u8; 32], said: &str) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("keys of any length will do");
    // Nothing else is ever proved with these keys.
    mac.update(b"kelda peer\0");
    mac.update(said.as_bytes());
    mac
}

fn bytes(hex: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<u8>> = hex
        .chars()
        .map(|digit| {
            digit
                .to_digit(16)
                .and_then(|digit| u8::try_from(digit).ok())
        })
        .collect();
    Some(
        digits?
            .chunks(2)
            .map(|pair| pair.iter().fold(0, |byte, digit| byte << 4 | digit))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use kelda_tls::peer::Key;

    use super::*;

    fn keys(all: &[u8]) -> Keys {
        let all: Vec<_> = all.iter().map(|byte| Key([*byte; 32])).collect();
        Keys::new(&all, Mode::Off)
    }

    #[test]
    fn only_optional_tls_does_without_a_key_and_only_while_it_must() {
        for tls in [Mode::Off, Mode::Optional, Mode::Required] {
            for reason in [Plain::WithKey, Plain::WithoutKey, Plain::Joining] {
                let keys = Keys::new(&[Key([1; 32])], tls);
                let guard = keys.expect_plain(reason);
                let admits = tls == Mode::Optional && reason != Plain::WithKey;
                assert_eq!(
                    keys.check("join", None).is_ok(),
                    admits,
                    "{tls:?} {reason:?}"
                );
                drop(guard);
                assert!(keys.check("join", None).is_err());
            }
        }
    }

    #[test]
    fn a_proof_counts_unless_tls_is_required() {
        let proof = keys(&[1]).prove("join");
        for (tls, counts) in [(Mode::Optional, true), (Mode::Required, false)] {
            let keys = Keys::new(&[Key([1; 32])], tls);
            assert_eq!(keys.check("join", proof.as_deref()).is_ok(), counts);
        }
    }

    #[test]
    fn a_probe_finds_only_nodes_without_tls() {
        let probe = |keys: Keys| Plain::of_refusal(keys.check("join", Some(PROBE)).err()?);
        assert_eq!(probe(keys(&[])), Some(Plain::WithoutKey));
        assert_eq!(probe(keys(&[1])), Some(Plain::WithKey));
        assert_eq!(probe(Keys::new(&[Key([1; 32])], Mode::Optional)), None);
    }

    #[test]
    fn only_who_has_one_of_the_keys_proves_it() {
        let cluster = keys(&[1, 2]);
        let proofs = [
            (keys(&[1]), true),
            (keys(&[2, 3]), true),
            (keys(&[3, 1]), false),
            (keys(&[]), false),
        ];
        for (caller, accepted) in proofs {
            let proof = caller.prove("2 to 1");
            let checked = cluster.check("2 to 1", proof.as_deref());
            assert_eq!(checked.is_ok(), accepted, "{proof:?}");
            assert!(cluster.check("3 to 1", proof.as_deref()).is_err());
        }
        for proof in ["", "0", "zz", "äöü", &"00".repeat(32), &"0".repeat(9999)] {
            assert!(cluster.check("2 to 1", Some(proof)).is_err(), "{proof}");
        }
    }

    #[test]
    fn without_keys_nobody_may_have_one() {
        assert!(keys(&[]).check("2 to 1", None).is_ok());
        let proof = keys(&[1]).prove("2 to 1");
        assert!(keys(&[]).check("2 to 1", proof.as_deref()).is_err());
    }
}
