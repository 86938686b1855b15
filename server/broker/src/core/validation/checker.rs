//! Checks the values of one produce against a schema, and collects the invalid ones.

use std::sync::Arc;

use kelda_machine::catalog::Topic;
use kelda_proto::{
    limits::{INVALID_RECORDS_MAX, RECORD_BYTES_MAX, REQUEST_BYTES_MAX},
    v1::{LogRecord, RecordViolation},
};
use kelda_schema::{Schema, json};
use kelda_validate::{Batch, Options, TEXT_BYTES_MAX};

use super::cache::{Compiled, SchemaCache};
use crate::{Error, blocking::Abandoned};

/// So many bytes with few, cheap rules are checked on a thread that serves connections.
const INLINE_BYTES_MAX: usize = 128 << 10;

/// A byte of JSON costs about as much as so many encoded ones.
const JSON_COST: usize = 32;
/// Steps for the searches in all JSON values of a request, as many as their validation gets.
const JSON_STEPS_MAX: usize = 64_000_000;

// Every value that a record can hold has its JSON, and the other way round.
const _: () = assert!(json::VALUE_BYTES_MAX == RECORD_BYTES_MAX);

/// See the module.
pub(crate) struct Checker {
    compiled: Arc<Compiled>,
    options: Options,
    pub(crate) abandoned: Abandoned,
    pub(crate) found: Findings,
}

/// One pass over the records, in their order. They share a limit on their cost.
pub(crate) struct Pass<'a> {
    schema: &'a Schema,
    allows_unknown: bool,
    batch: Batch<'a>,
    abandoned: &'a Abandoned,
    index: i32,
    found: &'a mut Findings,
}

#[derive(Default)]
pub(crate) struct Findings {
    /// Records with a value.
    pub(crate) checked: usize,
    pub(crate) invalid: usize,
    /// The first invalid ones.
    pub(crate) listed: Vec<RecordViolation>,
    /// Index of the record at which the request ran out of fuel. It and the later ones are neither valid nor invalid.
    pub(crate) unchecked_from: Option<usize>,
}

impl Checker {
    /// `None` if the topic has no schema.
    pub(crate) async fn new(
        cache: &SchemaCache,
        topic: &Topic,
        now_ms: i64,
    ) -> Result<Option<Box<Self>>, Error> {
        let found = cache.compiled(topic).await?.zip(topic.current_schema());
        Ok(found.map(|(compiled, current)| {
            Box::new(Self {
                compiled,
                options: Options {
                    now_ms,
                    allow_unknown_fields: current.allow_unknown_fields,
                },
                abandoned: Abandoned::default(),
                found: Findings::default(),
            })
        }))
    }

    /// Whether so many bytes of records must be checked on the blocking pool.
    pub(crate) fn takes_long(&self, bytes: usize) -> bool {
        bytes > INLINE_BYTES_MAX || !self.compiled.validator.is_cheap()
    }

    /// The same for values in JSON.
    pub(crate) fn json_takes_long(&self, bytes: usize) -> bool {
        self.takes_long(bytes * JSON_COST)
    }

    pub(crate) fn pass(&mut self) -> Pass<'_> {
        Pass {
            schema: &self.compiled.schema,
            allows_unknown: self.options.allow_unknown_fields,
            batch: self.compiled.validator.batch(self.options),
            abandoned: &self.abandoned,
            index: 0,
            found: &mut self.found,
        }
    }
}

impl Pass<'_> {
    /// Checks the value of the next record, unless nobody waits for the findings.
    pub(crate) fn check(&mut self, value: Option<&[u8]>) {
        if let Some(value) = value
            && self.found.unchecked_from.is_none()
            && !self.abandoned.is_set()
        {
            match self.batch.check(value) {
                Ok(()) => self.found.checked += 1,
                Err(_) if self.batch.is_exhausted() => {
                    self.found.unchecked_from = Some(self.index as usize);
                }
                Err(found) => self.note(&found.field, &found.rule, &found.message),
            }
        }
        self.index += 1;
    }

    /// Checks plain records. Values that `are_json` are first replaced by their binary form, if they have one.
    pub(crate) fn check_all(
        &mut self,
        records: &mut [LogRecord],
        are_json: bool,
    ) -> Result<(), Error> {
        let (mut size_bytes, mut steps_left) = (0, JSON_STEPS_MAX);
        for record in records {
            self.abandoned.check()?;
            if are_json && let Some(value) = &mut record.value {
                match json::encode_counted(self.schema, value, self.allows_unknown, &mut steps_left)
                {
                    // Without spare capacity, which no budget would count.
                    Ok(encoded) => *value = encoded.into_boxed_slice().into(),
                    // Also for a topic that only counts: it must not store valid JSON unconverted.
                    Err(_) if steps_left == 0 => {
                        let limit_records = self.index as usize;
                        return Err(Error::TooCostly { limit_records });
                    }
                    Err(error) => {
                        self.note(&error.field, "json", &error.message);
                        self.index += 1;
                        continue;
                    }
                }
                // The binary form can be several times as large.
                size_bytes += value.len();
                if size_bytes > REQUEST_BYTES_MAX {
                    return Err(Error::BatchTooLarge {
                        size_bytes,
                        limit_bytes: REQUEST_BYTES_MAX,
                    });
                }
            }
            self.check(record.value.as_deref());
        }
        Ok(())
    }

    fn note(&mut self, field: &str, rule: &str, cause: &str) {
        self.found.checked += 1;
        self.found.invalid += 1;
        if self.found.listed.len() < INVALID_RECORDS_MAX {
            self.found.listed.push(RecordViolation {
                record_index: self.index,
                field: cut(field),
                rule: cut(rule),
                cause: cut(cause),
            });
        }
    }
}

/// Shortens a text that may quote a record.
pub(crate) fn cut(text: &str) -> String {
    let mut ends = (0..=text.len().min(TEXT_BYTES_MAX)).rev();
    ends.find_map(|end| text.get(..end))
        .unwrap_or_default()
        .to_owned()
}
