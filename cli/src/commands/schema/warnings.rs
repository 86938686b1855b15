//! The parts of a change of a schema that are allowed, but that stored values or running senders notice.

use std::fmt;

use kelda_client::Client;
use kelda_proto::v1::{self, SchemaSummary, UpdateSchemaResponse, ValidationMode};
use kelda_schema::{
    Schema,
    evolution::{self, Breach, Leniency},
    revert::with_payloads,
};
use serde::Serialize;

use super::{fetch, from_wire};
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

impl From<Breach> for Warning {
    fn from(found: Breach) -> Self {
        Self {
            path: found.field,
            rule: found.rule.to_owned(),
            cause: found.message,
        }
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
    found.map(Warning::from).collect()
}

/// The version that the broker would make of `new`, and a warning if that keeps messages of `old` for an `Any`.
pub(crate) fn carried(old: &Schema, new: &Schema) -> (Schema, Option<Warning>) {
    let (schema, warning) = with_payloads(new, old);
    (schema, warning.map(Warning::from))
}

/// Warns if the version that a request has made lacks files of the schema that it `sent`. A node of 0.3 drops them in silence.
pub(crate) async fn of_dropped_files(
    client: &Client,
    topic: &str,
    sent: Option<&v1::Schema>,
    current: Option<&SchemaSummary>,
) {
    let sent = sent.and_then(|it| Schema::load(&it.descriptor_set, &it.message_name).ok());
    let sent = sent.filter(|it| it.without_supplied_files().is_ok_and(|bare| bare != *it));
    // The change is made, so a failure here must not fail the command.
    if let Some((sent, current)) = sent.zip(current)
        && let Ok(fetched) = fetch(client, topic, current.version).await
        && let Ok(stored) = from_wire(&fetched)
        && let Some(file) = dropped_file(&sent, &stored)
    {
        write_stderr(&format!(
            "warning: topic {topic} has not kept the files for an Any, such as {file}, so JSON with their types is refused: upgrade all nodes, and update the schema again"
        ));
    }
}

fn dropped_file(sent: &Schema, stored: &Schema) -> Option<String> {
    let kept = stored.message().parent_pool();
    let files = sent.message().parent_pool().files();
    // Imports come first, and the user knows the other files better.
    let dropped = files.filter(|it| kept.get_file_by_name(it.name()).is_none());
    dropped.last().map(|it| it.name().to_owned())
}

pub(crate) fn leniency(summary: &SchemaSummary) -> Leniency {
    Leniency {
        allows_unknown: summary.allow_unknown_fields,
        only_counts: summary.validation() == ValidationMode::Count,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::{FileDescriptorProto, FileDescriptorSet};
    use protox::file::File;

    use super::{Schema, dropped_file};

    #[test]
    fn a_file_that_an_earlier_release_drops_is_named() {
        let entry = "import 'google/protobuf/any.proto'; message Entry { optional google.protobuf.Any a = 1; }";
        let files = [("entry.proto", entry), ("login.proto", "message Login {}")];
        let parsed = files.map(|(name, text)| File::from_source(name, text).unwrap());
        let file = Vec::from(parsed.map(FileDescriptorProto::from));
        let sent = Schema::load(&FileDescriptorSet { file }.encode_to_vec(), "Entry").unwrap();
        let bare = sent.without_supplied_files().unwrap();
        assert_eq!(dropped_file(&sent, &bare).unwrap(), "login.proto");
        assert_eq!(dropped_file(&sent, &sent), None);
        assert_eq!(dropped_file(&bare, &sent), None);
    }
}
