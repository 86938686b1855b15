//! The differences between two versions of a schema, breaking or not, rules included.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use crate::Schema;
use crate::text::{self, Statement};

/// A declaration that was added, removed or changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    /// Full name of the declaration, or the name of a file.
    pub name: String,
    /// The `.proto` statements about it that only the old version has, in one line.
    pub before: Option<String>,
    /// Those that only the new version has.
    pub after: Option<String>,
}

/// For each name, its statements in the old and in the new version.
type Sides = BTreeMap<String, [BTreeSet<String>; 2]>;

/// The changes to all that the roots reach, also through an `Any`, sorted by name. The order of declarations does not count.
pub fn between(old: &Schema, new: &Schema) -> Vec<Change> {
    let mut sides = Sides::new();
    for (side, schema) in [old, new].into_iter().enumerate() {
        for (_, statements) in text::files(schema) {
            collect(&mut sides, side, &statements, None);
        }
    }
    let changed = sides.into_iter().filter(|(_, [old, new])| old != new);
    changed
        .map(|(name, [old, new])| Change {
            name,
            before: only(&old, &new),
            after: only(&new, &old),
        })
        .collect()
}

impl fmt::Display for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)?;
        for (sign, text) in [('-', &self.before), ('+', &self.after)] {
            if let Some(text) = text {
                write!(formatter, "\n  {sign} {text}")?;
            }
        }
        Ok(())
    }
}

fn collect(sides: &mut Sides, side: usize, statements: &[Statement], within: Option<&str>) {
    for Statement { name, head, body } in statements {
        // A field's name does not tell that it is in such a block.
        let is_wrapper =
            body.is_some() && (head.starts_with("oneof ") || head.starts_with("extend "));
        if !is_wrapper {
            let end = if body.is_some() { " { ... }" } else { ";" };
            let text = match within {
                Some(wrapper) => format!("{wrapper} {{ {head}{end} }}"),
                None => format!("{head}{end}"),
            };
            sides.entry(name.clone()).or_default()[side].insert(text);
        }
        collect(
            sides,
            side,
            body.as_deref().unwrap_or_default(),
            is_wrapper.then_some(head),
        );
    }
}

fn only(these: &BTreeSet<String>, others: &BTreeSet<String>) -> Option<String> {
    let texts: Vec<_> = these.difference(others).map(String::as_str).collect();
    (!texts.is_empty()).then(|| texts.join(" "))
}
