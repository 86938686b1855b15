//! Tells a program once of each declared value that holds instead of its own.

use std::collections::HashSet;

use kelda_proto::v1::SettingOverride;

/// Most overrides that are remembered.
const SEEN_MAX: usize = 256;

/// The overrides that were told, each with its consumer group.
#[derive(Default)]
pub(crate) struct Seen(HashSet<(String, SettingOverride)>);

impl Seen {
    /// Whether this one is still to be told.
    pub(crate) fn add(&mut self, group: &str, setting: &SettingOverride) -> bool {
        let key = (group.to_owned(), setting.clone());
        if self.0.len() >= SEEN_MAX && !self.0.contains(&key) {
            self.0.clear();
        }
        self.0.insert(key)
    }
}

/// The line for the log.
pub(crate) fn warning(group: &str, setting: &SettingOverride) -> String {
    let shown = |value: &str| match value {
        "" => "(none)".to_owned(),
        value => value.replace(['\r', '\n'], " "),
    };
    format!(
        "consumer group {group} has declared {} = {}, which holds; this member asked for {}",
        setting.setting,
        shown(&setting.declared),
        shown(&setting.requested)
    )
}
