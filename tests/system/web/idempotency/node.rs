//! The rules, on one node.

use futures::{StreamExt as _, stream};
use kelda_server::config::Config;
use serde_json::json;
use support::{TestNode, config, refusals::assert_invalid_fields, secure::SecureNode};

use super::*;
use crate::web::client::Http;

#[tokio::test]
async fn repeats_get_the_first_offsets_after_a_growth_a_trim_and_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic(TOPIC, 3).await;
    let (mut all, mut first) = (Vec::new(), Vec::new());
    for count in [5, 8] {
        let new = requests(&count.to_string());
        let responses = produce_all(&node.channel, &new).await;
        assert!(
            responses
                .iter()
                .flat_map(|it| &it.partitions)
                .all(|it| !it.duplicate)
        );
        all.extend(new);
        first.extend(repeated(responses));
        assert_eq!(produce_all(&node.channel, &all).await, first);
        grow(&node.channel, count).await;
    }
    trim(&node.channel, (0..8).map(v1::PartitionTrim::all).collect()).await;
    let node = node.restart(config(Some(directory.path()))).await;
    assert_eq!(produce_all(&node.channel, &all).await, first);
    assert_eq!(stored(&node.channel).await, 2 * RECORDS);

    // A new request uses the new partitions, as one without a key does.
    let places = async |key| {
        let wide = request(key, (0..50).map(of_customer).collect());
        let acks = produce(&node.channel, &wide).await.unwrap().partitions;
        Vec::from_iter(acks.into_iter().map(|it| (it.partition, it.record_indexes)))
    };
    assert_eq!(places("new").await, places("").await);
}

#[tokio::test]
async fn other_content_is_refused_wherever_it_would_go_but_times_and_traces_may_differ() {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 8).await;
    let with_header = |key: &str, value: &'static str| v1::LogRecord {
        headers: vec![v1::Header {
            key: key.to_owned(),
            value: value.into(),
            null_value: false,
        }],
        ..record("order")
    };
    let original = with_header("a", "bc");
    let one = |record| request("key", vec![record]);
    let first = repeated(produce_all(&node.channel, &[one(original.clone())]).await);
    let mut others = vec![
        one(with_header("a", "bd")),
        one(with_header("b", "bc")),
        one(with_header("ab", "c")),
        one(v1::LogRecord {
            value: Some(vec![7; 200_000].into()),
            ..original.clone()
        }),
        request("key", vec![original.clone(); 2]),
        request("key", (0..50).map(of_customer).collect()),
    ];
    for number in 0..8 {
        let key = Some("k".repeat(number).into());
        others.push(one(v1::LogRecord {
            key,
            ..original.clone()
        }));
        others.push(ProduceRequest {
            partition: Some(number as i32),
            ..one(original.clone())
        });
    }
    for other in others {
        assert_reused(&produce(&node.channel, &other).await.unwrap_err());
    }
    let mut later = v1::LogRecord {
        timestamp_ms: Some(1),
        deliver_at_ms: Some(2),
        ..original
    };
    for name in ["traceparent", "tracestate"] {
        later.headers.extend(with_header(name, "other").headers);
    }
    assert_eq!(produce_all(&node.channel, &[one(later)]).await, first);
    assert_eq!(stored(&node.channel).await, 1);
}

#[tokio::test]
async fn a_refused_request_leaves_its_key_unused() {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 1).await;
    let send = async |request: ProduceRequest| {
        let response = node.produce().produce(request).await;
        response.map(|it| it.get_ref().partitions[0].duplicate)
    };
    let session = Some(v1::ProducerSession {
        id: "till".to_owned(),
        ..Default::default()
    });
    for (request, field) in [
        (plain(&"a".repeat(256)), "idempotency_key"),
        (
            ProduceRequest {
                acks: v1::Acks::None.into(),
                ..plain("a")
            },
            "acks",
        ),
        (
            ProduceRequest {
                session,
                partition: Some(0),
                ..plain("a")
            },
            "session",
        ),
    ] {
        assert_invalid_fields(&send(request).await.unwrap_err(), &[field]);
    }
    // Only nodes send batches without records.
    let empty = ProduceRequest {
        partition: Some(0),
        payload: payload::batch(v1::RecordBatch::default()),
        ..plain("a")
    };
    assert_eq!(send(empty).await.unwrap_err().code(), Code::InvalidArgument);

    let at = |offset, key| ProduceRequest {
        partition: Some(0),
        expected_offset: Some(offset),
        ..plain(key)
    };
    assert_eq!(send(at(5, "a")).await.unwrap_err().code(), Code::Aborted);
    assert!(!send(at(0, "a")).await.unwrap());
    assert!(send(at(0, "a")).await.unwrap());
    assert!(!send(plain(&"a".repeat(255))).await.unwrap());
}

