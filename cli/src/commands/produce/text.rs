//! Reads text, however it was saved, as UTF-8 with line feeds.

use std::{
    collections::VecDeque,
    io::{self, Read},
};

use bytes::Bytes;

use super::encoding::{BOM, ByteOrder, Encoding, HEAD_BYTES};

/// Bytes to ask the source for at once.
const READ_BYTES: usize = 64 * 1024;
/// Stands for what is not UTF-16. No UTF-8 has this byte, so [`checked`] refuses the line, whose number is known by then.
const INVALID: u8 = 0xff;
/// The code units that begin a surrogate pair.
const HIGH_SURROGATES: std::ops::Range<u16> = 0xd800..0xdc00;

/// Why a line is not text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    #[error(
        "is not valid UTF-8: convert the input, as with iconv -f WINDOWS-1252 -t UTF-8, or store it as it is with --input-format bytes"
    )]
    Utf8,
    #[error("is not valid UTF-16: the input is damaged, cut short, or has another encoding")]
    Utf16,
    #[error(
        "has a NUL character, so it is not text in UTF-8 or UTF-16: convert the input, or store it as it is with --input-format bytes"
    )]
    Nul,
}

/// A reader that converts UTF-16 to UTF-8, and CRLF and CR to LF.
pub(super) struct Text<R> {
    source: R,
    encoding: Encoding,
    /// Read, but not converted: the beginning of a character.
    raw: Vec<u8>,
    converted: VecDeque<u8>,
    after_carriage_return: bool,
    has_ended: bool,
}

impl<R: Read> Text<R> {
    pub(super) fn new(source: R, encoding: Encoding) -> Self {
        Self {
            source,
            encoding,
            raw: Vec::new(),
            converted: VecDeque::new(),
            after_carriage_return: false,
            has_ended: false,
        }
    }

    /// Reads once, and converts what is complete.
    fn fill(&mut self) -> io::Result<()> {
        let mut step = vec![0; READ_BYTES];
        let read = self.source.read(&mut step)?;
        self.has_ended = read == 0;
        step.truncate(read);
        let utf8 = match self.encoding {
            Encoding::Utf8 => step,
            Encoding::Utf16(order) => self.decode(&step, order),
        };
        for byte in utf8 {
            match byte {
                b'\n' if self.after_carriage_return => {}
                b'\r' => self.converted.push_back(b'\n'),
                other => self.converted.push_back(other),
            }
            self.after_carriage_return = byte == b'\r';
        }
        Ok(())
    }

    fn decode(&mut self, step: &[u8], order: ByteOrder) -> Vec<u8> {
        self.raw.extend(step);
        let mut units: Vec<u16> = order.units(&self.raw).collect();
        units.pop_if(|last| HIGH_SURROGATES.contains(last));
        self.raw.drain(..2 * units.len());
        let mut utf8 = Vec::with_capacity(units.len());
        for character in char::decode_utf16(units) {
            match character {
                Ok(character) => utf8.extend(character.encode_utf8(&mut [0; 4]).bytes()),
                Err(_) => utf8.push(INVALID),
            }
        }
        if self.has_ended && !self.raw.is_empty() {
            utf8.push(INVALID);
        }
        utf8
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.converted.is_empty() && !self.has_ended {
            self.fill()?;
        }
        self.converted.read(buffer)
    }
}

/// A whole file as [`Text`] reads it, without its byte order mark. Invalid bytes stay invalid.
pub(crate) fn to_utf8(saved: &[u8]) -> Vec<u8> {
    let encoding = Encoding::of(&saved[..saved.len().min(HEAD_BYTES)]);
    let mut text = Vec::new();
    let read = Text::new(saved, encoding).read_to_end(&mut text);
    read.expect("a slice can be read");
    text.strip_prefix(BOM).unwrap_or(&text).to_vec()
}

/// A line of [`Text`], if it is valid, without its byte order mark: files that were joined have one in the middle, too.
pub(super) fn checked(line: &Bytes, encoding: Encoding) -> Result<Bytes, Error> {
    // UTF-32, and UTF-16 that was not recognised, would otherwise pass as text.
    if line.contains(&0) {
        return Err(Error::Nul);
    }
    match (std::str::from_utf8(line), encoding) {
        (Ok(_), _) => Ok(line.slice_ref(line.strip_prefix(BOM).unwrap_or(line))),
        (Err(_), Encoding::Utf8) => Err(Error::Utf8),
        (Err(_), Encoding::Utf16(_)) => Err(Error::Utf16),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::commands::produce::lines::tests::Drops;

    const LITTLE: Encoding = Encoding::Utf16(ByteOrder::Little);

    fn converted(source: impl Read, encoding: Encoding) -> Vec<u8> {
        let mut out = Vec::new();
        let read = Text::new(source, encoding).read_to_end(&mut out);
        read.expect("reads");
        out
    }

    #[test]
    fn broken_utf_16_makes_its_line_invalid() {
        // A low surrogate alone, a high one alone, a high one at the end, and half of a code unit.
        let inputs: [&[u8]; 4] = [b"\0\xdca\0", b"\0\xd8a\0", b"a\0\0\xd8", b"a\0b"];
        for input in inputs {
            let line = Bytes::from(converted(input, LITTLE));
            assert_eq!(checked(&line, LITTLE), Err(Error::Utf16), "{input:?}");
        }
    }

    proptest! {
        #[test]
        fn steps_of_any_size_make_the_same_text(
            text in "[a\r\né上😀]{0,40}",
            sizes in proptest::collection::vec(1..6_usize, 0..100),
        ) {
            let expected = text.replace("\r\n", "\n").replace('\r', "\n");
            for (encoding, input) in [
                (Encoding::Utf8, text.clone().into_bytes()),
                (LITTLE, text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
                (Encoding::Utf16(ByteOrder::Big), text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
            ] {
                let drops = Drops { input: &input, sizes: sizes.clone() };
                prop_assert_eq!(converted(drops, encoding), expected.as_bytes());
            }
        }
    }
}
