//! Words and lists as people type and save them, and the text of files.

use std::iter;

/// Quotes that an env file, a unit file or a word processor leaves around a value.
const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

/// The value without the spaces, line ends, byte order marks and quotes around it.
pub fn clean(typed: &str) -> &str {
    let mut text = typed.trim_matches(is_blank);
    while let Some(inner) = unquoted(text) {
        text = inner.trim_matches(is_blank);
    }
    text
}

/// Whether a character leaves no mark on a screen.
pub fn is_blank(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}'..='\u{200f}' | '\u{2060}')
}

fn unquoted(text: &str) -> Option<&str> {
    QUOTES.iter().find_map(|&(open, close)| {
        let inner = text.strip_prefix(open)?.strip_suffix(close)?;
        // The first and the last quote of `"a","b"` are no pair.
        (!inner.contains(close)).then_some(inner)
    })
}

/// The clean elements of `a,b`, `a, b,`, `[a, b]`, `["a", "b"]`, or of one element a line.
pub fn list(typed: &str) -> Vec<&str> {
    let text = clean(typed);
    // An IPv6 address begins with a bracket too, but ends with its port.
    let inner = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    let elements = inner.unwrap_or(text).split([',', '\n']).map(clean);
    elements.filter(|element| !element.is_empty()).collect()
}

/// A word of Kelda's own in the form that the help shows: clean, in lower case, and with dashes between its parts.
pub fn word(typed: &str) -> String {
    clean(typed).to_lowercase().replace('_', "-")
}

/// The text of a file in UTF-8 or UTF-16, without a byte order mark and with line feeds as line ends.
///
/// Bytes of any other encoding become U+FFFD: nobody can tell which letters they are, and a comment may have them.
pub fn decode(bytes: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, odd) = bytes.as_chunks();
        let units = pairs.iter().copied().map(unit);
        // Half a unit is a line feed that a tool for bytes has appended.
        let units = units.chain(iter::repeat_n(u16::from(b'\n'), odd.len()));
        String::from_utf16_lossy(&Vec::from_iter(units))
    };
    // Without a mark, the zero byte of the first character tells the order.
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    let text = text.trim_start_matches('\u{feff}');
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_surroundings_of_a_value_go() {
        for typed in [
            " a b ",
            "a b\r",
            "\u{feff}a b\r\n",
            "\u{a0}a b\u{200b}",
            "\"a b\"\r",
            "' a b '",
            "“a b”",
            "'\"a b\"'",
        ] {
            assert_eq!(clean(typed), "a b", "{typed:?}");
        }
        for text in ["\"", "\"a", "it's", "\"a\",\"b\"", "\"a'"] {
            assert_eq!(clean(text), text);
        }
    }

    #[test]
    fn a_list_has_many_forms() {
        for typed in [
            "a:1,[::1]:2",
            " a:1 , [::1]:2 ,\r",
            "[a:1,[::1]:2]",
            "[\"a:1\", '[::1]:2']",
            "\"a:1, [::1]:2\"",
            "a:1\r\n[::1]:2\r\n",
        ] {
            assert_eq!(list(typed), ["a:1", "[::1]:2"], "{typed:?}");
        }
        assert_eq!(list("[::1]:2,[::2]:3"), ["[::1]:2", "[::2]:3"]);
        assert!(list("[ ]").is_empty());
    }

    #[test]
    fn a_file_is_the_same_text_in_every_encoding() {
        for text in ["é = 1\r\nb\r", "\u{feff}é = 1\nb\n"] {
            let units = || text.encode_utf16();
            for bytes in [
                text.as_bytes().to_vec(),
                units().flat_map(u16::to_le_bytes).collect(),
                units().flat_map(u16::to_be_bytes).collect(),
            ] {
                assert_eq!(decode(&bytes), "é = 1\nb\n", "{bytes:?}");
            }
        }
        assert_eq!(decode(b"caf\xe9"), "caf\u{fffd}");
    }

    proptest! {
        /// The command line cleans a flag of a broker, and the sum of the settings does so again.
        #[test]
        fn a_clean_value_stays_as_it_is(typed in "[a \r\"'“”\u{feff}]{0,8}") {
            prop_assert_eq!(clean(clean(&typed)), clean(&typed));
        }
    }
}
