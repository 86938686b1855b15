//! Hands the W3C trace context of a record on to a webhook, a command or another record. The command line makes no spans.

use std::process::Command;

use kelda_proto::{
    batch::{self, Rules},
    v1::{Header, LogRecord},
};
use kelda_server::telemetry::{
    trace_context::{self, TRACEPARENT},
    trace_state::{self, TRACESTATE},
};

/// OpenTelemetry's names for the context in the environment of a process.
const PARENT_VARIABLE: &str = "TRACEPARENT";
const STATE_VARIABLE: &str = "TRACESTATE";

/// A well-formed context. Both parts are short, printable ASCII.
#[derive(Clone, Debug)]
pub(crate) struct TraceContext {
    parent: String,
    state: Option<String>,
}

impl TraceContext {
    /// That of the first record that has one.
    pub(crate) fn of_records<'a>(records: impl IntoIterator<Item = &'a LogRecord>) -> Option<Self> {
        records.into_iter().find_map(|record| {
            let header = |key| Some(&record.headers.iter().find(|it| it.key == key)?.value[..]);
            Self::parse(header(TRACEPARENT)?, header(TRACESTATE).unwrap_or_default())
        })
    }

    /// That which this process was started in.
    pub(crate) fn of_environment() -> Option<Self> {
        let state = std::env::var(STATE_VARIABLE).unwrap_or_default();
        let parent = std::env::var(PARENT_VARIABLE).ok()?;
        Self::parse(parent.as_bytes(), state.as_bytes())
    }

    fn parse(parent: &[u8], state: &[u8]) -> Option<Self> {
        Some(Self {
            parent: trace_context::normalized(parent)?,
            state: trace_state::normalized(state),
        })
    }

    /// As headers of a request or of a record.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let state = self.state.as_deref().map(|it| (TRACESTATE, it));
        [(TRACEPARENT, self.parent.as_str())]
            .into_iter()
            .chain(state)
    }

    /// Replaces the context that a command would inherit.
    pub(crate) fn export(&self, command: &mut Command) {
        command.env(PARENT_VARIABLE, &self.parent);
        match &self.state {
            Some(state) => command.env(STATE_VARIABLE, state),
            None => command.env_remove(STATE_VARIABLE),
        };
    }

    /// Adds it to a record, unless that has its own, or would then break a limit.
    pub(crate) fn add_to(&self, record: &mut LogRecord) {
        let is_own = |it: &Header| [TRACEPARENT, TRACESTATE].contains(&it.key.as_str());
        if record.headers.iter().any(is_own) {
            return;
        }
        let count = record.headers.len();
        let header = |(key, value): (&str, &str)| {
            Header::nullable(key.to_owned(), Some(value.to_owned().into()))
        };
        record.headers.extend(self.headers().map(header));
        if batch::check_record(0, record, &Rules::default()).is_err() {
            record.headers.truncate(count);
        }
    }
}
