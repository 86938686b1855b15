//! Makes records of lines, in the way that `--input-format` names.

use std::io::Read;

use bytes::Bytes;
use clap::ValueEnum;
use kelda_proto::{limits::RECORD_BYTES_MAX, v1::LogRecord};

use super::{
    encoding::{self, BOM, Encoding},
    json,
    lines::{self, Lines},
    notes::{Separators, TextSigns},
    record::Template,
    text::{self, Text},
};

/// How the input is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Lines that end with LF, stored byte for byte
    Bytes,
    /// Lines of UTF-8 or UTF-16 that end with LF, CRLF or CR, stored as UTF-8 without a byte order mark
    Text,
    /// Such text with one record per line, as `kelda consume -o json` writes it
    Json,
}

/// A record of the input.
#[derive(Debug)]
pub(super) struct Entry {
    /// Number of its line, from 1.
    pub(super) line: u64,
    /// The partition that it must go to.
    pub(super) partition: Option<u32>,
    pub(super) record: LogRecord,
}

/// What can be wrong with the input.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Lines(#[from] lines::Error),
    #[error("line {0} {1}")]
    Text(u64, text::Error),
    #[error("line {0} {1}")]
    Json(u64, json::Error),
    #[error("line {0} has no \"partition\": add it, or leave out --keep-partitions")]
    NoPartition(u64),
}

/// Reads the records of a source.
pub(super) struct Records<'a> {
    lines: Lines<Box<dyn Read + 'a>>,
    format: Format,
    encoding: Encoding,
    template: Template,
    /// Number of the last line.
    line: u64,
    signs: TextSigns,
    separators: Separators,
}

impl<'a> Records<'a> {
    /// Waits for the first line of the source.
    pub(super) fn open(
        source: impl Read + 'a,
        format: Format,
        template: Template,
    ) -> Result<Self, Error> {
        let (head, source) = encoding::peek(source).map_err(lines::Error::Read)?;
        let encoding = Encoding::of(&head);
        let mut signs = TextSigns::default();
        let source: Box<dyn Read> = match (format, head.as_slice()) {
            (Format::Bytes, _) => {
                signs.head(&head);
                Box::new(source)
            }
            // An editor saves an empty file so. It has no line, not an empty one.
            (_, BOM | [0xff, 0xfe] | [0xfe, 0xff]) => Box::new(std::io::empty()),
            _ => Box::new(Text::new(source, encoding)),
        };
        let line_bytes_max = match format {
            Format::Bytes | Format::Text => RECORD_BYTES_MAX,
            Format::Json => json::LINE_BYTES_MAX,
        };
        Ok(Self {
            lines: Lines::new(source, line_bytes_max),
            format,
            encoding,
            separators: Separators::new(template.separator.as_deref()),
            template,
            line: 0,
            signs,
        })
    }

    /// Waits for input and appends its records, also those before an error. Returns whether more may come.
    pub(super) fn read(&mut self, entries: &mut Vec<Entry>) -> Result<bool, Error> {
        let mut lines = Vec::new();
        self.lines.read(&mut lines)?;
        if lines.is_empty() {
            self.separators.end();
            return Ok(false);
        }
        for line in lines {
            self.line += 1;
            entries.extend(self.entry(line)?);
        }
        Ok(true)
    }

    fn entry(&mut self, line: Bytes) -> Result<Option<Entry>, Error> {
        let line = if self.format == Format::Bytes {
            self.signs.line(self.line, &line);
            line
        } else {
            text::checked(&line, self.encoding).map_err(|it| Error::Text(self.line, it))?
        };
        let (record, partition) = match self.format {
            Format::Bytes | Format::Text => {
                let record = self.template.split(line);
                self.separators.line(record.key.is_some());
                (record, None)
            }
            Format::Json if line.trim_ascii().is_empty() => return Ok(None),
            Format::Json => json::read(&line).map_err(|it| Error::Json(self.line, it))?,
        };
        let partition = match (self.template.keeps_partitions, partition) {
            (true, None) => return Err(Error::NoPartition(self.line)),
            (true, partition) => partition,
            (false, _) => None,
        };
        Ok(Some(Entry {
            line: self.line,
            partition,
            record: self.template.complete(record),
        }))
    }
}
