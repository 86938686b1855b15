//! DescribeConfigs.

use kelda_broker::{Proof, may};
use kelda_kafka::{
    ErrorCode,
    messages::{
        DescribeConfigsRequest, DescribeConfigsRequestResource, DescribeConfigsResponse,
        DescribeConfigsResponseConfig as Entry, DescribeConfigsResponseResource,
        DescribeConfigsResponseSynonym,
    },
};
use kelda_proto::v1::TopicConfig;
use kelda_types::NodeId;
use tokio::task::coop::consume_budget;

use super::{
    BROKER, TOPIC,
    mapped::{POLICY, Settings, TIERED, numbers},
};
use crate::{
    Call, Failure,
    metadata::wait_to_list,
    topics::{Lookup, error_fields},
};

// The sources of values.
const SET_ON_TOPIC: i8 = 1;
const DEFAULT: i8 = 5;

// The types of values.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const INT: i8 = 3;
const LONG: i8 = 5;
const DOUBLE: i8 = 6;
const LIST: i8 = 7;

/// Kelda's behaviour in the terms of settings that it ignores: name, name for a broker, type and value.
const FIXED: &[(&str, &str, i8, &str)] = &[
    ("compression.type", "compression.type", STRING, "producer"),
    (
        "message.timestamp.type",
        "log.message.timestamp.type",
        STRING,
        "CreateTime",
    ),
    (
        "min.cleanable.dirty.ratio",
        "log.cleaner.min.cleanable.ratio",
        DOUBLE,
        "0.5",
    ),
    (
        "unclean.leader.election.enable",
        "unclean.leader.election.enable",
        BOOLEAN,
        "false",
    ),
];

/// A request may list the settings of so many resources more than the cluster has topics.
const FURTHER_RESOURCES_MAX: usize = 2_000;

pub(crate) async fn describe_configs(
    call: &Call,
    request: DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, Failure> {
    check_listed(call, request.resources.len())?;
    wait_to_list(call, request.resources.len() * listed()).await;
    let lookup = Lookup::new(call);
    // Tools read back what they have changed through another node. If this fails, the last known settings must do.
    let _ = lookup.catch_up().await;
    let mut resources = Vec::new();
    for asked in request.resources {
        consume_budget().await;
        let mut configs = Vec::new();
        let described = describe(call, &lookup, &asked).await;
        let (error_code, error_message) = error_fields(described.map(|it| configs = it));
        if let Some(names) = asked.configuration_keys.filter(|it| !it.is_empty()) {
            configs.retain(|it| names.contains(&it.name));
        }
        for entry in configs.iter_mut().filter(|_| request.include_synonyms) {
            entry.synonyms = vec![DescribeConfigsResponseSynonym {
                name: entry.name.clone(),
                value: entry.value.clone(),
                source: entry.config_source,
            }];
        }
        resources.push(DescribeConfigsResponseResource {
            error_code,
            error_message,
            resource_type: asked.resource_type,
            resource_name: asked.resource_name,
            configs,
        });
    }
    Ok(DescribeConfigsResponse {
        resources,
        ..Default::default()
    })
}

/// The number of settings that a topic lists.
pub(crate) fn listed() -> usize {
    numbers().count() + FIXED.len() + 3
}

/// Bounds a response that lists the settings of so many resources, each of which takes only a few bytes to ask for.
pub(crate) fn check_listed(call: &Call, resources: usize) -> Result<(), Failure> {
    if resources <= call.port.broker.catalog().view().topic_count() + FURTHER_RESOURCES_MAX {
        return Ok(());
    }
    let message =
        format!("the request has {resources} items: send at most {FURTHER_RESOURCES_MAX} at once");
    Err(call.refuse(ErrorCode::POLICY_VIOLATION, message))
}

async fn describe(
    call: &Call,
    lookup: &Lookup<'_>,
    asked: &DescribeConfigsRequestResource,
) -> Result<Vec<Entry>, Failure> {
    let (name, failed) = (&asked.resource_name, |error| call.failed(error));
    match asked.resource_type {
        TOPIC => {
            Proof::<may::Describe>::for_name(&call.authorizer, name)
                .await
                .map_err(failed)?;
            let topic = lookup.find(name).await.map_err(failed)?;
            Ok(of_topic(&topic.config, topic.replication_factor))
        }
        BROKER => {
            call.authorizer
                .require_identity(&[])
                .await
                .map_err(|it| failed(it.into()))?;
            of_broker(call, name)
        }
        _ => Err(call.refuse(
            ErrorCode::INVALID_REQUEST,
            "only topics and brokers have settings: ask for one of them",
        )),
    }
}

pub(crate) fn of_topic(stored: &TopicConfig, replicas: u32) -> Vec<Entry> {
    let settings = Settings::of(stored);
    let source = |is_set| if is_set { SET_ON_TOPIC } else { DEFAULT };
    let mut entries = vec![
        Entry {
            config_source: source(stored.compact.is_some()),
            ..entry(POLICY, LIST, &settings.policy())
        },
        majority(replicas),
        Entry {
            config_source: source(stored.tiered()),
            ..entry(TIERED, BOOLEAN, &stored.tiered())
        },
    ];
    entries.extend(numbers().map(|it| {
        let value = (it.setting.get)(&settings.config);
        Entry {
            config_source: source(value.is_some()),
            ..entry(it.name, LONG, &it.shown(value))
        }
    }));
    entries.extend(
        FIXED
            .iter()
            .map(|(name, _, kind, value)| entry(name, *kind, value)),
    );
    entries
}

/// Connectors read the defaults of new topics here.
fn of_broker(call: &Call, id: &str) -> Result<Vec<Entry>, Failure> {
    // Without an id, the request asks for the settings that were changed at run time.
    if id.is_empty() {
        return Ok(Vec::new());
    }
    let broker = &call.port.broker;
    if !id
        .parse()
        .is_ok_and(|it| broker.catalog().view().node(NodeId(it)).is_some())
    {
        let message = format!("there is no broker {id:.20}: use an id of kelda cluster nodes");
        return Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
    }
    let replicas = broker.topics().default_replication_factor();
    let mut entries = vec![
        entry("broker.id", INT, &id),
        entry("node.id", INT, &id),
        entry(
            "auto.create.topics.enable",
            BOOLEAN,
            &call.port.config.auto_create,
        ),
        entry("delete.topic.enable", BOOLEAN, &true),
        entry("num.partitions", INT, &1),
        entry("default.replication.factor", INT, &replicas),
        entry("log.cleanup.policy", LIST, &"delete"),
        majority(replicas.unsigned_abs()),
    ];
    entries.extend(numbers().map(|it| entry(it.broker_name, LONG, &it.shown(None))));
    entries.extend(
        FIXED
            .iter()
            .map(|(_, name, kind, value)| entry(name, *kind, value)),
    );
    for entry in &mut entries {
        entry.read_only = true;
    }
    Ok(entries)
}

fn majority(replicas: u32) -> Entry {
    entry("min.insync.replicas", INT, &(replicas / 2 + 1))
}

fn entry(name: &str, config_type: i8, value: &dyn ToString) -> Entry {
    Entry {
        name: name.to_owned(),
        value: Some(value.to_string()),
        config_source: DEFAULT,
        config_type,
        ..Default::default()
    }
}
