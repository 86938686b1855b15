//! `SchemaService` on one node.

use futures::future::join_all;
use kelda_proto::v1::{backup_service_client::BackupServiceClient, decoded_value::Outcome};
use prost::Message as _;

use super::*;
use crate::typed::fixtures::{Order, compile};

async fn numbers(channel: &Channel) -> Vec<i32> {
    history(channel).await.iter().map(|it| it.version).collect()
}

#[tokio::test]
async fn a_topic_is_created_with_its_schema_or_not_at_all() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    let garbage = v1::Schema {
        descriptor_set: "garbage".into(),
        ..order_schema()
    };
    let unenforceable = order_schema_with("min_len = 1", r#"pattern = "(""#);
    for schema in [garbage, unenforceable] {
        refused(
            create(channel, TOPIC, schema, false).await,
            ErrorReason::InvalidSchema,
        );
    }
    for name in ["mail.dlq", "__audit", "__groups"] {
        refused(
            create(channel, name, order_schema(), false).await,
            ErrorReason::InvalidField,
        );
    }
    node.create_topic("mail.dlq", 1).await;
    refused(
        update_schema(channel, "mail.dlq", order_schema()).await,
        ErrorReason::InvalidField,
    );
    for validate_only in [true, false] {
        refused(get(channel, 0).await, ErrorReason::UnknownTopic);
        let topic = create(channel, TOPIC, order_schema(), validate_only)
            .await
            .unwrap();
        let schema = topic.schema.unwrap();
        assert_eq!(
            (schema.version, &*schema.message_name),
            (1, "shop.v1.Order")
        );
        assert_eq!(schema.validation(), ValidationMode::Enforce);
    }
}

#[tokio::test]
async fn a_new_version_must_read_the_earlier_ones_and_a_repeat_adds_none() {
    let node = typed_node(1).await;
    let channel = &node.channel;
    let unnamed = v1::Schema {
        message_name: String::new(),
        ..wider("gift")
    };
    for (validate_only, created, count) in [(true, true, 1), (false, true, 2), (false, false, 2)] {
        let schema = Some(unnamed.clone());
        let done = update(channel, |it| {
            (it.schema, it.validate_only) = (schema, validate_only);
        })
        .await
        .unwrap();
        assert_eq!((done.created, done.current.unwrap().version), (created, 2));
        assert_eq!(numbers(channel).await.len(), count);
    }
    let metadata = refused(
        update_schema(channel, TOPIC, order_schema()).await,
        ErrorReason::IncompatibleSchema,
    );
    assert!(
        metadata["fields"].contains("shop.v1.Order.gift"),
        "{metadata:?}"
    );
    let list = |validate_only| {
        update(channel, move |it| {
            it.schema = Some(order_schema());
            (it.validate_only, it.list_incompatibilities) = (validate_only, true);
        })
    };
    assert_eq!(list(true).await.unwrap().incompatibilities[0].version, 2);
    refused(list(false).await, ErrorReason::InvalidField);

    for (version, has_gift) in [(0, true), (1, false), (2, true)] {
        let got = get(channel, version).await.unwrap();
        assert_eq!(got.text.contains("gift"), has_gift);
        assert_eq!(got.json_template.contains("gift"), has_gift);
        assert_eq!(got.version.unwrap().sha256.len(), 64);
    }
    for version in [-1, 3] {
        refused(get(channel, version).await, ErrorReason::SchemaNotFound);
    }
}

#[tokio::test]
async fn of_concurrent_versions_that_contradict_each_other_one_is_taken() {
    let node = typed_node(1).await;
    let updates = ["a", "b", "c", "d"].map(|it| update_schema(&node.channel, TOPIC, wider(it)));
    let mut results = join_all(updates).await;
    results.retain(Result::is_err);
    assert_eq!(results.len(), 3);
    for result in results {
        refused(result, ErrorReason::IncompatibleSchema);
    }
    assert_eq!(numbers(&node.channel).await, [1, 2]);
}

