//! What commands print: aligned columns for people, JSON for programs.
//!
//! Field names of the JSON are those of the messages in `proto/`; times are RFC 3339 where the messages have a
//! timestamp, and milliseconds where a name ends in `_ms`.

use std::{
    fmt::Display,
    io::{self, Write},
};

use clap::{Args, ValueEnum};
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::Errno,
};
use serde::Serialize;

use unicode_width::UnicodeWidthStr as _;

use crate::{
    failure::Failure,
    printable::{printable, printable_json, printable_lines},
};

/// Adds `-o` to a command.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct OutputOption {
    /// Output format
    #[arg(short = 'o', long = "output", value_enum, default_value_t = Output::Text, value_name = "FORMAT")]
    pub(crate) output: Output,
}

/// Form of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// For people
    Text,
    /// For programs: field names are stable across versions
    Json,
}

impl Output {
    /// Prints a value: `text` makes the form for people.
    pub(crate) fn print<T: Serialize>(
        self,
        value: &T,
        text: impl FnOnce(&T) -> String,
    ) -> Result<(), Failure> {
        let mut rendered = match self {
            Self::Text => printable_lines(&text(value)),
            Self::Json => json(serde_json::to_string_pretty(value))?,
        };
        if !rendered.ends_with('\n') {
            rendered.push('\n');
        }
        write_stdout(rendered.as_bytes())
    }

    /// The same on one line, for commands that print one value after another.
    pub(crate) fn print_line<T: Serialize>(
        self,
        value: &T,
        text: impl FnOnce(&T) -> String,
    ) -> Result<(), Failure> {
        write_line(&match self {
            Self::Text => text(value),
            Self::Json => json(serde_json::to_string(value))?,
        })
    }
}

fn json(written: serde_json::Result<String>) -> Result<String, Failure> {
    written
        .map(|json| printable_json(&json))
        .map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))
}

/// Writes to standard output; a reader that has gone away is content.
pub(crate) fn write_stdout(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(Failure::failed(format!(
            "cannot write to standard output: {error}"
        ))),
        _ => Ok(()),
    }
}

/// Writes a line for people to standard output.
pub(crate) fn write_line(line: &str) -> Result<(), Failure> {
    write_stdout(format!("{}\n", printable(line)).as_bytes())
}

/// Writes a line to standard error, for people. Where nobody reads it there is nobody to tell.
pub(crate) fn write_stderr(line: &str) {
    let line = format!("{}\n", printable(line));
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Waits until nobody will ever read standard output again; a file or a terminal is always read.
pub(crate) async fn closed_stdout() {
    let wait = || {
        let stdout = io::stdout();
        let mut stdout = [PollFd::new(&stdout, PollFlags::empty())];
        loop {
            match poll(&mut stdout, None) {
                Err(Errno::INTR) => {}
                done => return done.is_ok(),
            }
        }
    };
    // Where it cannot be found out, writing will.
    if !matches!(kelda_task::spawn_blocking(wait).await, Ok(true)) {
        std::future::pending::<()>().await;
    }
}

/// Spaces between columns.
const GAP: usize = 3;

/// Rows of text under headings, in columns as wide as they need to be.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table without rows.
    pub(crate) fn new<const COLUMNS: usize>(headings: [&str; COLUMNS]) -> Self {
        Self {
            rows: vec![headings.map(str::to_owned).to_vec()],
        }
    }

    /// Adds a row, with as many cells as there are headings.
    pub(crate) fn row<const COLUMNS: usize>(&mut self, cells: [String; COLUMNS]) {
        assert_eq!(
            COLUMNS,
            self.rows[0].len(),
            "a row has a cell for each heading"
        );
        let cells = cells.map(|cell| printable(&cell).into_owned());
        self.rows.push(Vec::from(cells));
    }

    /// The table as lines of text.
    pub(crate) fn render(&self) -> String {
        let width = |column: usize| {
            self.rows
                .iter()
                .map(|row| row[column].width())
                .max()
                .unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.rows[0].len()).map(width).collect();
        let mut text = String::new();
        for row in &self.rows {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                line.push_str(cell);
                line.push_str(&" ".repeat(width - cell.width() + GAP));
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// A dash in place of an empty text.
pub(crate) fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

/// A number of things: `1 record`, `2 records`.
pub(crate) fn counted<N: Copy + Display + PartialEq + From<u8>>(number: N, thing: &str) -> String {
    let ending = if number == N::from(1) { "" } else { "s" };
    format!("{number} {thing}{ending}")
}

/// Names and values, one pair a line, with the values in one column.
pub(crate) fn pairs(pairs: &[(&str, String)]) -> String {
    let width = pairs
        .iter()
        .map(|(name, _)| name.len() + 1)
        .max()
        .unwrap_or(0);
    pairs
        .iter()
        .map(|(name, value)| format!("{:<width$}  {}\n", format!("{name}:"), printable(value)))
        .collect()
}

/// A path for a command that the user may paste into a shell.
pub(crate) fn shell_word(path: &std::path::Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = |it: char| it.is_alphanumeric() || "/._-".contains(it);
    match text.chars().all(is_plain) {
        true => text.into_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_command_stays_one_word() {
        assert_eq!(shell_word("/a/b-1".as_ref()), "/a/b-1");
        assert_eq!(shell_word("it's $HOME".as_ref()), r"'it'\''s $HOME'");
    }

    #[test]
    fn columns_are_aligned_and_lines_have_no_trailing_space() {
        let mut table = Table::new(["NAME", "PARTITIONS"]);
        table.row(["orders".to_owned(), "3".to_owned()]);
        table.row(["é".to_owned(), "12".to_owned()]);
        assert_eq!(
            table.render(),
            "NAME     PARTITIONS\norders   3\né        12\n"
        );
    }

    #[test]
    fn columns_stand_under_each_other_whatever_the_names() {
        let mut table = Table::new(["NAME", "N"]);
        let long = "x".repeat(70_000);
        for name in ["日本", "e\u{301}", "a\u{1b}[2Jb\nc", &long] {
            table.row([name.to_owned(), "1".to_owned()]);
        }
        let text = table.render();
        let columns: Vec<usize> = text.lines().skip(1).map(|line| line.width()).collect();
        assert_eq!(columns, [70_000 + GAP + 1; 4]);
        assert!(!text.contains('\u{1b}'));
    }

    #[test]
    fn one_is_not_many() {
        let texts = [0, 1, 2].map(|number| counted(number, "record"));
        assert_eq!(texts, ["0 records", "1 record", "2 records"]);
    }

    #[test]
    fn pairs_have_their_values_in_one_column() {
        let text = pairs(&[("id", "7".to_owned()), ("name", "node1".to_owned())]);
        assert_eq!(text, "id:    7\nname:  node1\n");
    }
}
