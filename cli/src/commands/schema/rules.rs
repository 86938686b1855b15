//! Refuses or lists the rules of a schema that the broker cannot check.

use kelda_proto::v1::{self, ValidationMode};
use kelda_schema::Schema;
use kelda_validate::Validator;

use super::{Source, to_wire};
use crate::{failure::Failure, output::write_stderr};

const LISTED_MAX: usize = 100;

/// The rules of a schema that the broker cannot check.
#[derive(Clone)]
pub(crate) struct Unenforced {
    /// One for each rule.
    pub(crate) lines: Vec<String>,
    /// The error for a user who has not accepted them.
    pub(crate) refusal: Option<String>,
}

impl Source {
    /// The schema as a request brings it to a topic that will have this `mode`. Warns of each rule that stays unenforced.
    pub(crate) fn admit(
        &self,
        schema: &Schema,
        mode: ValidationMode,
    ) -> Result<v1::Schema, Failure> {
        let failure = |cause: String| match self.path() {
            Some(path) => Failure::failed(cause).context(path.display()),
            None => Failure::failed(cause),
        };
        let found = unenforced(schema).map_err(failure)?;
        let is_accepted = self.allow_unenforced_rules || mode == ValidationMode::Count;
        if let Some(refusal) = found.refusal.filter(|_| !is_accepted) {
            return Err(failure(refusal));
        }
        for warning in found.lines {
            write_stderr(&format!("warning: {warning}"));
        }
        Ok(to_wire(schema, self.allow_unenforced_rules))
    }
}

pub(crate) fn unenforced(schema: &Schema) -> Result<Unenforced, String> {
    let validator = Validator::new(schema).map_err(|it| it.to_string())?;
    let rules = validator.unenforced();
    let listed = rules.iter().take(LISTED_MAX);
    let mut lines = Vec::from_iter(listed.map(|it| format!("not enforced: {it}")));
    let more = rules.len() - lines.len();
    lines.extend((more > 0).then(|| format!("not enforced: {more} more")));
    let refusal = validator.refusal();
    Ok(Unenforced { lines, refusal })
}

/// Stands for the stored schema in an update, and accepts its unenforced rules.
pub(crate) fn consent() -> v1::Schema {
    v1::Schema {
        allow_unenforced_rules: true,
        ..Default::default()
    }
}
