//! The keys of a topic in the file. Most are rows of the table of settings, so serde cannot derive them.

use std::{fmt, sync::LazyLock};

use kelda_proto::v1::TopicConfig;
use kelda_server::machine::topic_config::{Kind, SETTINGS};
use schemars::{JsonSchema, Schema};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{MapAccess, Visitor},
};
use serde_json::json;

use super::{
    spec::TopicSchema,
    values::{OfKind, Partitions, Replicas},
};

static KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let first = ["partitions", "replication-factor"].into_iter();
    let settings = SETTINGS.iter().map(|it| it.key);
    first.chain(settings).chain(["schema"]).collect()
});

/// A topic.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(deny_unknown_fields, transform = describe_settings)]
pub(in crate::commands::apply) struct Topic {
    /// Number of partitions, which can only grow. Default for a new topic: 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::commands::apply) partitions: Option<Partitions>,
    /// Replicas of each partition. Default for a new topic: 3, or 1 with fewer than 3 nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::commands::apply) replication_factor: Option<Replicas>,
    #[serde(flatten, serialize_with = "write_settings")]
    #[schemars(skip)]
    pub(in crate::commands::apply) config: TopicConfig,
    /// The protobuf type of its values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::commands::apply) schema: Option<TopicSchema>,
}

impl<'de> Deserialize<'de> for Topic {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_struct("Topic", &KEYS, Self::default())
    }
}

impl<'de> Visitor<'de> for Topic {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a topic")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            match key.as_str() {
                "partitions" => self.partitions = map.next_value()?,
                "replication-factor" => self.replication_factor = map.next_value()?,
                "schema" => self.schema = map.next_value()?,
                _ => {
                    let setting = SETTINGS.iter().find(|it| it.key == key);
                    let setting = setting.expect("`decode` passes only the listed keys");
                    let value = map.next_value_seed(OfKind(setting.kind))?;
                    (setting.set)(&mut self.config, Some(value));
                }
            }
        }
        Ok(self)
    }
}

fn write_settings<S: Serializer>(config: &TopicConfig, to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(SETTINGS.iter().filter_map(|it| {
        let value = match (it.kind, (it.get)(config)?) {
            (Kind::Switch, value) => json!(value != 0),
            (kind, value) => json!(OfKind(kind).text(value)),
        };
        Some((it.key, value))
    }))
}

fn describe_settings(topic: &mut Schema) {
    for setting in SETTINGS {
        let mut schema = OfKind(setting.kind).schema();
        schema["description"] = setting.description.into();
        topic.ensure_object()["properties"][setting.key] = schema;
    }
}