#[tokio::test]
async fn the_header_is_the_field_over_http_and_means_nothing_over_grpc() {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 1).await;
    for value in ["a", "a", ""] {
        let mut request = tonic::Request::new(plain(""));
        request
            .metadata_mut()
            .append("idempotency-key", value.parse().unwrap());
        node.produce().produce(request).await.unwrap();
    }
    assert_eq!(stored(&node.channel).await, 3);

    for (field, headers, status) in [
        ("a", &[][..], 200),
        ("", &["a"], 200),
        ("", &["\"a\""], 200),
        ("a", &["a"], 200),
        ("", &[""], 400),
        ("", &["a", "b"], 400),
        ("a", &["b"], 400),
    ] {
        let message = json!({"topic": TOPIC, "idempotencyKey": field, "recordSet": {"records": [{"value": "eA=="}]}});
        let call = Http::rpc(node.node.address(), "ProduceService/Produce", &message);
        let call = call.headers("idempotency-key", headers);
        assert_eq!(call.send().await.status, status, "{field:?} {headers:?}");
    }
    assert_eq!(stored(&node.channel).await, 4);
}

#[tokio::test]
async fn each_principal_has_its_own_keys() {
    let node = SecureNode::start().await;
    node.create_topic(TOPIC, 1).await;
    let permission = v1::Permission {
        operation: v1::Operation::Produce.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: TOPIC.to_owned(),
        prefix: false,
    };
    for (name, key, offset) in [
        ("a", "bc", 0),
        ("ab", "c", 1),
        ("ab", "bc", 2),
        ("a", "bc", 0),
    ] {
        let token = node.token(name, vec![permission.clone()]).await;
        let mut service = ProduceServiceClient::new(node.bearer(&token));
        let response = service.produce(plain(key)).await.unwrap().into_inner();
        assert_eq!(response.partitions[0].base_offset, Some(offset));
    }
}

#[tokio::test]
async fn a_node_without_memory_for_keys_refuses_new_ones_and_nothing_else() {
    let node = TestNode::start(Config {
        session_bytes: 1 << 20,
        ..config(None)
    })
    .await;
    node.create_topic(TOPIC, 32).await;
    let wide = |number: usize| request(&number.to_string(), (0..200).map(of_customer).collect());
    let first = repeated(produce_all(&node.channel, &[wide(0)]).await);
    // The memory holds 256 keys in each partition.
    let produced =
        stream::iter(1..400).map(async |number| produce(&node.channel, &wide(number)).await);
    let produced: Vec<_> = produced.buffered(32).collect().await;
    assert!(produced[..200].iter().all(Result::is_ok));
    let status = produced.last().unwrap().as_ref().unwrap_err();
    let metadata = assert_refused(
        status,
        Code::ResourceExhausted,
        ErrorReason::TooManyIdempotencyKeys,
    );
    assert_eq!(metadata["limit"], "256");
    assert!(node.metric("kelda_idempotency_bytes").await > Some(1e6));
    assert_eq!(produce_all(&node.channel, &[wide(0)]).await, first);
    produce(&node.channel, &plain("")).await.unwrap();
}

#[tokio::test]
async fn a_repeat_completes_a_request_that_a_full_partition_has_refused() {
    let node = TestNode::ephemeral().await;
    let create = v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        partition_count: 2,
        config: Some(v1::TopicConfig {
            keep_until_settled: Some(true),
            retention_bytes: Some(1 << 20),
            ..Default::default()
        }),
        ..Default::default()
    };
    node.topics().create_topic(create).await.unwrap();
    let large = |key| ProduceRequest {
        partition: Some(0),
        ..request(key, vec![record(&"x".repeat(600_000))])
    };
    let filling = [large("a"), large("b")];
    let first = repeated(produce_all(&node.channel, &filling).await);
    let wide = request("wide", (0..8).map(of_customer).collect());
    let status = produce(&node.channel, &wide).await.unwrap_err();
    assert_refused(&status, Code::ResourceExhausted, ErrorReason::BacklogFull);
    // Neither a repeat nor a claim needs room.
    assert_eq!(produce_all(&node.channel, &filling).await, first);
    let beside = |number: i32| ProduceRequest {
        partition: Some(1),
        ..plain(&number.to_string())
    };
    produce_all(&node.channel, &Vec::from_iter((0..8).map(beside))).await;

    trim(&node.channel, vec![v1::PartitionTrim::all(0)]).await;
    produce(&node.channel, &wide).await.unwrap();
    assert_eq!(stored(&node.channel).await, 18);
}

#[tokio::test]
async fn a_repeat_may_have_its_headers_in_another_order_and_case() {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 8).await;
    let with = |names: [&str; 3]| {
        let header = |name: &str| v1::Header {
            key: name.to_owned(),
            value: name.to_lowercase().into(),
            null_value: false,
        };
        let record = v1::LogRecord {
            headers: names.map(header).into(),
            ..record("order")
        };
        [request("key", vec![record])]
    };
    let first = repeated(produce_all(&node.channel, &with(["b", "c", "a"])).await);
    for names in [["a", "b", "c"], ["C", "a", "B"]] {
        assert_eq!(produce_all(&node.channel, &with(names)).await, first);
    }
    let [other] = with(["b", "d", "a"]);
    assert_reused(&produce(&node.channel, &other).await.unwrap_err());
}
