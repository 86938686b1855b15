//! A record of the audit topic; docs/run/access.md has its fields.

use std::collections::BTreeMap;

use kelda_server::types::access::Principal;
use serde::{Deserialize, Serialize};

use crate::{parse::time::written, printable::printable};

/// An event with the number of times that it happened.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Entry {
    pub(super) time_ms: i64,
    node: String,
    #[serde(flatten)]
    event: Event,
    count: u64,
}

/// The fields by which a summary tells entries apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub(super) struct Event {
    outcome: String,
    principal: Option<String>,
    token_id: Option<String>,
    address: Option<String>,
    method: String,
    reason: String,
    detail: String,
}

impl Entry {
    /// A gap may hide the events of anybody.
    pub(super) fn may_be_of(&self, principal: &Principal) -> bool {
        self.is_gap() || self.principal() == principal.as_str()
    }

    /// A gap may hide events of either kind.
    pub(super) fn may_be_refusal(&self, is_refusal: bool) -> bool {
        self.is_gap() || matches!(&*self.event.outcome, "refused" | "would_refuse") == is_refusal
    }

    /// Takes the place of an equal event in a summary.
    pub(super) fn add_to(mut self, summary: &mut BTreeMap<Event, Self>) {
        let before = summary.get(&self.event).map_or(0, |it| it.count);
        self.count = self.count.saturating_add(before);
        summary.insert(self.event.clone(), self);
    }

    /// One line for people.
    pub(super) fn line(&self) -> String {
        let Self {
            node, event, count, ..
        } = self;
        let mut line = format!("{}  {node}  {:12}  ", written(self.time_ms), event.outcome);
        if self.is_gap() {
            line += &format!("{count} events are missing");
        } else {
            let address = event.address.as_deref().unwrap_or("-");
            let method = event
                .method
                .strip_prefix("kelda.v1.")
                .unwrap_or(&event.method);
            let times = if *count > 1 {
                format!("({count} times)")
            } else {
                String::new()
            };
            let mut cells = vec![
                self.principal(),
                address,
                method,
                &event.reason,
                &times,
                &event.detail,
            ];
            cells.retain(|it| !it.is_empty());
            line += &cells.join("  ");
        }
        // Callers choose some of the text, and must not forge a line.
        printable(&line).into_owned()
    }

    fn principal(&self) -> &str {
        self.event
            .principal
            .as_deref()
            .unwrap_or(Principal::ANONYMOUS)
    }

    fn is_gap(&self) -> bool {
        self.event.outcome == "gap"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(outcome: &str, detail: &str) -> Entry {
        let json = serde_json::json!({
            "time_ms": 0, "node": "a", "outcome": outcome, "method": "/", "reason": "", "detail": detail, "count": 2,
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn a_caller_cannot_forge_a_line() {
        let line = entry("refused", "x\nsucceeded\x1b[2J").line();
        assert!(!line.contains(char::is_control), "{line}");
    }

    #[test]
    fn no_filter_hides_a_gap() {
        let app = Principal::parse("app").unwrap();
        assert!(entry("gap", "").may_be_of(&app));
        assert!(!entry("refused", "").may_be_of(&app));
    }

    #[test]
    fn a_summary_adds_the_counts_of_equal_events() {
        let mut summary = BTreeMap::new();
        for detail in ["a", "b", "a"] {
            entry("refused", detail).add_to(&mut summary);
        }
        assert_eq!(
            summary.values().map(|it| it.count).collect::<Vec<_>>(),
            [4, 2]
        );
    }
}
