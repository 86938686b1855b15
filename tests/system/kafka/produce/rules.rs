//! Schemas, keys, quotas and backlogs hold for Kafka's producers.

use kelda_proto::{partitioner::partition_for_key, v1::schema_service_client::SchemaServiceClient};
use protox::file::GoogleFileResolver;

use super::*;

#[tokio::test]
async fn a_typed_topic_names_its_invalid_records_but_never_denies_a_stored_batch() {
    let (node, mut kafka) = start().await;
    let (valid, enveloped) = ("\n\x01a", "\0\0\0\0\x07\0\n\x01a");
    let values = [valid, "{}", valid, enveloped];
    assert_eq!(send(&mut kafka, sequenced(0, 0, &values)).await, Ok(0));
    let descriptor_set = protox::Compiler::with_file_resolver(GoogleFileResolver::new())
        .open_file("google/protobuf/source_context.proto")
        .unwrap()
        .encode_file_descriptor_set();
    let request = v1::UpdateSchemaRequest {
        topic: TOPIC.to_owned(),
        schema: Some(v1::Schema {
            descriptor_set: descriptor_set.into(),
            message_name: "google.protobuf.SourceContext".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut schemas = SchemaServiceClient::new(node.channel.clone());
    schemas.update_schema(request).await.unwrap();

    assert_eq!(send(&mut kafka, sequenced(0, 0, &values)).await, Ok(0));
    let batches = Compression::ALL.map(|it| batch_with(&values.map(record), Producer::NONE, it));
    for batch in batches.into_iter().chain([sequenced(0, 4, &values)]) {
        assert_invalid(&mut kafka, batch, &[(1, "wire."), (3, "Confluent")]).await;
    }
    assert_eq!(send(&mut kafka, sequenced(0, 4, &[valid])).await, Ok(4));
}

#[tokio::test]
async fn a_table_needs_keys_and_only_an_index_needs_the_partitioner_of_java() {
    let [here, elsewhere] = [0, 1].map(|partition| {
        let key = (0..u8::MAX).find(|it| partition_for_key(&[*it], 2) == partition);
        v1::LogRecord {
            key: key.map(|it| vec![it].into()),
            ..record("a")
        }
    });
    for has_index in [false, true] {
        let config = v1::TopicConfig {
            compact: Some(true),
            key_index: Some(has_index),
            ..Default::default()
        };
        let (_node, mut kafka) = start_with(config).await;
        let after_valid = |other: &v1::LogRecord| plain(&[here.clone(), other.clone()]);
        assert_invalid(&mut kafka, after_valid(&record("b")), &[(1, "no key")]).await;
        assert_eq!(send(&mut kafka, after_valid(&here)).await, Ok(0));
        if has_index {
            assert_invalid(
                &mut kafka,
                after_valid(&elsewhere),
                &[(1, "murmur2_random")],
            )
            .await;
        } else {
            assert_eq!(send(&mut kafka, after_valid(&elsewhere)).await, Ok(2));
        }
    }
}

#[tokio::test]
async fn a_producer_over_a_quota_waits_and_is_told_so() {
    let (node, mut kafka) = start().await;
    let key = Some(v1::QuotaKey {
        scope: v1::QuotaScope::Topic.into(),
        name: Some(TOPIC.to_owned()),
        kind: v1::QuotaKind::RecordsIn.into(),
    });
    let quota = Some(v1::Quota {
        key,
        per_second: 100,
    });
    node.cluster()
        .set_quota(v1::SetQuotaRequest { quota })
        .await
        .unwrap();
    for number in 0..1000 {
        let response = kafka
            .call(produce_request(TOPIC, 0, batch(&["a"; 50])))
            .await;
        assert_eq!(outcome(&response.topics[0].partitions[0]), Ok(50 * number));
        if response.throttle_time_ms > 0 {
            return;
        }
    }
    panic!("it never waits");
}

#[tokio::test]
async fn a_full_backlog_holds_producers_back_but_answers_their_repeats() {
    let config = v1::TopicConfig {
        keep_until_settled: Some(true),
        retention_bytes: Some(1 << 20),
        ..Default::default()
    };
    let (_node, mut kafka) = start_with(config).await;
    let value = "a".repeat(600_000);
    for (sequence, expected) in [(0, Ok(0)), (1, Ok(1)), (2, RETRY), (1, Ok(1))] {
        assert_eq!(
            send(&mut kafka, sequenced(0, sequence, &[&value])).await,
            expected
        );
    }
}
