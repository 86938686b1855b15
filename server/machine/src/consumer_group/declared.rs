//! Declared values: what an operator has named holds, whatever a member asks for.

use kelda_proto::{
    internal::v1::GroupTerms,
    v1::{CreateGroupRequest, GroupMode, QueueConfig, SettingOverride},
};

use super::{ConsumerGroup, Defaults, Key, PartitionId, Refusal, settings::check_pacing};
use crate::{catalog::Catalog, protocol};

/// The name of the filter among the declared settings.
pub const FILTER_SETTING: &str = "filter";

type Field = fn(&mut QueueConfig) -> &mut Option<i32>;

const FIELDS: [(&str, Field); 6] = [
    ("lease_ms", |it| &mut it.lease_ms),
    ("attempts_max", |it| &mut it.attempts_max),
    ("retry_delay_ms", |it| &mut it.retry_delay_ms),
    ("retry_delay_ms_max", |it| &mut it.retry_delay_ms_max),
    ("window_records", |it| &mut it.window_records),
    ("breaker_percent", |it| &mut it.breaker_percent),
];

/// The names of all settings that can be declared.
pub fn setting_names() -> impl Iterator<Item = &'static str> {
    FIELDS.iter().map(|it| it.0).chain([FILTER_SETTING])
}

/// The names of the settings that a request gives values.
pub fn named_settings(config: Option<QueueConfig>, has_filter: bool) -> Vec<&'static str> {
    let mut config = config.unwrap_or_default();
    let set = FIELDS.iter().filter(|it| it.1(&mut config).is_some());
    let filter = has_filter.then_some(FILTER_SETTING);
    set.map(|it| it.0).chain(filter).collect()
}

impl ConsumerGroup {
    /// Whether a call to create it finds the consumer group that it has made itself; `None` if there is none yet.
    ///
    /// # Errors
    /// If it is another's, and the request does not accept it.
    pub fn find_created(
        &self,
        request: &CreateGroupRequest,
        id: u64,
    ) -> Result<Option<bool>, Refusal> {
        if !self.exists() {
            return Ok(None);
        }
        if self.settings.create_id == id && id != 0 {
            return Ok(Some(true));
        }
        if !request.if_not_exists {
            return Err(Refusal::Exists);
        }
        if request.mode() != GroupMode::Unspecified {
            self.check_same_mode(request.mode())?;
        }
        Ok(Some(false))
    }

    /// Creates it with declared values, and returns whether the call with this id has done so. The cluster MUST speak protocol
    /// version 3.
    pub fn create_declared(
        &mut self,
        (request, id): (&CreateGroupRequest, u64),
        starts: &[(PartitionId, i64)],
        catalog: &Catalog,
    ) -> Result<bool, Refusal> {
        if let Some(is_own) = self.find_created(request, id)? {
            return Ok(is_own);
        }
        let priorities = request.priorities.as_ref();
        check_pacing(request.mode(), priorities, request.key_interval_ms())?;
        let terms = GroupTerms {
            topics: request.topics.clone(),
            mode: request.mode,
            config: request.config,
            filter: request.filter().to_owned(),
            ..GroupTerms::default()
        };
        let mode = GroupMode::Log;
        self.open(&terms, Defaults { mode, starts }, catalog)?;
        (self.settings.create_id, self.settings.skip_damaged) = (id, request.skip_damaged);
        self.pace(priorities, request.key_interval_ms);
        let named = named_settings(request.config, request.filter.is_some());
        self.declare(&named, &[], catalog);
        Ok(true)
    }

    /// Before protocol version 3, nothing is declared.
    pub(super) fn declare(&mut self, added: &[&str], removed: &[String], catalog: &Catalog) {
        if catalog.protocol() < protocol::THIRD {
            return;
        }
        let mut declared: Vec<_> = setting_names()
            .filter(|name| self.is_queue() || *name == FILTER_SETTING)
            .filter(|name| added.contains(name) || self.declares(name))
            .filter(|name| !removed.iter().any(|it| it == name))
            .map(str::to_owned)
            .collect();
        declared.sort_unstable();
        if declared != self.settings.declared {
            self.settings.declared = declared;
            self.changed.insert(Key::Settings);
        }
    }

    pub(super) fn declares(&self, setting: &str) -> bool {
        self.settings.declared.iter().any(|it| it == setting)
    }

    /// Whether the next member that names topics also chooses the filter.
    pub fn takes_filter(&self) -> bool {
        !self.has_topics() && !self.declares(FILTER_SETTING)
    }

    /// The part of a member's configuration that takes effect.
    pub(super) fn undeclared(&self, mut config: QueueConfig) -> QueueConfig {
        for (_, field) in FIELDS.iter().filter(|it| self.declares(it.0)) {
            *field(&mut config) = None;
        }
        config
    }

    /// The declared values that differ from those of a member. `is_same_filter`: the two filters mean the same.
    pub fn overrides(&self, terms: &GroupTerms, is_same_filter: bool) -> Vec<SettingOverride> {
        let (mut asked, mut own) = (terms.config.unwrap_or_default(), self.config());
        let mut overrides = Vec::new();
        let mut add = |setting: &str, requested, declared| {
            overrides.push(SettingOverride {
                setting: setting.to_owned(),
                requested,
                declared,
            });
        };
        for (name, field) in FIELDS {
            if let (Some(asked), Some(own)) = (*field(&mut asked), *field(&mut own))
                && asked != own
                && self.declares(name)
            {
                add(name, asked.to_string(), own.to_string());
            }
        }
        if !terms.filter.is_empty() && !is_same_filter && self.declares(FILTER_SETTING) {
            let own = self.filter().to_owned();
            add(FILTER_SETTING, terms.filter.clone(), own);
        }
        overrides
    }
}
