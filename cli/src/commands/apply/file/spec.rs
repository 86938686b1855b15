//! The keys of the file. These types read it, write it for `export`, and give its JSON Schema, so editors show their comments.

use std::collections::BTreeMap;

use kelda_proto::v1::QueueConfig;
use schemars::{JsonSchema, Schema, generate::SchemaSettings, transform::RecursiveTransform};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};

pub(in crate::commands::apply) use super::topic::Topic;
use super::values::{
    Age, Attempts, Delay, Filter, Flag, KeyInterval, Lease, Missed, Mode, Names, Percent, Period,
    Rank, Rate, Start, Text, Validation, Verbatim, Weight, WindowRecords,
};
use crate::commands::apply::model::Settings;

/// The name by which serde knows [`Spec`].
pub(super) const ROOT: &str = "Spec";

/// A map whose keys are all optional.
macro_rules! section {
    ($(#[$about:meta])* $name:ident { $($(#[$comment:meta])* $key:ident: $value:ty,)* }) => {
        $(#[$about])*
        #[derive(Debug, Default, Deserialize, Serialize, JsonSchema)]
        #[serde(rename_all = "kebab-case", deny_unknown_fields)]
        pub(in crate::commands::apply) struct $name {
            $(
                $(#[$comment])*
                #[serde(skip_serializing_if = "Option::is_none")]
                pub(in crate::commands::apply) $key: Option<$value>,
            )*
        }
    };
}

/// A section that also has the values that can be declared.
macro_rules! with_settings {
    ($(#[$about:meta])* $name:ident { $($before:tt)* } { $($after:tt)* }) => {
        section! {
            $(#[$about])*
            $name {
                $($before)*
                /// A CEL expression that selects the records, such as value.total > 100; or none.
                filter: Filter,
                /// Queues: how long a member has to settle or extend a record. Default: 30s.
                lease: Lease,
                /// Queues: a record becomes a dead letter after this many failed deliveries. Default: 5.
                attempts_max: Attempts,
                /// Queues: the delay after the first failed delivery; it doubles with each further one. Default: 1s.
                retry_delay: Delay,
                /// Queues: the longest such delay. Default: 5m.
                retry_delay_max: Delay,
                /// Queues: most unsettled records of a partition. Default: 10000.
                window_records: WindowRecords,
                /// Queues: pause when more than this many of the last 100 records became dead letters. Default: 100.
                breaker_percent: Percent,
                $($after)*
            }
        }

        impl $name {
            pub(super) fn settings(&self) -> Settings {
                let config = QueueConfig {
                    lease_ms: self.lease.as_ref().map(|it| it.0),
                    attempts_max: self.attempts_max.as_ref().map(|it| it.0),
                    retry_delay_ms: self.retry_delay.as_ref().map(|it| it.0),
                    retry_delay_ms_max: self.retry_delay_max.as_ref().map(|it| it.0),
                    window_records: self.window_records.as_ref().map(|it| it.0),
                    breaker_percent: self.breaker_percent.as_ref().map(|it| it.0),
                };
                Settings::new(config, self.filter.clone().map(|it| it.0))
            }

            pub(in crate::commands::apply) fn set(&mut self, settings: &Settings) {
                let config = settings.config();
                self.filter = settings.filter().map(Filter);
                self.lease = config.lease_ms.map(Lease);
                self.attempts_max = config.attempts_max.map(Attempts);
                self.retry_delay = config.retry_delay_ms.map(Delay);
                self.retry_delay_max = config.retry_delay_ms_max.map(Delay);
                self.window_records = config.window_records.map(WindowRecords);
                self.breaker_percent = config.breaker_percent.map(Percent);
            }
        }
    };
}

section! {
    /// Topics, schemas, consumer groups, schedules, grants and quotas for kelda apply.
    Spec {
        /// --prune deletes only names that begin with this: one prefix, a list, or "*" for everything.
        prefix: Names,
        /// Topics by name.
        topics: BTreeMap<String, Topic>,
        /// Consumer groups by name.
        groups: BTreeMap<String, Group>,
        /// Repeating jobs by topic, and there by name.
        schedules: BTreeMap<String, BTreeMap<String, Schedule>>,
        /// Permissions by principal, such as the name of a token, cert:NAME or k8s:NAMESPACE/NAME. Needs an administrator.
        grants: BTreeMap<String, Permissions>,
        /// Limits per second by subject: node, address, address/IP, topic, topic/NAME, principal or principal/NAME.
        quotas: BTreeMap<String, Rates>,
    }
}

section! {
    /// A message type, and one of proto, descriptor-set and descriptor-set-base64.
    TopicSchema {
        /// Full name of the message type, such as shop.v1.Order.
        message: Text,
        /// The .proto file that declares or imports it, relative to this file.
        proto: Text,
        /// Directories to search for imports first, relative to this file.
        include: Names,
        /// The output of buf build -o, or of protoc --include_imports -o, relative to this file.
        descriptor_set: Text,
        /// Whether an invalid record is refused, or stored and counted. Default: enforce.
        validation: Validation,
        /// Accept fields that the schema neither has nor reserves. Default: false.
        allow_unknown_fields: Flag,
        /// Accept rules that the broker cannot check, and leave them unenforced. Default: false.
        allow_unenforced_rules: Flag,
        /// A descriptor set in base64, as kelda export prints it.
        descriptor_set_base64: Text,
    }
}

with_settings! {
    /// A consumer group. No member changes the filter and the settings that are given here.
    Group {
        /// Its topics, which need not exist yet.
        topics: Names,
        /// Also all topics whose name begins with this.
        topic_prefix: Text,
        /// How its members share records. It cannot change. Default: log.
        mode: Mode,
        /// Where a new consumer group starts: earliest, latest, a time or an age. Default: earliest.
        from: Start,
    } {
        /// Drop and count damaged records that no replica has, instead of waiting for them. Default: false.
        skip_damaged: Flag,
        /// Queues: a topic is served before those of a lower rank. Default: 0.
        ranks: BTreeMap<String, Rank>,
        /// Queues: the topics of one rank share the deliveries by their weights. Default: 1.
        weights: BTreeMap<String, Weight>,
        /// Mode queue-by-key: the pause between two records of a key. Default: 0s.
        key_interval: KeyInterval,
        /// Values for a new consumer group that are not declared.
        initial: Initial,
    }
}

with_settings! {
    /// Values for a new consumer group that are not declared.
    Initial {} {}
}

section! {
    /// A repeating job, with either every or cron. It ticks with the rights of the caller that has last changed it.
    Schedule {
        /// Tick at each multiple of this time, such as 15m.
        every: Period,
        /// Tick at these times, such as "30 2 * * MON-FRI" or "@daily".
        cron: Verbatim,
        /// Time zone of cron, such as Europe/Berlin. Default: UTC.
        time_zone: Text,
        /// The missed ticks that get a job. Default: latest.
        missed_ticks: Missed,
        /// A tick is missed if its job cannot be appended within this time. Default: 1m.
        grace: Period,
        /// Key of each job.
        key: Verbatim,
        /// Value of each job; on a topic with a schema, ProtoJSON in quotes. Default: empty.
        value: Verbatim,
        /// A binary value instead.
        value_base64: Text,
        /// Headers of each job.
        headers: BTreeMap<String, Verbatim>,
        /// Queues drop a job after it has waited this long.
        ttl: Age,
        /// Whether it is paused. Default: a new schedule runs, and an existing one stays as it is.
        paused: Flag,
    }
}

section! {
    /// The permissions of a principal. A name that ends with * is a prefix.
    Permissions {
        /// Topics that it may append to.
        produce: Names,
        /// Topics that it may read.
        consume: Names,
        /// Topics that it may create.
        create: Names,
        /// Topics that it may create, alter, trim and delete.
        manage: Names,
        /// Topics that it may see, without their records.
        describe: Names,
        /// Consumer groups that it may be a member of.
        group: Names,
        /// Consumer groups that it may alter, reset and delete.
        manage_group: Names,
        /// Consumer groups that it may see.
        describe_group: Names,
        /// Operations on the cluster: describe, manage, audit, backup or admin.
        cluster: Names,
        /// It may see the cluster, all topics and all consumer groups, but no records.
        monitor: Flag,
        /// It may do everything.
        admin: Flag,
    }
}

section! {
    /// Limits per second.
    Rates {
        /// Requests.
        requests: Rate,
        /// Records from producers.
        records_in: Rate,
        /// Bytes from producers, such as 10MiB.
        bytes_in: Rate,
        /// Records to consumers.
        records_out: Rate,
        /// Bytes to consumers, such as 10MiB.
        bytes_out: Rate,
    }
}

impl Rates {
    /// In the order of `quota::KINDS`.
    pub(in crate::commands::apply) fn each(&mut self) -> [&mut Option<Rate>; 5] {
        [
            &mut self.requests,
            &mut self.records_in,
            &mut self.bytes_in,
            &mut self.records_out,
            &mut self.bytes_out,
        ]
    }
}

/// The JSON Schema of the file, in the draft that editors know best.
pub(in crate::commands::apply) fn json_schema() -> Schema {
    let mut settings = SchemaSettings::draft07().with_transform(RecursiveTransform(as_it_is_read));
    settings.inline_subschemas = true;
    let mut schema = settings.into_generator().into_root_schema_for::<Spec>();
    schema.insert("title".to_owned(), json!("kelda.yaml"));
    schema.insert("patternProperties".to_owned(), json!({"^x-": {}}));
    schema
}

/// A section other than a consumer group may be empty, and its keys may have underscores. As patterns, those are valid but not offered twice.
fn as_it_is_read(section: &mut Schema) {
    let Some(keys) = section.get("properties").and_then(|it| it.as_object()) else {
        return;
    };
    let dashed = keys.iter().filter(|(key, _)| key.contains('-'));
    let pattern = |key: &str| format!("^{}$", key.replace('-', "_"));
    let patterns = Map::from_iter(dashed.map(|(key, value)| (pattern(key), value.clone())));
    let is_group = keys.contains_key("topic-prefix");
    section.insert("patternProperties".to_owned(), patterns.into());
    if is_group {
        let needed = ["topics", "topic-prefix", "topic_prefix"].map(|it| json!({"required": [it]}));
        section.insert("anyOf".to_owned(), json!(needed));
    } else {
        section.insert("type".to_owned(), json!(["object", "null"]));
    }
}
