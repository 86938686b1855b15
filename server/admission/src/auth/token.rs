//! The secrets of bearer tokens. They are random, so a fast hash protects them as well as a slow one.

use sha2::{Digest as _, Sha256};

/// Tells a token from a JWT, and lets scanners for leaked secrets find it.
pub(super) const PREFIX: &str = "kelda_";

/// Makes a secret: `kelda_` and 64 hexadecimal digits.
///
/// # Errors
/// If the system provides no random numbers.
pub fn generate() -> Result<String, getrandom::Error> {
    let mut random = [0; 32];
    getrandom::fill(&mut random)?;
    Ok(format!("{PREFIX}{}", hex(&random)))
}

/// The SHA-256 of a whole secret.
pub fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret).into()
}

/// Hides the secrets in a text: each is also a valid name of a topic, so a caller may send one by mistake.
pub fn masked(mut text: String) -> String {
    let starts: Vec<_> = text
        .rmatch_indices(PREFIX)
        .map(|(at, _)| at + PREFIX.len())
        .collect();
    for start in starts {
        let digits = text[start..]
            .bytes()
            .take_while(u8::is_ascii_hexdigit)
            .count();
        if digits >= 64 {
            text.replace_range(start..start + digits, "(hidden)");
        }
    }
    text
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_differ_and_are_hashed_with_sha_256() {
        let secret = generate().unwrap();
        assert_eq!(secret.strip_prefix("kelda_").unwrap().len(), 64);
        assert_ne!(secret, generate().unwrap());
        assert_eq!(hex(&hash("abc")[..8]), "ba7816bf8f01cfea");
    }
}
