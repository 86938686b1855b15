//! The findings and figures of a run.

use std::{collections::BTreeMap, fmt::Debug, panic::AssertUnwindSafe};

use futures::FutureExt as _;

/// Most violations of one rule that are listed.
const EXAMPLES_MAX: usize = 3;

/// Figures have their names in the result files, with a dot for each level.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Broken promises, for people.
    pub found: Vec<String>,
    pub counts: BTreeMap<String, usize>,
    pub samples: BTreeMap<&'static str, Vec<u64>>,
}

impl Outcome {
    pub fn count(&self, name: &str) -> usize {
        self.counts.get(name).copied().unwrap_or(0)
    }

    pub(crate) fn add(&mut self, name: &str, count: usize) {
        *self.counts.entry(name.to_owned()).or_default() += count;
    }

    pub(crate) fn sample(&mut self, name: &'static str, values: &[u64]) {
        self.samples.entry(name).or_default().extend(values);
    }

    /// Takes the violations of a checker, which are sorted by rule.
    pub(crate) fn broken(&mut self, violations: &[(impl Debug + PartialEq, String)]) {
        self.add("violations", violations.len());
        for same in violations.chunk_by(|one, other| one.0 == other.0) {
            for (rule, evidence) in same.iter().take(EXAMPLES_MAX) {
                let text = format!("broken rule {rule:?}, one of {}: {evidence}", same.len());
                self.found.push(text);
            }
        }
    }
}

/// The message of its panic, if it has one.
pub(super) async fn failure(step: impl Future<Output = ()>) -> Option<String> {
    let panic = AssertUnwindSafe(step).catch_unwind().await.err()?;
    let message = panic.downcast_ref::<String>().cloned();
    message.or_else(|| {
        Some(
            panic
                .downcast_ref::<&str>()
                .unwrap_or(&"a panic")
                .to_string(),
        )
    })
}
