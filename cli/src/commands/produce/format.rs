//! Makes records of lines, in the way that `--input-format` names.

use std::io::Read;

use bytes::Bytes;
use clap::ValueEnum;
use kelda_proto::{limits::RECORD_BYTES_MAX, v1::LogRecord};
use kelda_schema::json::registry_prefix;

use super::{
    documents::{self, Document, Documents},
    encoder::{Encoder, Invalid, Value},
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

/// All that decides which records the input makes.
pub(super) struct Reading {
    pub(super) format: Format,
    /// Whether values are binary.
    pub(super) is_raw: bool,
    pub(super) template: Template,
    /// Only if the topic has a schema.
    pub(super) encoder: Option<Encoder>,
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
    #[error(
        "line {0} is not text in UTF-8 or UTF-16, but the topic takes JSON: convert the input, or give a binary message with --raw"
    )]
    NoText(u64),
    #[error("line 1 is not JSON: {0}, and give it with --raw")]
    Registry(&'static str),
    #[error("the input has more than {RECORD_BYTES_MAX} bytes, and with --raw it is one value")]
    TooLong,
    #[error(transparent)]
    Documents(#[from] documents::Error),
    #[error(transparent)]
    Invalid(#[from] Invalid),
}

/// Reads the records of a source.
pub(super) struct Records<'a> {
    lines: Lines<Box<dyn Read + 'a>>,
    reading: Reading,
    encoding: Encoding,
    documents: Documents,
    /// Number of the last line.
    line: u64,
    signs: TextSigns,
    separators: Separators,
}

impl Reading {
    /// A binary message may have line feeds, so it is not cut into lines.
    pub(super) fn is_one_value(&self) -> bool {
        self.is_raw && self.format != Format::Json
    }

    /// The whole source as one record. An empty one, as from a failed command in a pipe, makes none.
    pub(super) fn one_value(mut self, source: impl Read) -> Result<Option<Entry>, Error> {
        let mut value = Vec::new();
        let read = source
            .take(RECORD_BYTES_MAX as u64 + 1)
            .read_to_end(&mut value);
        match read.map_err(lines::Error::Read)? {
            0 => Ok(None),
            1..=RECORD_BYTES_MAX => {
                let value = Some(self.encode(1, Value::Binary(value.into()))?);
                Ok(Some(self.entry(
                    1,
                    LogRecord {
                        value,
                        ..LogRecord::default()
                    },
                )))
            }
            _ => Err(Error::TooLong),
        }
    }

    /// The record of a value on the command line. It is one record, even if it is empty or has line feeds.
    pub(super) fn argument(mut self, value: Bytes) -> Result<Entry, Error> {
        let takes_json = self.encoder.is_some() && !self.is_raw;
        let value = if takes_json || self.format != Format::Bytes {
            text::checked(&value, Encoding::Utf8).map_err(|it| Error::Text(1, it))?
        } else {
            value
        };
        if self.format == Format::Json {
            return self.whole_record(1, &value);
        }
        let mut record = self.template.split(value);
        let mut separators = Separators::new(self.template.separator.as_deref());
        separators.line(record.key.is_some());
        separators.end();
        let value = record.value.take().unwrap_or_default();
        let value = if takes_json {
            Value::Json(value.slice_ref(value.trim_ascii()))
        } else {
            Value::Binary(value)
        };
        record.value = Some(self.encode(1, value)?);
        Ok(self.entry(1, record))
    }

    /// The record of a line of `--input-format json`.
    fn whole_record(&mut self, line: u64, text: &[u8]) -> Result<Entry, Error> {
        let read = match &self.encoder {
            Some(encoder) if !self.is_raw => json::read_typed(text, encoder.is_well_known()),
            _ => json::read(text).map(|(mut record, partition)| {
                let value = record.value.take().map(Value::Binary);
                (record, partition, value)
            }),
        };
        let (mut record, partition, value) = read.map_err(|it| Error::Json(line, it))?;
        record.value = value.map(|it| self.encode(line, it)).transpose()?;
        let partition = match (self.template.keeps_partitions, partition) {
            (true, None) => return Err(Error::NoPartition(line)),
            (true, partition) => partition,
            (false, _) => None,
        };
        Ok(Entry {
            partition,
            ..self.entry(line, record)
        })
    }

    fn message(&mut self, document: Document) -> Result<Entry, Error> {
        let Document { line, key, text } = document;
        let value = Some(self.encode(line, Value::Json(text.into()))?);
        Ok(self.entry(
            line,
            LogRecord {
                key,
                value,
                ..LogRecord::default()
            },
        ))
    }

    fn encode(&mut self, line: u64, value: Value) -> Result<Bytes, Invalid> {
        match (&mut self.encoder, value) {
            (Some(encoder), value) => encoder.encode(line, value),
            (None, Value::Json(bytes) | Value::Binary(bytes)) => Ok(bytes),
        }
    }

    fn entry(&self, line: u64, record: LogRecord) -> Entry {
        Entry {
            line,
            partition: None,
            record: self.template.complete(record),
        }
    }
}

impl<'a> Records<'a> {
    /// Waits for the first line of the source.
    pub(super) fn open(source: impl Read + 'a, reading: Reading) -> Result<Self, Error> {
        let (head, source) = encoding::peek(source).map_err(lines::Error::Read)?;
        let encoding = Encoding::of(&head);
        if reading.encoder.is_some()
            && encoding == Encoding::Utf8
            && let Some(cause) = registry_prefix(&head)
        {
            return Err(Error::Registry(cause));
        }
        let mut signs = TextSigns::default();
        let source: Box<dyn Read> = match (reading.format, head.as_slice()) {
            (Format::Bytes, _) if reading.encoder.is_none() => {
                signs.head(&head);
                Box::new(source)
            }
            // An editor saves an empty file so. It has no line, not an empty one.
            (_, BOM | [0xff, 0xfe] | [0xfe, 0xff]) => Box::new(std::io::empty()),
            _ => Box::new(Text::new(source, encoding)),
        };
        let line_bytes_max = match (reading.format, &reading.encoder) {
            (Format::Bytes | Format::Text, None) => RECORD_BYTES_MAX,
            _ => json::LINE_BYTES_MAX,
        };
        Ok(Self {
            lines: Lines::new(source, line_bytes_max),
            documents: Documents::new(reading.encoder.as_ref().is_some_and(Encoder::is_well_known)),
            encoding,
            separators: Separators::new(reading.template.separator.as_deref()),
            reading,
            line: 0,
            signs,
        })
    }

    /// Waits for input and appends its records, also those before an error. Returns whether more may come.
    pub(super) fn read(&mut self, entries: &mut Vec<Entry>) -> Result<bool, Error> {
        let mut lines = Vec::new();
        self.lines.read(&mut lines)?;
        if let Some(encoder) = &mut self.reading.encoder {
            encoder.is_fresh = false;
        }
        if lines.is_empty() {
            self.separators.end();
            if let Some(document) = self.documents.end()? {
                entries.push(self.reading.message(document)?);
            }
            return Ok(false);
        }
        for line in lines {
            self.line += 1;
            if self.reading.encoder.is_some() && self.reading.format != Format::Json {
                self.messages(&line, entries)?;
            } else {
                entries.extend(self.entry(line)?);
            }
        }
        Ok(true)
    }

    fn entry(&mut self, line: Bytes) -> Result<Option<Entry>, Error> {
        let line = if self.reading.format == Format::Bytes {
            self.signs.line(self.line, &line);
            line
        } else {
            text::checked(&line, self.encoding).map_err(|it| Error::Text(self.line, it))?
        };
        match self.reading.format {
            Format::Bytes | Format::Text => {
                let record = self.split(line);
                Ok(Some(self.reading.entry(self.line, record)))
            }
            Format::Json if json::is_without_record(&line) => Ok(None),
            Format::Json => self.reading.whole_record(self.line, &line).map(Some),
        }
    }

    /// Appends the messages of a typed topic that this line completes.
    fn messages(&mut self, line: &Bytes, entries: &mut Vec<Entry>) -> Result<(), Error> {
        let mut text = text::checked(line, self.encoding).map_err(|_| Error::NoText(self.line))?;
        let mut key = None;
        if self.documents.is_idle() && !text.trim_ascii().is_empty() {
            let record = self.split(text);
            (key, text) = (record.key, record.value.unwrap_or_default());
        }
        for document in self.documents.line(self.line, key, &text)? {
            entries.push(self.reading.message(document)?);
        }
        Ok(())
    }

    fn split(&mut self, line: Bytes) -> LogRecord {
        let record = self.reading.template.split(line);
        self.separators.line(record.key.is_some());
        record
    }
}