#[tokio::test]
async fn a_wrong_schema_is_replaced_or_deleted_and_no_number_comes_twice() {
    let node = typed_node(1).await;
    let channel = &node.channel;
    // Both have the same descriptor set.
    let source = "message Empty { optional Full full = 7; } message Full { optional string id = 1; optional Empty empty = 7; }";
    refused(
        update_schema(channel, TOPIC, compile(source, "Full")).await,
        ErrorReason::IncompatibleSchema,
    );
    for (name, version, fits) in [("Full", 2, true), ("Full", 2, true), ("Empty", 3, false)] {
        let schema = Some(compile(source, name));
        update(channel, |it| (it.schema, it.replace) = (schema, true))
            .await
            .unwrap();
        assert_eq!(numbers(channel).await, [version]);
        assert_eq!(send(channel, order("a", 0)).await.is_ok(), fits);
    }
    for had_one in [true, false] {
        let request = v1::DeleteSchemaRequest {
            topic: TOPIC.to_owned(),
            ..Default::default()
        };
        let response = schemas(channel).delete_schema(request).await.unwrap();
        assert_eq!(response.get_ref().deleted, had_one);
    }
    refused(get(channel, 0).await, ErrorReason::SchemaNotFound);
    refused(
        update(channel, |it| it.config = Some(Default::default())).await,
        ErrorReason::SchemaNotFound,
    );
    send(channel, raw("any bytes")).await.unwrap();
    update_schema(channel, TOPIC, order_schema()).await.unwrap();
    assert_eq!(numbers(channel).await, [4]);
}

#[tokio::test]
async fn a_restore_keeps_the_numbers_the_times_and_the_configuration() {
    let (old, new) = (TestNode::ephemeral().await, TestNode::ephemeral().await);
    let mut source = create_typed(&old.channel, TOPIC, 1, stricter()).await;
    update(&old.channel, |it| {
        (it.schema, it.replace) = (Some(order_schema()), true);
    })
    .await
    .unwrap();
    set_validation(&old.channel, TOPIC, ValidationMode::Count).await;
    source.schema = update_schema(&old.channel, TOPIC, wider("gift"))
        .await
        .unwrap()
        .current;
    let versions = history(&old.channel).await;
    let begin = async |versions: &[v1::SchemaVersion]| {
        let request = v1::BeginRestoreRequest {
            name: TOPIC.to_owned(),
            source: Some(source.clone()),
            restore_id: 7,
            schema_versions: versions.to_vec(),
            ..Default::default()
        };
        BackupServiceClient::new(new.channel.clone())
            .begin_restore(request)
            .await
    };
    for count in [0, 1] {
        refused(begin(&versions[..count]).await, ErrorReason::InvalidField);
    }
    let restored = begin(&versions).await.unwrap().into_inner().topic.unwrap();
    assert_eq!(restored.schema, source.schema);
    assert_eq!(restored.schema.unwrap().validation(), ValidationMode::Count);
    assert_eq!(history(&new.channel).await, versions);
}

#[tokio::test]
async fn a_new_version_is_compared_with_older_ones_than_the_newest() {
    let node = TestNode::ephemeral().await;
    let mut source = create_typed(&node.channel, "source", 1, order_schema()).await;
    source.schema.as_mut().unwrap().version = 2;
    // A restore can bring versions that do not fit each other.
    let versions =
        [(1, wider("gift")), (2, order_schema())].map(|(version, schema)| v1::SchemaVersion {
            version,
            schema: Some(schema),
            ..Default::default()
        });
    let request = v1::BeginRestoreRequest {
        name: TOPIC.to_owned(),
        source: Some(source),
        restore_id: 7,
        schema_versions: versions.into(),
        ..Default::default()
    };
    BackupServiceClient::new(node.channel.clone())
        .begin_restore(request)
        .await
        .unwrap();
    refused(
        update_schema(&node.channel, TOPIC, wider("other")).await,
        ErrorReason::IncompatibleSchema,
    );
    update_schema(&node.channel, TOPIC, wider("gift"))
        .await
        .unwrap();
}

#[tokio::test]
async fn each_value_is_decoded_on_its_own_until_the_response_is_full() {
    let node = typed_node(1).await;
    let large = Order {
        note: "n".repeat(600 << 10),
        ..Order::default()
    };
    let mut values = vec![order("a", -1).value.unwrap(), "garbage".into()];
    values.resize(5, large.encode_to_vec().into());
    let mut request = v1::DecodeValuesRequest {
        topic: TOPIC.to_owned(),
        topic_id: None,
        values,
        ..Default::default()
    };
    let decoded = schemas(&node.channel)
        .decode_values(request.clone())
        .await
        .unwrap()
        .into_inner();
    assert_eq!((decoded.version, decoded.values.len()), (1, 4));
    let json = r#"{"id":"a","total":"-1"}"#.to_owned();
    assert_eq!(decoded.values[0].outcome, Some(Outcome::Json(json)));
    assert!(matches!(decoded.values[1].outcome, Some(Outcome::Error(_))));
    request.values = vec!["".into(); 10_001];
    // As for every request that is refused before it is decoded.
    let metadata = refused(
        schemas(&node.channel).decode_values(request).await,
        ErrorReason::MalformedRecords,
    );
    assert!(metadata["detail"].contains("at most 10,000"));
}
