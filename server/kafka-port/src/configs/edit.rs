//! Applies a client's list of settings to those of a topic.

use kelda_kafka::ErrorCode;
use kelda_machine::topic_config::{COMPACT_WITHIN_MS_DEFAULT, RETENTION_MS_DEFAULT, UNLIMITED};
use kelda_proto::v1::TopicConfig;

use super::{
    ignored,
    mapped::{Number, POLICY, Settings, TIERED, numbers},
};
use crate::{Call, Failure};

// The operations of IncrementalAlterConfigs.
pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;
pub(super) const APPEND: i8 = 2;
pub(super) const SUBTRACT: i8 = 3;

/// A change of one setting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edit<'a> {
    pub(super) name: &'a str,
    pub(super) operation: i8,
    pub(super) value: Option<&'a str>,
}

/// The refusal of a setting, which names it.
#[derive(Debug)]
pub(crate) struct Invalid(pub(super) String);

impl Invalid {
    pub(crate) fn report(self, call: &Call) -> Failure {
        call.refuse(ErrorCode::INVALID_CONFIG, self.0)
    }
}

/// The configuration to store. Settings that only Kelda has stay as they are.
pub(crate) fn edited(stored: &TopicConfig, edits: &[Edit<'_>]) -> Result<TopicConfig, Invalid> {
    let mut settings = Settings::of(stored);
    let before = settings.stored();
    for edit in edits {
        edit.apply(&mut settings)
            .map_err(|rule| Invalid(format!("{:.100} {rule}", edit.name)))?;
    }
    let after = settings.stored();
    if after == before {
        return Ok(*stored);
    }
    // Kelda's default maximum is lower than Kafka's, and tools write it back.
    let lags = |it: &TopicConfig| {
        it.compact_after_ms.zip(
            it.compact_within_ms
                .filter(|max| *max != COMPACT_WITHIN_MS_DEFAULT),
        )
    };
    if lags(&after) != lags(&before) && lags(&after).is_some_and(|(min, max)| min > max) {
        return Err(Invalid(
            "min.compaction.lag.ms must not exceed max.compaction.lag.ms".to_owned(),
        ));
    }
    let has_new_limit = after.retention_ms != before.retention_ms.or(Some(RETENTION_MS_DEFAULT))
        && after.retention_ms > Some(UNLIMITED);
    if has_new_limit && after.keep_until_settled() {
        return Err(Invalid("retention.ms has no effect with keep_until_settled: turn that off with kelda topic alter".to_owned()));
    }
    Ok(after)
}

/// The edits that set everything back to its default, as AlterConfigs does first.
pub(super) fn resets(stored: &TopicConfig) -> Vec<Edit<'static>> {
    // With `keep_until_settled`, that number limits the backlog, which Kafka does not know.
    let names =
        mapped_names().filter(|it| !(stored.keep_until_settled() && *it == "retention.bytes"));
    // A program that is older than tiering must not change it.
    names
        .filter(|it| !it.starts_with("local."))
        .map(|name| Edit {
            name,
            operation: DELETE,
            value: None,
        })
        .collect()
}

/// Describes the edits that can have an effect. Others are left out, since a broker's settings may hold passwords.
pub(crate) fn audited(edits: &[Edit<'_>]) -> String {
    let last = mapped_names().filter_map(|name| edits.iter().rfind(|it| it.name == name));
    let described = last.map(
        |Edit {
             name,
             operation,
             value,
         }| {
            let value = format!("{:.32}", value.unwrap_or_default().trim());
            match *operation {
                DELETE => format!(" {name}=default"),
                APPEND => format!(" {name}+={value:?}"),
                SUBTRACT => format!(" {name}-={value:?}"),
                _ => format!(" {name}={value:?}"),
            }
        },
    );
    described.collect()
}

fn mapped_names() -> impl Iterator<Item = &'static str> {
    numbers().map(|it| it.name).chain([POLICY, TIERED])
}

impl<'a> Edit<'a> {
    pub(crate) fn set(name: &'a str, value: Option<&'a str>) -> Self {
        Self {
            name,
            operation: SET,
            value,
        }
    }

    fn apply(&self, settings: &mut Settings) -> Result<(), String> {
        let value = match self.operation {
            DELETE => None,
            _ => Some(self.value.ok_or("needs a value")?.trim()),
        };
        if self.name == POLICY {
            return self.apply_to_policy(settings, value);
        }
        if matches!(self.operation, APPEND | SUBTRACT)
            && !self.name.ends_with(".throttled.replicas")
        {
            return Err("is not a list: set or delete it".to_owned());
        }
        // As in Kafka, a deletion does not turn it off. The disks would fill up after a tool has copied other settings.
        if let (TIERED, Some(value)) = (self.name, value) {
            let is_on = value.to_ascii_lowercase().parse::<bool>();
            settings.config.tiered = is_on.map_err(|_| "must be true or false")?.then_some(true);
            return Ok(());
        }
        let Some(Number { min, setting, .. }) = numbers().find(|it| it.name == self.name) else {
            // MirrorMaker deletes every setting that its source has not set, also those of newer versions.
            return value.map_or(Ok(()), |it| ignored::check(self.name, it));
        };
        let value = value.map(|it| ignored::number(it, min, setting.kind.bounds().1));
        // As a limit, Kafka takes 0, and any negative number for none.
        let value = value.transpose()?.map(|it| setting.kind.nearest(it));
        (setting.set)(&mut settings.config, value);
        Ok(())
    }

    fn apply_to_policy(&self, settings: &mut Settings, value: Option<&str>) -> Result<(), String> {
        const RULE: &str = "must be delete, compact, or compact,delete";
        let (mut compacts, mut deletes) = match self.operation {
            APPEND | SUBTRACT => (settings.config.compact(), settings.deletes),
            _ => (false, false),
        };
        for word in value.unwrap_or("delete").split(',') {
            match word.trim() {
                "compact" => compacts = self.operation != SUBTRACT,
                "delete" => deletes = self.operation != SUBTRACT,
                _ => return Err(RULE.to_owned()),
            }
        }
        if !compacts && !deletes {
            return Err(RULE.to_owned());
        }
        settings.config.compact = value.map(|_| compacts);
        settings.deletes = deletes;
        Ok(())
    }
}
