//! A cluster key, and the values that are derived from it.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::hkdf::{HKDF_SHA256, Salt};

/// The secret that the nodes of a cluster share. It is never printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key(pub [u8; 32]);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

impl Key {
    /// Reads 32 bytes as base64 or hex.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = if text.len() == 64 {
            let digits = text.as_bytes().chunks(2).map(|pair| {
                let pair = std::str::from_utf8(pair).ok()?;
                let is_hex = pair.bytes().all(|byte| byte.is_ascii_hexdigit());
                is_hex.then(|| u8::from_str_radix(pair, 16).ok())?
            });
            digits.collect::<Option<Vec<u8>>>()?
        } else {
            STANDARD.decode(text).ok()?
        };
        bytes.try_into().ok().map(Self)
    }

    /// 16 hex digits that identify the key and reveal nothing of it.
    pub fn fingerprint(&self) -> String {
        let bytes = self.derive("fingerprint").into_iter().take(8);
        bytes.map(|byte| format!("{byte:02x}")).collect()
    }

    /// Nodes of all versions must agree on the result.
    pub(super) fn derive(&self, purpose: &str) -> [u8; 32] {
        let mut bytes = [0; 32];
        Salt::new(HKDF_SHA256, b"kelda cluster key")
            .extract(&self.0)
            .expand(&[purpose.as_bytes()], HKDF_SHA256)
            .and_then(|output| output.fill(&mut bytes))
            .expect("SHA-256 has 32 bytes");
        bytes
    }
}
