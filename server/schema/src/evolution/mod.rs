//! Whether a new version of a schema reads what an earlier one wrote, in binary and in JSON.
//!
//! The rules are those of buf's category `WIRE_JSON`, and carry its ids. They apply to the types that both roots reach.
//! `docs/use/typed-topics.md` lists the differences from buf, and `tests/oracles/buf` checks that there are no others.

mod enums;
mod messages;
pub(crate) mod reserved;

use std::collections::{HashMap, HashSet};
use std::fmt;

use prost_reflect::{FileDescriptor, Syntax};
use serde::Serialize;

use crate::Schema;
use crate::error::excerpt;
use crate::reach::Reach;

/// A check reports at most this many breaches.
pub const BREACHES_MAX: usize = 100;

/// A change that breaks a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Breach {
    /// Full name of the field, or else of the enum value or the type. The earlier name, if it has changed.
    pub field: String,
    /// The id of buf's rule, such as `FIELD_SAME_NAME`.
    pub rule: &'static str,
    /// The change, in one line.
    pub message: String,
}

#[derive(Default)]
struct Comparison {
    breaches: Vec<Breach>,
    /// The types that a newer version has had. Only its reservations count, since a revert may have withdrawn earlier ones.
    compared: HashSet<String>,
    /// Whether an enum may replace another, by their full names. Thousands of fields can ask about one large enum.
    replacements: HashMap<(String, String), bool>,
}

/// The reasons why `new` cannot follow `earlier`; none if it can.
pub fn check(earlier: &Schema, new: &Schema) -> Vec<Breach> {
    compare(&mut Comparison::default(), earlier, new)
}

fn compare(comparison: &mut Comparison, earlier: &Schema, new: &Schema) -> Vec<Breach> {
    comparison.replacements.clear();
    if earlier.message_name() != new.message_name() {
        let message = format!(
            "the topic's message changed to {}; keep its name and package",
            new.message_name()
        );
        comparison.report(earlier.message_name(), "MESSAGE_NO_DELETE", &message);
        return std::mem::take(&mut comparison.breaches);
    }
    let (before, after) = (Reach::of(earlier.message()), Reach::of(new.message()));
    let pool = new.message().parent_pool();
    for old in &before.messages {
        if after.names.contains(old.full_name())
            && let Some(new) = pool.get_message_by_name(old.full_name())
        {
            comparison.messages(old, &new);
        }
    }
    for old in &before.enums {
        if after.names.contains(old.full_name())
            && let Some(new) = pool.get_enum_by_name(old.full_name())
        {
            comparison.enums(old, &new);
        }
    }
    std::mem::take(&mut comparison.breaches)
}

/// Checks `new` against each earlier version, newest first. Each field and rule is reported once, with the first version that shows it.
pub fn check_all<V: Copy>(
    earlier: impl IntoIterator<Item = (V, Schema)>,
    new: &Schema,
) -> Vec<(V, Breach)> {
    let mut all: Vec<(V, Breach)> = Vec::new();
    let mut comparison = Comparison::default();
    for (version, schema) in earlier {
        for breach in compare(&mut comparison, &schema, new) {
            if !all
                .iter()
                .any(|(_, known)| known.field == breach.field && known.rule == breach.rule)
            {
                all.push((version, breach));
            }
            if all.len() == BREACHES_MAX {
                return all;
            }
        }
    }
    all
}

impl fmt::Display for Breach {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}: {} ({})",
            self.field, self.message, self.rule
        )
    }
}

impl Comparison {
    fn report(&mut self, field: &str, rule: &'static str, message: &str) {
        if self.breaches.len() < BREACHES_MAX {
            self.breaches.push(Breach {
                field: field.to_owned(),
                rule,
                message: excerpt(message),
            });
        }
    }

    fn json_format(&mut self, name: &str, rule: &'static str, files: [FileDescriptor; 2]) {
        if files.map(|file| file.syntax()) == [Syntax::Proto3, Syntax::Proto2] {
            self.report(
                name,
                rule,
                "its syntax changed from proto3 to proto2, which does not guarantee a JSON form",
            );
        }
    }
}
