//! The parts of a change of a schema that are allowed, but that stored values or running senders notice.

use std::fmt;

use kelda_proto::v1::{SchemaSummary, UpdateSchemaResponse, ValidationMode};
use kelda_schema::{
    Schema,
    evolution::{self, Leniency},
};
use serde::Serialize;

use crate::output::write_stderr;

#[derive(Debug, Serialize)]
pub(crate) struct Warning {
    path: String,
    rule: String,
    cause: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {} [{}]", self.path, self.cause, self.rule)
    }
}

pub(super) fn print(warnings: &[Warning]) {
    for warning in warnings {
        write_stderr(&format!("warning: {warning}"));
    }
}

/// Those that the broker has found.
pub(super) fn of_response(response: &UpdateSchemaResponse) -> Vec<Warning> {
    let found = response.warnings.iter().cloned().map(|it| Warning {
        path: it.path,
        rule: it.rule,
        cause: it.cause,
    });
    found.collect()
}

/// Those that the broker would find. `leniency` is the topic's before and after the change.
pub(crate) fn between(old: &Schema, new: &Schema, leniency: [Leniency; 2]) -> Vec<Warning> {
    let found = evolution::warnings(old, new, leniency).into_iter();
    let found = found.map(|it| Warning {
        path: it.field,
        rule: it.rule.to_owned(),
        cause: it.message,
    });
    found.collect()
}

pub(crate) fn leniency(summary: &SchemaSummary) -> Leniency {
    Leniency {
        allows_unknown: summary.allow_unknown_fields,
        only_counts: summary.validation() == ValidationMode::Count,
    }
}
