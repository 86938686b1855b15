//! The consumer groups whose filters a change of a schema breaks.

use kelda_client::Client;
use kelda_proto::v1::{ErrorReason, SchemaDependents, UpdateSchemaRequest, UpdateSchemaResponse};
use serde_json::{Value, json};

use super::warnings;
use crate::{
    failure::{Exit, Failure},
    output::{counted, write_stderr},
};

/// Their number.
pub(super) fn count(dependents: &SchemaDependents) -> usize {
    dependents.groups.len() + dependents.other_count.unsigned_abs() as usize
}

pub(super) fn to_json(dependents: &SchemaDependents) -> Value {
    let groups = dependents.groups.iter();
    let groups =
        groups.map(|it| json!({ "group": it.group, "filter": it.filter, "cause": it.cause }));
    json!({
        "groups": Vec::from_iter(groups),
        "other_count": dependents.other_count,
        "incomplete": dependents.incomplete,
    })
}

/// One for each. `fails` is the verb, such as "would fail".
pub(super) fn lines(dependents: &SchemaDependents, fails: &str) -> Vec<String> {
    let mut lines = Vec::from_iter(dependents.groups.iter().map(|it| {
        let start = format!("consumer group {}: its filter {fails}", it.group);
        match it.cause.as_str() {
            "" => start,
            cause => format!(
                "{start}: {cause} [{}]",
                it.filter.replace(['\r', '\n'], " ")
            ),
        }
    }));
    if dependents.other_count > 0 {
        let others = counted(dependents.other_count, "unlisted consumer group");
        lines.push(format!("{others}: the filter {fails}"));
    }
    if dependents.incomplete {
        lines.push("not all filters were checked: a coordinator has not answered in time".into());
    }
    lines
}

/// Tells of those that a change has broken.
pub(super) fn warn(dependents: &SchemaDependents) {
    for line in lines(dependents, "now fails") {
        write_stderr(&format!("warning: {line}"));
    }
}

/// Makes a change, prints its warnings, and names the consumer groups that it breaks or that stand in its way.
pub(super) async fn update(
    client: &Client,
    request: UpdateSchemaRequest,
) -> Result<UpdateSchemaResponse, Failure> {
    let error = match Box::pin(client.schemas().update(request.clone())).await {
        Ok(updated) => {
            warnings::print(&warnings::of_response(&updated));
            updated.dependents.iter().for_each(warn);
            let (sent, current) = (request.schema.as_ref(), updated.current.as_ref());
            warnings::of_dropped_files(client, &request.topic, sent, current).await;
            return Ok(updated);
        }
        Err(error) => error,
    };
    // Such a node sees a request that asks for nothing.
    if request.revert_to_version != 0 && error.reason() == Some(ErrorReason::InvalidField) {
        return Err(Failure::failed(
            "the node is too old for reverts: upgrade it, or name an upgraded one with --server",
        ));
    }
    if error.reason() == Some(ErrorReason::SchemaInUse) {
        // The error has room for only a few names. It stands even if they cannot be listed.
        let _ = require_none(client, &request).await;
    }
    Err(error.into())
}

/// Names the consumer groups that a change would break, and fails if there are any.
pub(super) async fn require_none(
    client: &Client,
    request: &UpdateSchemaRequest,
) -> Result<(), Failure> {
    let check = UpdateSchemaRequest {
        validate_only: true,
        force: true,
        ..request.clone()
    };
    let checked = Box::pin(client.schemas().update(check)).await?;
    let dependents = checked.dependents.unwrap_or_default();
    if count(&dependents) == 0 {
        return Ok(());
    }
    for line in lines(&dependents, "would fail") {
        write_stderr(&line);
    }
    Err(refusal(&dependents))
}

pub(super) fn refusal(dependents: &SchemaDependents) -> Failure {
    let filters = counted(count(dependents), "filter");
    let message =
        format!("the schema would break {filters}: change the filters first, or give --force");
    Failure::new(Exit::Incompatible, message)
}
