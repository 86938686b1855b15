//! Tells the user, once for each cause, when the input is probably not stored as they mean it.

use super::encoding::{BOM, Encoding};
use crate::output::write_stderr;

/// Input from a pipe may never end, so the note about the key separator comes after this many lines at the latest.
const UNSEPARATED_LINES_MAX: u64 = 1000;

/// Looks for signs of text in input that is stored byte for byte.
#[derive(Default)]
pub(super) struct TextSigns {
    is_told: bool,
}

impl TextSigns {
    /// Looks at the first bytes of the input.
    pub(super) fn head(&mut self, head: &[u8]) {
        if Encoding::of(head) != Encoding::Utf8 {
            self.tell("the input looks like UTF-16");
        } else if !head.contains(&b'\n') && head.trim_ascii_end().contains(&b'\r') {
            self.tell("the lines of the input seem to end with CR alone");
        }
    }

    /// Looks at a line, which has no line feed.
    pub(super) fn line(&mut self, number: u64, line: &[u8]) {
        let sign = match (line.starts_with(BOM), line.ends_with(b"\r")) {
            _ if self.is_told => return,
            (true, true) => "begins with a byte order mark (BOM) and ends with CRLF",
            (true, false) => "begins with a byte order mark (BOM)",
            (false, true) => "ends with CRLF",
            (false, false) => return,
        };
        self.tell(&format!("line {number} {sign}"));
    }

    fn tell(&mut self, sign: &str) {
        self.is_told = true;
        write_stderr(&format!(
            "note: {sign}, and its bytes are stored as they are: to read the input as text, use --input-format text"
        ));
    }
}

/// Watches whether any line has the key separator.
pub(super) struct Separators {
    /// The separator as it is typed, until a line has it or the user is told.
    missing: Option<String>,
    lines: u64,
}

impl Separators {
    pub(super) fn new(separator: Option<&[u8]>) -> Self {
        let typed = |separator: &[u8]| match std::str::from_utf8(separator) {
            Ok(text) if !text.contains(char::is_control) => text.to_owned(),
            _ => separator.escape_ascii().to_string(),
        };
        Self {
            missing: separator.map(typed),
            lines: 0,
        }
    }

    pub(super) fn line(&mut self, has_separator: bool) {
        self.lines += 1;
        if has_separator {
            self.missing = None;
        } else if self.lines == UNSEPARATED_LINES_MAX {
            self.tell(&format!("none of the first {} lines", self.lines));
        }
    }

    /// The input has ended.
    pub(super) fn end(&mut self) {
        if self.lines > 0 {
            self.tell("no line");
        }
    }

    fn tell(&mut self, subject: &str) {
        if let Some(separator) = self.missing.take() {
            write_stderr(&format!(
                "note: {subject} has the key separator '{separator}', so each whole line is stored as a value: check --key-separator"
            ));
        }
    }
}
