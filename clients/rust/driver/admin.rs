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
    let identity = files.map(|(certificate_file, key_file)| Identity {
        certificate_file,
        key_file,
    });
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
                ..Default::default()
            };
            topics.create(create).await?;
        }
        "get_topic" => {
            return Ok(json!({"partitions": topics.get(&request.topic).await?.partition_count}));
        }
        "list_topics" => {
            let listed = topics.list(&request.prefix).await?.into_iter();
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

async fn schema_call(client: &Client, request: Request) -> Answer {
    let (schemas, topic, topic_id) = (client.schemas(), request.topic, None);
    Ok(match request.op.as_str() {
        "update_schema" => {
            let update = v1::UpdateSchemaRequest {
                topic,
                schema: request.schema.as_deref().map(schema),
                ..Default::default()
            };
            let current = schemas.update(update).await?.current;
            json!({"version": current.map(|it| it.version)})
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
            schemas
                .delete(v1::DeleteSchemaRequest { topic, topic_id })
                .await?;
            json!({})
        }
        op => panic!("`{op}` is no operation"),
    })
}

fn schema(name: &str) -> v1::Schema {
    v1::Schema {
        descriptor_set: kelda_proto::DESCRIPTORS.into(),
        message_name: format!("kelda.v1.{name}"),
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
