//! Makes the text that the parser gets, however the file was saved.
//!
//! Comments become spaces, so their encoding does not matter and all else keeps its place. The libraries that parse the text
//! recurse without a limit on options, and repeat a name for all that it encloses. So the limits are checked here.

use std::{fmt::Display, ops::Range, path::Path};

use kelda_schema::editions::Syntax;

use super::rewrite::rewrite;
use crate::{commands::produce::to_utf8, failure::Failure};

/// Most brackets that are open at once, and most parts of a dotted name.
pub(super) const DEPTH_MAX: usize = 40;
/// Most bytes of a declaration's names, together with those of the declarations around it.
pub(super) const NAME_BYTES_MAX: usize = 1024;
pub(super) const STRING_BYTES_MAX: usize = 32 * 1024;
/// Most semicolons and blocks in all files. Each takes kilobytes of memory.
pub(super) const STATEMENTS_MAX: usize = 100_000;

/// A `.proto` file within the limits: UTF-8 with line feeds, and without comments.
pub(super) struct Text<'a> {
    path: &'a Path,
    pub(super) content: String,
    /// The parts of the content that the file does not have, in rising order.
    inserted: Vec<Range<usize>>,
    /// With one, the content is proto2 that declares the same.
    pub(super) edition: Option<Syntax>,
    pub(super) option_imports: Vec<String>,
    /// With those of the files before it.
    pub(super) statements: usize,
}

/// Follows the bytes outside of comments and strings.
#[derive(Default)]
struct Nesting {
    /// `name_bytes` at each open bracket.
    open: Vec<usize>,
    name_bytes: usize,
    dots: usize,
}

impl<'a> Text<'a> {
    pub(super) fn new(
        path: &'a Path,
        saved: &[u8],
        statements_before: usize,
    ) -> Result<Self, Failure> {
        let content = String::with_capacity(saved.len());
        let mut text = Self {
            path,
            content,
            inserted: Vec::new(),
            edition: None,
            option_imports: Vec::new(),
            statements: statements_before,
        };
        if let Err(cause) = text.append(&to_utf8(saved)) {
            return Err(text.error(text.content.len(), cause));
        }
        let rewritten =
            rewrite(&text.content).map_err(|(offset, cause)| text.error(offset, cause))?;
        (text.content, text.inserted) = (rewritten.content, rewritten.inserted);
        (text.edition, text.option_imports) = (rewritten.edition, rewritten.option_imports);
        Ok(text)
    }

    /// A failure at this offset, in the form that editors and CI recognise.
    pub(super) fn error(&self, offset: usize, cause: impl Display) -> Failure {
        let before = self.content.char_indices().take_while(|it| it.0 < offset);
        let before = before.filter(|(at, _)| {
            let next = self.inserted.partition_point(|it| it.end <= *at);
            self.inserted.get(next).is_none_or(|it| !it.contains(at))
        });
        let (line, column) = before.fold((1, 1), |(line, column), (_, it)| match it {
            '\n' => (line + 1, 1),
            _ => (line, column + 1),
        });
        Failure::failed(format!("{}:{line}:{column}: {cause}", self.path.display()))
    }

    /// The offset of a line, counted from 0.
    pub(super) fn line_start(&self, line: usize) -> usize {
        let lines = self.content.split_inclusive('\n');
        lines.take(line).map(str::len).sum()
    }

    /// After an error, the content ends at its place.
    fn append(&mut self, mut rest: &[u8]) -> Result<(), String> {
        let mut nesting = Nesting::default();
        loop {
            let length = match rest {
                [] => return Ok(()),
                [b'/', b'/', ..] => self.blank(first_line(rest)),
                // Only the parser knows where this begins a comment: within the value of an option.
                [b'#', comment @ ..] => {
                    self.content.push('#');
                    1 + self.blank(first_line(comment))
                }
                [b'/', b'*', comment @ ..] => {
                    let end = comment.windows(2).position(|it| it == b"*/");
                    self.blank(&rest[..end.ok_or("the comment has no */ at its end")? + 4])
                }
                [b'"' | b'\'', ..] => {
                    let string = string(rest)?;
                    self.content.push_str(string);
                    string.len()
                }
                [b';' | b'{', ..] if self.statements >= STATEMENTS_MAX => {
                    return Err(format!(
                        "the files have more than {STATEMENTS_MAX} statements"
                    ));
                }
                [byte @ (b'\t'..=b'\r' | b' '..=b'~'), ..] => {
                    nesting.step(*byte)?;
                    self.statements += usize::from(matches!(byte, b';' | b'{'));
                    self.content.push(char::from(*byte));
                    1
                }
                _ => return Err(stray(rest)),
            };
            rest = &rest[length..];
        }
    }

    fn blank(&mut self, comment: &[u8]) -> usize {
        let text = String::from_utf8_lossy(comment);
        let blanks = text.chars().map(|it| if it == '\n' { it } else { ' ' });
        self.content.extend(blanks);
        comment.len()
    }
}

impl Nesting {
    fn step(&mut self, byte: u8) -> Result<(), String> {
        match byte {
            b'{' | b'<' => self.open.push(self.name_bytes),
            b'}' | b'>' => self.open.truncate(self.open.len().saturating_sub(1)),
            b'.' => self.dots += 1,
            _ => self.name_bytes += usize::from(byte.is_ascii_alphanumeric() || byte == b'_'),
        }
        if b"{}<>=:,;".contains(&byte) {
            (self.name_bytes, self.dots) = (self.open.last().copied().unwrap_or(0), 0);
        }
        if self.open.len() > DEPTH_MAX || self.dots >= DEPTH_MAX {
            return Err(format!("this is nested more than {DEPTH_MAX} levels deep"));
        }
        if self.name_bytes > NAME_BYTES_MAX {
            return Err(format!(
                "this name has more than {NAME_BYTES_MAX} bytes, together with those that enclose it"
            ));
        }
        Ok(())
    }
}

fn first_line(text: &[u8]) -> &[u8] {
    text.split(|it| *it == b'\n').next().unwrap_or_default()
}

/// The string literal at the start of `text`, with its quotes.
pub(super) fn string(text: &[u8]) -> Result<&str, String> {
    let mut end = 1;
    loop {
        match &text[end..] {
            _ if end > STRING_BYTES_MAX + 1 => {
                return Err(format!("the string has more than {STRING_BYTES_MAX} bytes"));
            }
            [] | [b'\n', ..] => return Err("the string does not end on its line".to_owned()),
            [b'\\', b'\\' | b'"' | b'\'', ..] => end += 2,
            [quote, ..] if *quote == text[0] => break,
            _ => end += 1,
        }
    }
    // Guessing its encoding could change what a rule accepts.
    str::from_utf8(&text[..=end])
        .map_err(|_| "the string is not UTF-8: save the file as UTF-8".to_owned())
}

/// Explains a first character that cannot stand outside of comments and strings. It is often invisible.
fn stray(text: &[u8]) -> String {
    let chunk = text.utf8_chunks().next();
    match chunk.and_then(|it| it.valid().chars().next()) {
        Some(it) if !it.is_control() => format!(
            "the character '{it}' (U+{:04X}) may stand only in a comment or a string",
            u32::from(it)
        ),
        _ => format!(
            "the byte {:#04x} is not text: remove it, or give a compiled file with --descriptor-set",
            text[0]
        ),
    }
}
