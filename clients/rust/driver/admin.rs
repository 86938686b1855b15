//! The client, and its calls.

use kelda_client::v1::{self, CreateTopicRequest, Quota, QuotaKey, QuotaKind, QuotaScope};
use kelda_client::{
    Client, Error, Identity, Member, MemberOptions, Options, ProducerOptions, Tls, Token,
};
use serde_json::{Value, json};

use crate::Answer;
use crate::wire::{self, Request};

pub(crate) async fn connect(request: Request) -> Result<Client, Error> {
    let defaults = Options::default();
    let call_timeout = wire::duration(request.timeout_ms, defaults.call_timeout);
    if request.from_env == Some(true) {
        let mut options = Options::from_env()?;
        options.call_timeout = call_timeout;
        return Client::connect(options).await;
    }
    let files = request.cert_file.zip(request.key_file);
    let identity = files.map(|(certificate, key)| Identity::new(certificate, key));
    let options = Options {
        servers: request.servers,
        tls: request.ca_file.map(|file| Tls {
            ca_file: Some(file),
            identity,
            ..Tls::default()
        }),
        token: request.token_file.map(Token::File),
        call_timeout,
        ..defaults
    };
    Client::connect(options).await
}

pub(crate) fn defaults() -> Value {
    let producer = ProducerOptions::default();
    let is_fixed = producer.linger != ProducerOptions::LINGER_AUTO;
    json!({
        "timeout_ms": Options::default().call_timeout.as_millis(),
        "linger_ms": is_fixed.then_some(producer.linger.as_millis()),
        "batch_bytes": producer.batch_bytes,
        "buffer_bytes": producer.buffer_bytes,
        "delivery_timeout_ms": producer.delivery_timeout.as_millis(),
        "concurrency": MemberOptions::default().concurrency,
        "extension_limit_ms": Member::EXTENSION_LIMIT.as_millis(),
    })
}

pub(crate) async fn call(client: &Client, request: Request) -> Answer {
    let (topics, cluster) = (client.topics(), client.cluster());
    match request.op.as_str() {
        "create_topic" => {
            let create = CreateTopicRequest {
                name: request.topic,
                schema: request.schema.as_deref().map(schema),
                partition_count: request.partitions.cast_signed(),
                replication_factor: request.replication_factor,
                if_not_exists: request.if_not_exists == Some(true),
                ..Default::default()
            };
            return Ok(json!({"partitions": topics.create(create).await?.partition_count}));
        }
        "get_topic" => {
            return Ok(json!({"partitions": topics.get(&request.topic).await?.partition_count}));
        }
        "list_topics" => {
            let listed = topics
                .list(&request.prefix.unwrap_or_default())
                .await?
                .into_iter();
            return Ok(json!({"topics": listed.map(|it| it.name).collect::<Value>()}));
        }
        "close_client" => client.close().await?,
        "delete_topic" => topics.delete(&request.topic).await?,
        "describe_group" => {
            let group = client.groups().describe(&request.group).await?;
            let positions = group.partitions.into_iter().filter_map(|it| it.position);
            let lag: i64 = positions.map(|it| it.lag_records).sum();
            return Ok(json!({"members": group.members.len(), "lag": lag}));
        }
        "create_group" => return create_group(client, request).await,
        "update_group" => return update_group(client, request).await,
        "set_quota" => {
            let (key, per_second) = (Some(quota_key(&request)), request.per_second);
            cluster.set_quota(Quota { key, per_second }).await?;
        }
        "delete_quota" => cluster.delete_quota(quota_key(&request)).await?,
        "list_nodes" => {
            let nodes = cluster.nodes().await?.into_iter();
            return Ok(json!({"nodes": nodes.map(|it| it.name).collect::<Value>()}));
        }
        _ => return schema_call(client, request).await,
    }
    Ok(json!({}))
}

async fn create_group(client: &Client, request: Request) -> Answer {
    let create = v1::CreateGroupRequest {
        topics: request.group_topics(),
        mode: request.group_mode()?,
        config: request.queue_config(),
        if_not_exists: request.if_not_exists == Some(true),
        filter: request.filter,
        group: request.group,
        ..Default::default()
    };
    let response = client.groups().create(create).await?;
    let declared = response.group.unwrap_or_default().declared;
    Ok(json!({"created": response.created, "declared": declared}))
}

async fn update_group(client: &Client, request: Request) -> Answer {
    let update = v1::UpdateGroupRequest {
        config: request.queue_config(),
        validate_only: request.validate_only == Some(true),
        undeclare: request.undeclare.unwrap_or_default(),
        filter: request.filter,
        group: request.group,
        ..Default::default()
    };
    Ok(json!({"declared": client.groups().update(update).await?.declared}))
}

async fn schema_call(client: &Client, request: Request) -> Answer {
    let (schemas, topic, topic_id) = (client.schemas(), request.topic, None);
    let force = request.force == Some(true);
    Ok(match request.op.as_str() {
        "update_schema" => {
            let update = v1::UpdateSchemaRequest {
                topic,
                schema: request.schema.as_deref().map(schema),
                force,
                revert_to_version: request.revert_to_version.unwrap_or_default(),
                ..Default::default()
            };
            let updated = schemas.update(update).await?;
            let dependents = updated.dependents.unwrap_or_default().groups;
            let dependents = Vec::from_iter(dependents.into_iter().map(|it| it.group));
            json!({"version": updated.current.map(|it| it.version), "dependents": dependents})
        }
        "get_schema" => {
            let get = v1::GetSchemaRequest {
                topic,
                ..Default::default()
            };
            let current = schemas.get(get).await?.current;
            json!({"message": current.map(|it| it.message_name)})
        }
        "list_schema_versions" => {
            let list = v1::ListSchemaVersionsRequest { topic, topic_id };
            let versions = schemas.list(list).await?.versions;
            json!({"versions": versions.len()})
        }
        "delete_schema" => {
            let delete = v1::DeleteSchemaRequest {
                topic,
                topic_id,
                force,
                protect_queues: false,
            };
            schemas.delete(delete).await?;
            json!({})
        }
        op => panic!("`{op}` is no operation"),
    })
}

fn schema(name: &str) -> v1::Schema {
    v1::Schema {
        descriptor_set: kelda_proto::DESCRIPTORS.into(),
        message_name: format!("kelda.v1.{name}"),
        ..Default::default()
    }
}

fn quota_key(request: &Request) -> QuotaKey {
    let kind = QuotaKind::from_str_name(&wire::constant("QUOTA_KIND", &request.kind));
    QuotaKey {
        scope: QuotaScope::Topic.into(),
        name: Some(request.topic.clone()),
        kind: kind.expect("a kind of quota").into(),
    }
}
