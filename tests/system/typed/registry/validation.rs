//! Records are checked on every way in.

use kelda_legacy::old;
use kelda_proto::{
    batch,
    v1::{
        Acks, Compression, produce_service_client::ProduceServiceClient,
        schema_service_client::SchemaServiceClient,
    },
};
use kelda_types::access::{Operation, Permission, Resource};
use prost::Message as _;
use support::{
    appender::{Appender, hello, outcome},
    secure::SecureNode,
    wait::eventually,
};

use super::*;

fn json(values: &[&'static str]) -> v1::ProduceRequest {
    v1::ProduceRequest {
        json_values: true,
        ..request(TOPIC, values.iter().copied().map(raw).collect())
    }
}

#[tokio::test]
async fn a_request_with_bad_records_names_them_and_writes_nothing_in_any_form() {
    let node = typed_node(1).await;
    let mut stored = 0;
    // The long id sends the check to another thread.
    for id in ["a".to_owned(), "a".repeat(200 << 10)] {
        let records = [
            order(&id, 1),
            v1::LogRecord::default(),
            v1::LogRecord {
                deliver_at_ms: Some(1),
                ..order("b", -1)
            },
            raw("garbage"),
            raw(""),
        ];
        let codecs = [
            Compression::None,
            Compression::Lz4,
            Compression::Zstd,
            Compression::Gzip,
        ];
        for codec in codecs.map(Some).into_iter().chain([None]) {
            let send = |records: &[v1::LogRecord], acks| {
                let mut request = request(TOPIC, records.to_vec());
                request.set_acks(acks);
                if let Some(codec) = codec {
                    request.payload = payload::batch(batch::pack(records, codec).unwrap());
                }
                produce(&node.channel, request)
            };
            for acks in [Acks::Quorum, Acks::None] {
                let metadata = refused(send(&records, acks).await, ErrorReason::InvalidRecord);
                let told =
                    ["record_index", "field", "rule", "count", "version"].map(|it| &*metadata[it]);
                assert_eq!(told, ["2", "total", "int64.gte", "3", "1"], "{codec:?}");
                assert!(metadata["fields"].ends_with(",records[4].value.id"));
            }
            let produced = send(&records[..2], Acks::Quorum).await.unwrap();
            assert_eq!(produced.partitions[0].base_offset, Some(stored));
            stored += 2;
        }
    }
}

#[tokio::test]
async fn of_two_values_in_one_packed_record_the_one_that_readers_get_is_checked() {
    let node = typed_node(1).await;
    let record = [
        order("a", 1).encode_to_vec(),
        order("a", -1).encode_to_vec(),
    ]
    .concat();
    let mut set = Vec::new();
    prost::encoding::bytes::encode(1, &record, &mut set);
    let mut request = request(TOPIC, Vec::new());
    request.payload =
        payload::batch(batch::pack_encoded(&set.into(), 1, Compression::None).unwrap());
    refused(
        produce(&node.channel, request.clone()).await,
        ErrorReason::InvalidRecord,
    );
    request.json_values = true;
    refused(
        produce(&node.channel, request).await,
        ErrorReason::InvalidField,
    );
}

#[tokio::test]
async fn an_open_stream_follows_the_schema_and_its_ack_lists_the_bad_records() {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 1).await;
    let with_updates = v1::ProduceHello {
        with_updates: true,
        ..hello(TOPIC)
    };
    let mut stream = Appender::open(&node, with_updates).await.unwrap();
    assert!(!stream.welcome.limits.unwrap().validates_records);
    let pairs = (0..1001).flat_map(|_| [order("a", 1), raw(WIDER_ORDER)]);
    let mixed = append(0, pairs.collect());
    outcome(stream.ack_of(mixed.clone()).await).unwrap();

    update_schema(&node.channel, TOPIC, order_schema())
        .await
        .unwrap();
    assert!(stream.update().await.limits.unwrap().validates_records);
    let ack = stream.ack_of(mixed.clone()).await;
    let indexes = ack.invalid_records.iter().map(|it| it.record_index);
    assert!(indexes.eq((1..2000).step_by(2)));
    assert_eq!(outcome(ack), Err(ErrorReason::InvalidRecord));

    update_schema(&node.channel, TOPIC, wider("gift"))
        .await
        .unwrap();
    outcome(stream.ack_of(mixed).await).unwrap();
    let later = Appender::open(&node, hello(TOPIC)).await.unwrap();
    assert_eq!(later.welcome.schema_version, 2);
}

