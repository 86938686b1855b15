//! Parses the `authorization` header and the file of admin hashes. `fuzz/` includes this file, so it imports nothing of the crate.

use base64::{Engine as _, engine::general_purpose::STANDARD};

/// The secret in `Bearer SECRET`, or the password of `Basic`, whatever its user name.
pub(super) fn secret(header: &[u8]) -> Option<String> {
    let (scheme, rest) = str::from_utf8(header).ok()?.trim_ascii().split_once(' ')?;
    let rest = rest.trim_ascii();
    let secret = if scheme.eq_ignore_ascii_case("bearer") {
        rest.to_owned()
    } else if scheme.eq_ignore_ascii_case("basic") {
        let pair = String::from_utf8(STANDARD.decode(rest).ok()?).ok()?;
        // No secret has a colon, but the name of a principal has.
        pair.rsplit_once(':')?.1.trim_ascii().to_owned()
    } else {
        return None;
    };
    (!secret.is_empty() && secret.bytes().all(|it| it.is_ascii_graphic())).then_some(secret)
}

/// The hash of each line, or the number of a line that has none. Comments, and the file name that `sha256sum` adds, are ignored.
pub fn hashes(text: &str) -> Vec<Result<[u8; 32], usize>> {
    let text = text.replace("\r\n", "\n");
    let lines = (1..).zip(text.split(['\n', '\r']));
    let hashes = lines.filter_map(|(number, line)| {
        let word = line.split('#').next()?.split_whitespace().next()?;
        Some(hash(word).ok_or(number))
    });
    hashes.collect()
}

fn hash(word: &str) -> Option<[u8; 32]> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    let bytes: Option<Vec<u8>> = word.as_bytes().chunks(2).map(byte).collect();
    bytes?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_a_bearer_token_or_a_password() {
        let basic = |pair: &str| format!("bASIC {}", STANDARD.encode(pair));
        let (nameless, named) = (basic(":s"), basic("token:app:s\n"));
        for header in ["Bearer s", "bearer s", " BEARER   s ", &nameless, &named] {
            assert_eq!(secret(header.as_bytes()).as_deref(), Some("s"), "{header}");
        }
        let (alone, empty) = (basic("s"), basic("s:"));
        for header in [
            "",
            "s",
            "Bearer ",
            "Bearer a b",
            "Bearer ä",
            "Digest s",
            "Basic !",
            &alone,
            &empty,
        ] {
            assert_eq!(secret(header.as_bytes()), None, "{header}");
        }
    }

    #[test]
    fn each_line_is_a_hash_a_comment_or_an_error() {
        let hex = "aB".repeat(32);
        let text = format!("# {hex}\r\n\n {hex}  -\r\n{hex}0\nkelda_{hex}\n{hex}# mine\r{hex}00");
        let hash = Ok([0xab; 32]);
        assert_eq!(hashes(&text), [hash, Err(4), Err(5), hash, Err(7)]);
    }
}
