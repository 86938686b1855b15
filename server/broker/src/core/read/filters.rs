//! Compiles filters. A filter travels as text, and each scan takes it with the schema that its topic has by then.

use std::{collections::VecDeque, sync::Mutex};

use futures::FutureExt as _;
use kelda_cel::{CompileError, EXPRESSION_BYTES_MAX, Filter, Record, same_meaning};
use kelda_machine::protocol;
use kelda_proto::v1::DeadLetter;
use kelda_schema::Schema;
use kelda_types::lock::Locked as _;
use prost::Message as _;

use super::Reader;
use crate::Error;

/// Filters that a node keeps. Each holds its patterns and its schema, and most compile again in microseconds.
const FILTERS_MAX: usize = 64;

/// Pairs of filters whose comparison a node keeps. A worker that polls sends its own with each call.
const COMPARISONS_MAX: usize = 256;

/// The filters and the comparisons that were used last, newest first.
#[derive(Default)]
pub(super) struct Filters {
    compiled: Mutex<VecDeque<Compiled>>,
    compared: Mutex<VecDeque<([String; 2], bool)>>,
}

struct Compiled {
    text: String,
    schema: Option<Schema>,
    /// A consumer group keeps trying a filter that does not fit.
    filter: Result<Filter, CompileError>,
}

impl Filters {
    fn get(&self, text: &str, schema: Option<&Schema>) -> Option<Result<Filter, CompileError>> {
        let mut all = self.compiled.locked();
        let index = all
            .iter()
            .position(|it| it.text == text && it.schema.as_ref() == schema)?;
        let found = all.remove(index)?;
        let filter = found.filter.clone();
        all.push_front(found);
        Some(filter)
    }

    fn compile(&self, text: String, schema: Option<Schema>) -> Result<Filter, CompileError> {
        // The partitions of a stream all ask at once.
        if let Some(filter) = self.get(&text, schema.as_ref()) {
            return filter;
        }
        let filter = Filter::compile(&text, schema.as_ref());
        let mut all = self.compiled.locked();
        all.push_front(Compiled {
            text,
            schema,
            filter: filter.clone(),
        });
        all.truncate(FILTERS_MAX);
        filter
    }

    fn recall(&self, texts: [&str; 2]) -> Option<bool> {
        let mut all = self.compared.locked();
        let index = all.iter().position(|it| it.0 == texts)?;
        let found = all.remove(index)?;
        let is_same = found.1;
        all.push_front(found);
        Some(is_same)
    }

    fn compare(&self, texts: [String; 2]) -> bool {
        let is_same = same_meaning(&texts[0], &texts[1]);
        let mut all = self.compared.locked();
        all.push_front((texts, is_same));
        all.truncate(COMPARISONS_MAX);
        is_same
    }
}

impl Reader {
    /// Whether two admitted filters mean the same.
    pub(crate) async fn is_same_filter(&self, a: &str, b: &str) -> Result<bool, Error> {
        if a == b || a.is_empty() || b.is_empty() {
            return Ok(a == b);
        }
        if let Some(is_same) = self.path.filters.recall([a, b]) {
            return Ok(is_same);
        }
        let (reader, texts) = (self.clone(), [a.to_owned(), b.to_owned()]);
        let compare = move || reader.path.filters.compare(texts);
        self.path.scans.run(&self.client, compare).await
    }

    /// Fails unless every node knows filters, and this one has a size that may be passed on. An empty one is none.
    pub(crate) async fn admit_filter(&self, text: &str) -> Result<(), Error> {
        if text.len() > EXPRESSION_BYTES_MAX {
            return Err(Error::InvalidFilter {
                line: 1,
                column: 1,
                message: format!("a filter may have at most {EXPRESSION_BYTES_MAX} bytes"),
            });
        }
        if !text.is_empty() {
            let lookup = &self.path.lookup;
            lookup.require_protocol(protocol::SECOND).boxed().await?;
        }
        Ok(())
    }

    /// Checks a filter that a client gives for a topic, which need not exist. An empty one is none.
    pub(crate) async fn check_filter(&self, text: &str, topic: &str) -> Result<(), Error> {
        self.admit_filter(text).await?;
        if text.is_empty() || self.filter(text, topic).await.is_ok() {
            return Ok(());
        }
        // The client may have just changed the schema at another node. Clients give up at INVALID_FILTER.
        self.path.lookup.catch_up_soon().await?;
        self.filter(text, topic).await.map(drop)
    }

    /// The filter for the present schema of a topic.
    pub(crate) async fn filter(&self, text: &str, topic: &str) -> Result<Filter, Error> {
        let found = self.catalog().shared_topic(topic).cloned();
        let schema = match found {
            Some(found) => self.path.lookup.schemas().schema(&found).await?,
            None => None,
        };
        let filter = match self.path.filters.get(text, schema.as_ref()) {
            Some(filter) => filter,
            None => {
                let (reader, text) = (self.clone(), text.to_owned());
                let compile = move || reader.path.filters.compile(text, schema);
                self.path.scans.run(&self.client, compile).await?
            }
        };
        filter.map_err(|error| Error::InvalidFilter {
            line: error.line,
            column: error.column,
            message: error.message,
        })
    }

    /// Whether the record of a dead letter matches a filter, or why that fails on it.
    pub(crate) async fn judge_letter(
        &self,
        text: &str,
        letter: &DeadLetter,
    ) -> Result<Result<bool, String>, Error> {
        let (filter, letter) = (
            self.filter(text, &letter.source_topic).await?,
            letter.clone(),
        );
        let judge = move || {
            let record = Record {
                encoded: &letter.record.unwrap_or_default().encode_to_vec(),
                partition: letter.source_partition.into(),
                offset: letter.source_offset,
                append_time_ms: letter.due_time_ms,
            };
            filter
                .matches(&record, &mut 0)
                .map_err(|error| error.to_string())
        };
        self.path.scans.run(&self.client, judge).await
    }
}
