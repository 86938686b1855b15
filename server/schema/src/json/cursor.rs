//! Walks JSON whose syntax serde_json has checked. Serde's visitors would round numbers, and cannot look ahead for `@type`.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use super::{JsonError, Result};

/// Stands at the start of a value, a name or a closing bracket.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    rest: &'a str,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(json: &'a [u8]) -> Result<Self> {
        let text =
            str::from_utf8(json).map_err(|_| JsonError::new("invalid JSON: it is not UTF-8"))?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        // This takes no stack, however deep the text is.
        serde_json::from_str::<IgnoredAny>(text)
            .map_err(|cause| JsonError::new(format!("invalid JSON: {cause}")))?;
        Ok(Self {
            rest: text.trim_ascii_start(),
        })
    }

    pub(super) fn peek(&self) -> u8 {
        self.rest.bytes().next().unwrap_or_default()
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.rest.len()
    }

    /// The next bracket, literal or string, as it was written.
    pub(super) fn token(&mut self) -> &'a str {
        let bytes = self.rest.as_bytes();
        let length = match self.peek() {
            b'{' | b'}' | b'[' | b']' => 1,
            b'"' => {
                let mut at = 1;
                while bytes[at] != b'"' {
                    at += 1 + usize::from(bytes[at] == b'\\');
                }
                at + 1
            }
            _ => {
                let end = bytes
                    .iter()
                    .position(|it| matches!(it, b',' | b'}' | b']' | ..=b' '));
                end.unwrap_or(bytes.len())
            }
        };
        let (token, rest) = self.rest.split_at(length);
        self.rest = rest.trim_start_matches([',', ':', ' ', '\t', '\r', '\n']);
        token
    }

    pub(super) fn skip_value(&mut self) {
        let mut depth = 0_usize;
        loop {
            match self.token() {
                "{" | "[" => depth += 1,
                "}" | "]" => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                return;
            }
        }
    }

    pub(super) fn open_object(&mut self) -> Result {
        self.require(b'{', "an object").map(drop)
    }

    pub(super) fn open_array(&mut self) -> Result {
        self.require(b'[', "an array").map(drop)
    }

    /// Whether the open object or array goes on. Otherwise closes it.
    pub(super) fn has_more(&mut self) -> bool {
        let is_end = matches!(self.peek(), b'}' | b']');
        if is_end {
            self.token();
        }
        !is_end
    }

    pub(super) fn string(&mut self) -> Result<Cow<'a, str>> {
        let token = self.require(b'"', "a string")?;
        if !token.contains('\\') {
            return Ok(Cow::Borrowed(&token[1..token.len() - 1]));
        }
        let text = serde_json::from_str::<String>(token);
        text.map(Cow::Owned)
            .map_err(|_| JsonError::new("the string has half of a surrogate pair"))
    }

    /// The text of a number, which may stand in quotes.
    pub(super) fn number(&mut self) -> Result<Cow<'a, str>> {
        match self.peek() {
            b'"' => self.string(),
            b'-' | b'0'..=b'9' => Ok(Cow::Borrowed(self.token())),
            _ => Err(self.unexpected("a number")),
        }
    }

    pub(super) fn unexpected(&self, expected: &str) -> JsonError {
        let found = match self.peek() {
            b'{' => "an object",
            b'[' => "an array",
            b'"' => "a string",
            b't' | b'f' => "a boolean",
            b'n' => "null",
            _ => "a number",
        };
        JsonError::new(format!("expected {expected}, found {found}"))
    }

    fn require(&mut self, first: u8, expected: &str) -> Result<&'a str> {
        if self.peek() != first {
            return Err(self.unexpected(expected));
        }
        Ok(self.token())
    }
}