#[tokio::test]
async fn unknown_fields_pass_while_they_are_allowed() {
    let node = typed_node(1).await;
    for (allow_unknown_fields, passes) in [
        (None, false),
        (Some(true), true),
        (None, true),
        (Some(false), false),
    ] {
        let config = v1::SchemaConfig {
            validation: 0,
            allow_unknown_fields,
        };
        let updated = update(&node.channel, |it| it.config = Some(config)).await;
        assert!(!updated.unwrap().created);
        assert_eq!(send(&node.channel, raw(WIDER_ORDER)).await.is_ok(), passes);
        let request = v1::DecodeValuesRequest {
            topic: TOPIC.to_owned(),
            topic_id: None,
            values: vec![WIDER_ORDER.into()],
            ..Default::default()
        };
        let decoded = schemas(&node.channel).decode_values(request).await.unwrap();
        let known = v1::decoded_value::Outcome::Json(r#"{"id":"a"}"#.to_owned());
        assert_eq!(decoded.get_ref().values[0].outcome == Some(known), passes);
    }
}

#[tokio::test]
async fn json_is_encoded_and_checked_only_on_a_typed_topic() {
    let node = TestNode::ephemeral().await;
    let (channel, good, typo) = (&node.channel, r#"{"id":"a"}"#, r#"{"di":"a"}"#);
    node.create_topic(TOPIC, 1).await;
    produce(channel, json(&[good])).await.unwrap();
    update_schema(channel, TOPIC, order_schema()).await.unwrap();
    let metadata = refused(
        produce(channel, json(&[good, typo, "{}"])).await,
        ErrorReason::InvalidRecord,
    );
    assert_eq!(
        [&*metadata["record_index"], &*metadata["rule"]],
        ["1", "json"]
    );
    assert!(metadata["fields"].ends_with(",records[2].value.id"));
    produce(channel, json(&[good])).await.unwrap();
    set_validation(channel, TOPIC, ValidationMode::Count).await;
    produce(channel, json(&[typo])).await.unwrap();
    assert_eq!(node.values(TOPIC, 0, 0).await, [good, "\x0a\x01a", typo]);
    assert_eq!(counts(channel).await, [5, 1, 2]);
}

#[tokio::test]
async fn the_mode_count_stores_bad_records_and_counts_them_for_each_version() {
    let node = typed_node(1).await;
    let channel = &node.channel;
    send(channel, order("", 1)).await.unwrap_err();
    set_validation(channel, TOPIC, ValidationMode::Count).await;
    for record in [
        order("", 1),
        order("a", -1),
        order("a", 1),
        v1::LogRecord::default(),
    ] {
        send(channel, record).await.unwrap();
    }
    assert_eq!(counts(channel).await, [4, 2, 1]);
    let stats = get(channel, 0).await.unwrap().stats.unwrap();
    assert_eq!(stats.last_violation.unwrap().field, "total");
    for (outcome, count) in [("counted", 2.0), ("refused", 1.0)] {
        let series =
            format!(r#"kelda_topic_invalid_records_total{{outcome="{outcome}",topic="orders"}}"#);
        eventually(&series, async || {
            node.metric(&series).await.filter(|it| *it == count)
        })
        .await;
    }
    update_schema(channel, TOPIC, stricter()).await.unwrap();
    assert_eq!(counts(channel).await, [0, 0, 0]);
}

#[tokio::test]
async fn only_a_reader_of_the_topic_sees_the_details_of_a_violation() {
    let node = SecureNode::start().await;
    let create = v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        schema: Some(order_schema()),
        ..Default::default()
    };
    TopicServiceClient::new(node.admin())
        .create_topic(create)
        .await
        .unwrap();
    let produced = ProduceServiceClient::new(node.admin())
        .produce(json(&[r#"{"secret":1}"#]))
        .await;
    refused(produced, ErrorReason::InvalidRecord);
    for (name, operation) in [
        ("viewer", Operation::Describe),
        ("writer", Operation::Produce),
        ("reader", Operation::Consume),
    ] {
        let permission = Permission::new(operation, Resource::Topic(TOPIC));
        let token = node.token(name, vec![(&permission).into()]).await;
        let got = SchemaServiceClient::new(node.bearer(&token))
            .get_schema(get_request(0))
            .await;
        let last = got
            .unwrap()
            .into_inner()
            .stats
            .unwrap()
            .last_violation
            .unwrap();
        assert_eq!(last.rule, "json");
        assert_eq!(format!("{last:?}").contains("secret"), name == "reader");
    }
}

#[tokio::test]
async fn a_program_of_the_first_release_is_refused_with_a_reason_that_it_knows() {
    let mut config = support::config(None);
    config.legacy_port = Some(0);
    let node = TestNode::start(config).await;
    create_typed(&node.channel, TOPIC, 1, order_schema()).await;
    let channel = support::connect(node.node.server().legacy_address().unwrap()).await;
    let mut service = old::produce_service_client::ProduceServiceClient::new(channel);
    let request = |total| old::ProduceRequest {
        topic: TOPIC.to_owned(),
        records: vec![old::Record::decode(&*order("a", total).encode_to_vec()).unwrap()],
        ..Default::default()
    };
    refused(
        service.produce(request(-1)).await,
        ErrorReason::InvalidField,
    );
    let produced = service.produce(request(1)).await.unwrap();
    assert_eq!(produced.get_ref().partitions[0].base_offset, 0);
}
