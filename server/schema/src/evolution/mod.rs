//! Whether a new version of a schema reads what an earlier one wrote, in binary and in JSON.
//!
//! The rules are those of buf's category `WIRE_JSON`, and carry its ids. They apply to the types that both roots reach, also
//! through an `Any`. `warnings` has the changes that these rules allow, but that values or senders notice.
//! `docs/use/typed-topics.md` lists the differences from buf, and `tests/outside/oracles/buf` checks that there are no others.

mod enums;
mod messages;
pub(crate) mod reserved;
mod rules;
mod shared;
mod warnings;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use prost_reflect::MessageDescriptor;
use serde::Serialize;

use self::shared::{Pairs, Shared};
pub use self::warnings::{Leniency, leniency_warnings, warnings};
use crate::Schema;
use crate::error::excerpt;
use crate::reach::Reach;

/// A check reports at most this many breaches.
pub const BREACHES_MAX: usize = 100;

/// A change that breaks a rule, or that gets a warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Breach {
    /// Full name of the field, or else of the enum value or the type. The earlier name, if it has changed.
    pub field: String,
    /// The id of the rule, such as `FIELD_SAME_NAME`. It is buf's, if buf has that rule.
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
    /// Hashes of all breaches, also those beyond the limit.
    seen: HashSet<u64>,
    /// Hashes of the breaches that do not count.
    inherited: HashSet<u64>,
}

/// The reasons why `new` cannot follow `earlier`; none if it can.
pub fn check(earlier: &Schema, new: &Schema) -> Vec<Breach> {
    Comparison::default().versions(earlier, None, new)
}

/// Checks `new` against each earlier version, newest first. Each field and rule is reported once, with the first version that shows it.
pub fn check_all<V: Copy>(
    earlier: impl IntoIterator<Item = (V, Schema)>,
    new: &Schema,
) -> Vec<(V, Breach)> {
    Comparison::default().history(earlier, new)
}

/// As [`check_all`], but `new` may withdraw the reservations of the fields and values that it brings back.
pub fn check_revert<V: Copy>(
    earlier: impl IntoIterator<Item = (V, Schema)>,
    new: &Schema,
) -> Vec<(V, Breach)> {
    let mut comparison = Comparison {
        compared: Reach::with_payloads(new.message()).names,
        ..Comparison::default()
    };
    comparison.history(earlier, new)
}

/// The messages that an `Any` of `old` could hold, and that `new` lacks although it has an `Any` too.
pub(crate) fn deleted_payloads(old: &Schema, new: &Schema) -> Vec<MessageDescriptor> {
    let shared = Shared::of(old, new);
    [shared.lost, shared.unused].concat()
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
    fn history<V: Copy>(
        &mut self,
        earlier: impl IntoIterator<Item = (V, Schema)>,
        new: &Schema,
    ) -> Vec<(V, Breach)> {
        let (mut all, mut newest) = (Vec::<(V, Breach)>::new(), None);
        for (version, schema) in earlier {
            for breach in self.versions(&schema, newest.as_ref(), new) {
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
            newest.get_or_insert(schema);
        }
        all
    }

    /// `newest` is the newest stored version, unless `earlier` is that one.
    fn versions(&mut self, earlier: &Schema, newest: Option<&Schema>, new: &Schema) -> Vec<Breach> {
        self.replacements.clear();
        self.seen.clear();
        self.inherited.clear();
        if earlier.message_name() != new.message_name() {
            let message = format!(
                "the topic's message changed to {}; keep its name and package",
                new.message_name()
            );
            self.report(earlier.message_name(), "MESSAGE_NO_DELETE", &message);
            return std::mem::take(&mut self.breaches);
        }
        let shared = Shared::of(earlier, new);
        self.pairs(&shared.fields);
        // Releases up to 0.3 did not compare payloads, so stored versions may contradict each other. No new one could fit them all.
        if let Some(newest) = newest.filter(|_| !shared.payloads.messages.is_empty()) {
            let mut stored = Self::default();
            stored.pairs(&Shared::of(earlier, newest).payloads);
            self.inherited = stored.seen;
        }
        self.pairs(&shared.payloads);
        // An update carries the messages of the newest version over, and only those.
        for message in shared.lost.iter().filter(|_| newest.is_none()) {
            let cause = "the message was deleted, but an Any may hold it, and a limit or a clash prevents that it stays; keep it, or replace the schema if no record has it";
            self.report(message.full_name(), "MESSAGE_NO_DELETE", cause);
        }
        std::mem::take(&mut self.breaches)
    }

    fn pairs(&mut self, pairs: &Pairs) {
        for [old, new] in &pairs.messages {
            self.messages(old, new);
        }
        for [old, new] in &pairs.enums {
            self.enums(old, new);
        }
    }

    fn report(&mut self, field: &str, rule: &'static str, message: &str) {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((field, rule, message));
        self.seen.insert(hash);
        if self.breaches.len() < BREACHES_MAX && !self.inherited.contains(&hash) {
            self.breaches.push(Breach {
                field: field.to_owned(),
                rule,
                message: excerpt(message),
            });
        }
    }

    fn json_format(&mut self, name: &str, rule: &'static str, is_guaranteed: [bool; 2]) {
        if is_guaranteed == [true, false] {
            self.report(
                name,
                rule,
                "it changed to proto2 or to json_format = LEGACY_BEST_EFFORT, which do not guarantee a JSON form",
            );
        }
    }
}
