//! Tells from the first bytes of the input how its text is encoded.

use std::io::{self, Cursor, ErrorKind, Read};

/// The byte order mark, as UTF-8 has it.
pub(super) const BOM: &[u8] = "\u{feff}".as_bytes();
/// Most bytes that are looked at.
pub(super) const HEAD_BYTES: usize = 4096;

/// How text is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    /// Also everything that is not known to be something else.
    Utf8,
    Utf16(ByteOrder),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ByteOrder {
    Little,
    Big,
}

/// Returns the first bytes of the source, and a reader of the whole source. It never waits for more than one line.
pub(super) fn peek(mut source: impl Read) -> io::Result<(Vec<u8>, impl Read)> {
    let mut head = vec![0; HEAD_BYTES];
    let mut filled = 0;
    let mut left = u64::MAX;
    while left > 0 && filled < HEAD_BYTES && !head[..filled].contains(&b'\n') {
        match source.read(&mut head[filled..]) {
            // A terminal would wait for a second Ctrl-D if it were asked again.
            Ok(0) => left = 0,
            Ok(read) => filled += read,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    head.truncate(filled);
    Ok((head.clone(), Cursor::new(head).chain(source.take(left))))
}

impl Encoding {
    /// The encoding of input that begins with these bytes.
    pub(super) fn of(head: &[u8]) -> Self {
        match head {
            [0xff, 0xfe, ..] => Self::Utf16(ByteOrder::Little),
            [0xfe, 0xff, ..] => Self::Utf16(ByteOrder::Big),
            _ => [ByteOrder::Big, ByteOrder::Little]
                .into_iter()
                .filter_map(|order| Some((order.evidence(head)?, order)))
                .max_by_key(|(evidence, _)| *evidence)
                .map_or(Self::Utf8, |(_, order)| Self::Utf16(order)),
        }
    }
}

impl ByteOrder {
    /// The code units of these bytes, without a last byte that is half of one.
    pub(super) fn units(self, bytes: &[u8]) -> impl Iterator<Item = u16> {
        let (pairs, _) = bytes.as_chunks();
        pairs.iter().map(move |pair| match self {
            Self::Little => u16::from_le_bytes(*pair),
            Self::Big => u16::from_be_bytes(*pair),
        })
    }

    /// How well the bytes read as UTF-16 text without a byte order mark, if they do: whether they have a line feed, and how
    /// many ASCII characters. Each of these has a zero byte, which UTF-8 text never has.
    fn evidence(self, head: &[u8]) -> Option<(bool, usize)> {
        let characters: Vec<_> = char::decode_utf16(self.units(head)).collect();
        // The head may end within a surrogate pair.
        let whole = match characters.split_last() {
            Some((Err(_), before)) => before,
            _ => &characters,
        };
        let text: Vec<char> = whole.iter().cloned().collect::<Result<_, _>>().ok()?;
        let has_line_feed = text.contains(&'\n');
        let ascii = text.iter().filter(|it| it.is_ascii()).count();
        // A stray zero byte before a line feed must not turn UTF-8 into Chinese.
        let is_other_script = has_line_feed && !is_utf8_but_for_zeros(head);
        let is_text =
            !text.iter().copied().any(is_binary) && (2 * ascii > text.len() || is_other_script);
        is_text.then_some((has_line_feed, ascii))
    }
}

fn is_utf8_but_for_zeros(head: &[u8]) -> bool {
    // The head may end within a character.
    let is_utf8 = !std::str::from_utf8(head).is_err_and(|it| it.error_len().is_some());
    is_utf8 && !head.iter().any(|it| *it != 0 && is_binary(char::from(*it)))
}

fn is_binary(character: char) -> bool {
    character.is_ascii_control() && !"\t\n\x0c\r\x1b".contains(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_16_is_recognised_in_any_script_with_and_without_its_mark() {
        for text in [
            "a\n",
            "no line feed",
            "привет\r\n",
            "一上语言\n",
            "😀\n",
            "\nx",
        ] {
            for mark in ["", "\u{feff}"] {
                let units = || mark.encode_utf16().chain(text.encode_utf16());
                let little = Vec::from_iter(units().flat_map(u16::to_le_bytes));
                let big = Vec::from_iter(units().flat_map(u16::to_be_bytes));
                assert_eq!(
                    [Encoding::of(&little), Encoding::of(&big)],
                    [ByteOrder::Little, ByteOrder::Big].map(Encoding::Utf16),
                    "{mark:?} {text:?}"
                );
            }
        }
    }

    #[test]
    fn other_input_is_not_taken_for_utf_16() {
        let others: [&[u8]; 9] = [
            b"",
            b"a",
            "привет\n".as_bytes(),
            b"caf\xe9\n",
            b"k\0v\n",
            b"anna\0\n",
            "zoë\tend\0\nanna\n".as_bytes(),
            b"key\0value\nother\0more\n",
            b"\x01\0\x02\0\n\0",
        ];
        for head in others {
            assert_eq!(Encoding::of(head), Encoding::Utf8, "{head:?}");
        }
    }
}
