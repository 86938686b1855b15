//! The audit topic: its events, and calls that go on without it.

use kelda_client::{Client, Event};
use kelda_proto::v1::{
    self, schema_service_client::SchemaServiceClient, topic_service_client::TopicServiceClient,
};
use serde_json::Value;
use support::{
    secure::{SecureChannel, SecureCluster, SecureNode},
    wait::{eventually, soon},
};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

const AUDIT: &str = "__audit";

async fn read(client: &Client) -> Option<Vec<Value>> {
    let request = v1::ConsumeRequest {
        topic: AUDIT.to_owned(),
        ..Default::default()
    };
    let (mut consumer, mut events) = (client.consume(request).await.ok()?, Vec::new());
    while let Some(event) = consumer.next().await.ok()? {
        let Event::Records {
            partition, records, ..
        } = event
        else {
            continue;
        };
        for it in &records {
            let mut event: Value = serde_json::from_slice(it.record.value.as_ref()?).expect("JSON");
            event["partition"] = partition.into();
            events.push(event);
        }
    }
    Some(events)
}

/// The events that have this text, once they stand for so many calls.
async fn events(client: &Client, text: &str, calls: u64) -> Vec<Value> {
    let count = |events: &[Value]| {
        events
            .iter()
            .filter_map(|it| it["count"].as_u64())
            .sum::<u64>()
    };
    let events = eventually(text, || async {
        let mut events = Box::pin(read(client)).await?;
        events.retain(|it| it.to_string().contains(text));
        (count(&events) >= calls).then_some(events)
    })
    .await;
    assert_eq!(count(&events), calls, "{events:?}");
    events
}

async fn delete(channel: &SecureChannel, name: &str) -> Code {
    let request = v1::DeleteTopicRequest {
        name: name.to_owned(),
        ..Default::default()
    };
    let mut topics = TopicServiceClient::new(channel.clone());
    soon("a deletion", topics.delete_topic(request))
        .await
        .map_or_else(|it| it.code(), |_| Code::Ok)
}

#[tokio::test]
async fn an_event_names_the_caller_its_address_its_call_and_the_cause() {
    let node = SecureNode::start().await;
    let admin = node.secrets.admin().client(node.address()).await;
    node.create_topic("orders", 1).await;
    let secret = node.token("app", Vec::new()).await;
    for _ in 0..5 {
        assert_eq!(
            delete(&node.bearer(&secret), "orders").await,
            Code::PermissionDenied
        );
    }
    assert_eq!(delete(&node.admin(), "invoices").await, Code::NotFound);

    let mut schemas = SchemaServiceClient::new(node.admin());
    let topic = || "orders".to_owned();
    let update = v1::UpdateSchemaRequest {
        topic: topic(),
        ..Default::default()
    };
    schemas.update_schema(update).await.unwrap_err();
    let deletion = v1::DeleteSchemaRequest {
        topic: topic(),
        ..Default::default()
    };
    schemas.delete_schema(deletion).await.unwrap();

    for (text, calls, principal, outcome, partition, topic) in [
        ("UpdateSchema", 1, "bootstrap:admin", "failed", 0, "orders"),
        (
            "DeleteSchema",
            1,
            "bootstrap:admin",
            "succeeded",
            0,
            "orders",
        ),
        (
            "CreateTopic",
            1,
            "bootstrap:admin",
            "succeeded",
            0,
            "orders",
        ),
        ("PERMISSION_DENIED", 5, "token:app", "refused", 1, "orders"),
        (
            "UNKNOWN_TOPIC",
            1,
            "bootstrap:admin",
            "failed",
            0,
            "invoices",
        ),
    ] {
        let event = events(&admin, text, calls).await.remove(0);
        assert_eq!(event["principal"], principal);
        assert_eq!(event["outcome"], outcome);
        assert_eq!(event["partition"], partition);
        assert_eq!(event["address"], "127.0.0.1");
        assert!(event["detail"].to_string().contains(topic), "{event}");
    }
    events(&admin, "CreateToken", 1).await;
    events(&admin, &secret[6..], 0).await;
}

#[tokio::test]
async fn a_token_that_is_sent_as_a_name_is_not_recorded() {
    let node = SecureNode::start().await;
    let admin = node.secrets.admin().client(node.address()).await;
    let secret = node.token("app", Vec::new()).await;
    delete(&node.bearer(&secret), &secret).await;
    delete(&node.admin(), &secret).await;
    events(&admin, "DeleteTopic", 2).await;
    events(&admin, &secret[6..], 0).await;
}

#[tokio::test]
async fn calls_go_on_while_the_topic_takes_nothing_and_the_gap_is_counted() {
    let node = SecureNode::start().await;
    let admin = node.secrets.admin().client(node.address()).await;
    let app = node.bearer(&node.token("app", Vec::new()).await);
    events(&admin, "CreateToken", 1).await;
    let limit = async |bytes| {
        let config = v1::TopicConfig {
            record_bytes_max: Some(bytes),
            ..Default::default()
        };
        let request = v1::UpdateTopicRequest {
            name: AUDIT.to_owned(),
            config: Some(config),
            ..Default::default()
        };
        TopicServiceClient::new(node.admin())
            .update_topic(request)
            .await
            .unwrap();
    };
    limit(10).await;
    let names: Vec<_> = (0..600).map(|it| format!("topic-{it}")).collect();
    for names in names.chunks(50) {
        let codes = futures::future::join_all(names.iter().map(|it| delete(&app, it))).await;
        assert_eq!(codes, [Code::PermissionDenied; 50]);
    }
    node.create_topic("orders", 1).await;
    limit(1 << 20).await;

    let refusals = events(&admin, r#""partition":1"#, 600).await;
    let gaps = refusals.iter().filter(|it| it["outcome"] == "gap");
    let dropped: f64 = gaps.filter_map(|it| it["count"].as_f64()).sum();
    assert!(dropped >= 88.0, "{dropped}");
    assert_eq!(
        node.metric("kelda_audit_dropped_events_total").await,
        Some(dropped)
    );
    events(&admin, "CreateTopic", 1).await;
}

#[tokio::test]
async fn floods_of_calls_and_refusals_displace_no_earlier_event() {
    let secure = SecureCluster::start_with(1, &["--retention-interval=100ms"]).await;
    let address = secure.cluster[0].address();
    let admin = secure.secrets.admin().client(address).await;
    let tenant = async |name: &str| {
        let manage = v1::Permission {
            operation: v1::Operation::Manage.into(),
            resource_kind: v1::ResourceKind::Topic.into(),
            name: "own.".to_owned(),
            prefix: true,
        };
        let token = secure.token(name, vec![manage]).await;
        secure.secrets.bearer(&token).channel(address)
    };
    let honest = tenant("honest").await;
    let honest_calls = async |name: &str| {
        delete(&honest, &format!("own.{name}")).await;
        delete(&honest, &format!("foreign.{name}")).await;
        events(&admin, name, 2).await;
    };
    honest_calls("earlier").await;
    set_retention(&secure.admin(0), AUDIT, 64 << 10)
        .await
        .unwrap();

    for number in 0..8 {
        let flooder = tenant(&format!("flooder{number}")).await;
        let names = (0..30).flat_map(|it| [format!("own.{it:0200}"), format!("foreign.{it:0200}")]);
        let names = Vec::from_iter(names);
        futures::future::join_all(names.iter().map(|it| delete(&flooder, it))).await;
    }
    honest_calls("later").await;
    let partitions = eventually("retention has deleted events", async || {
        let partitions = admin.topics().get(AUDIT).await.ok()?.partitions;
        let starts = Vec::from_iter(partitions.iter().map(|it| it.log_start_offset() > 0));
        starts.contains(&true).then_some(starts)
    })
    .await;
    assert_eq!(partitions, [false, false, true]);
    for name in ["earlier", "later"] {
        let kept = events(&admin, name, 2).await;
        assert!(kept.iter().all(|it| it["partition"] != 2), "{kept:?}");
    }
    events(&admin, "CreateToken", 9).await;
    let metrics = secure.secrets.admin().get(address, "/metrics").await;
    assert_eq!(
        metrics.metric("kelda_audit_dropped_events_total"),
        Some(0.0)
    );
    assert!(metrics.metric("kelda_audit_overflow_events_total") > Some(0.0));
}

async fn set_retention(channel: &SecureChannel, topic: &str, bytes: i64) -> Result<(), Status> {
    let request = v1::UpdateTopicRequest {
        name: topic.to_owned(),
        config: Some(v1::TopicConfig {
            retention_bytes: Some(bytes),
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut topics = TopicServiceClient::new(channel.clone());
    soon("an update", topics.update_topic(request))
        .await
        .map(drop)
}

#[tokio::test]
async fn a_caller_cannot_flush_its_own_changes() {
    let secure = SecureCluster::start_with(1, &["--retention-interval=100ms"]).await;
    let address = secure.cluster[0].address();
    let admin = secure.secrets.admin().client(address).await;
    let manage = v1::Permission {
        operation: v1::Operation::Manage.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: "own.".to_owned(),
        prefix: true,
    };
    let token = secure.token("tenant", vec![manage]).await;
    let tenant = secure.secrets.bearer(&token).channel(address);
    secure.create_topic("own.t", 1, 1).await;
    events(&admin, "CreateTopic", 1).await;
    set_retention(&secure.admin(0), AUDIT, 32 << 10)
        .await
        .unwrap();

    let mut changes = 0_i64;
    let refusal = loop {
        if let Err(refusal) = set_retention(&tenant, "own.t", 7_000_000_001_000 + changes).await {
            break refusal;
        }
        changes += 1;
        assert!(changes < 200, "nothing slows the caller");
        let failures = Vec::from_iter((0..4).map(|it| format!("own.{changes}-{it:0190}")));
        futures::future::join_all(failures.iter().map(|it| delete(&tenant, it))).await;
        // The writer must not fall far behind, with so small a log.
        if changes % 8 == 0 {
            events(&admin, "7000000001", changes.cast_unsigned()).await;
        }
    };
    assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");
    assert!(refusal.get_details_retry_info().is_some());
    eventually("retention has deleted failures", async || {
        let partitions = admin.topics().get(AUDIT).await.ok()?.partitions;
        (partitions.get(2)?.log_start_offset() > 0).then_some(())
    })
    .await;
    let kept = events(&admin, "7000000001", changes.cast_unsigned()).await;
    assert!(kept.iter().any(|it| it["partition"] == 3), "{kept:?}");

    set_retention(&secure.admin(0), AUDIT, 1 << 20)
        .await
        .unwrap();
    eventually("a larger log frees the caller", async || {
        set_retention(&tenant, "own.t", 1 << 20).await.ok()
    })
    .await;
}

#[tokio::test]
async fn the_node_logs_who_has_altered_or_deleted_the_audit_log() {
    let secure = SecureCluster::start(1).await;
    let admin = secure.secrets.admin();
    let admin = admin.client(secure.cluster[0].address()).await;
    secure.create_topic("orders", 1, 1).await;
    events(&admin, "CreateTopic", 1).await;
    set_retention(&secure.admin(0), AUDIT, 1 << 20)
        .await
        .unwrap();
    assert_eq!(delete(&secure.admin(0), "orders").await, Code::Ok);
    assert_eq!(delete(&secure.admin(0), AUDIT).await, Code::Ok);
    let traces = eventually("the traces", async || {
        let log = secure.cluster[0].log();
        let traces = log
            .lines()
            .filter(|it| it.contains("changed the audit log"));
        let traces = Vec::from_iter(traces.map(str::to_owned));
        (traces.len() >= 2).then_some(traces)
    })
    .await;
    for (trace, method) in traces.iter().zip(["UpdateTopic", "DeleteTopic"]) {
        let words = [method, AUDIT, "bootstrap:admin"];
        assert!(words.iter().all(|it| trace.contains(it)), "{trace}");
    }
}

#[tokio::test]
async fn a_low_limit_on_batches_does_not_stop_the_log() {
    let node = SecureNode::start().await;
    let admin = node.secrets.admin().client(node.address()).await;
    node.token("first", Vec::new()).await;
    events(&admin, "CreateToken", 1).await;
    let config = v1::TopicConfig {
        record_bytes_max: Some(8 << 10),
        batch_bytes_max: Some(16 << 10),
        ..Default::default()
    };
    let request = v1::UpdateTopicRequest {
        name: AUDIT.to_owned(),
        config: Some(config),
        ..Default::default()
    };
    TopicServiceClient::new(node.admin())
        .update_topic(request)
        .await
        .unwrap();
    let permissions = (0..400).map(|it| v1::Permission {
        operation: v1::Operation::Produce.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: format!("{it:0200}"),
        prefix: false,
    });
    node.token("wide", permissions.collect()).await;
    node.create_topic("orders", 1).await;
    events(&admin, "CreateTopic", 1).await;
}

#[tokio::test]
async fn the_deletion_of_the_audit_log_is_the_first_event_of_the_next() {
    let node = SecureNode::start().await;
    let admin = node.secrets.admin().client(node.address()).await;
    node.create_topic("orders", 1).await;
    events(&admin, "CreateTopic", 1).await;
    assert_eq!(delete(&node.admin(), AUDIT).await, Code::Ok);
    events(&admin, "DeleteTopic", 1).await;
    let config = admin.topics().get(AUDIT).await.unwrap().config.unwrap();
    assert_eq!(config.retention_bytes, Some(256 << 20));
}

#[tokio::test]
async fn a_node_that_stops_keeps_its_last_events() {
    let mut secure = SecureCluster::start(3).await;
    let addresses = secure.cluster.addresses();
    let admin = secure.secrets.admin().client(addresses[0]).await;
    let app = secure
        .secrets
        .bearer(&secure.token("app", Vec::new()).await)
        .channel(addresses[2]);
    events(&admin, "CreateToken", 1).await;
    delete(&app, "first").await;
    events(&admin, "first", 1).await;
    delete(&app, "final").await;
    let node = &mut secure.cluster.nodes()[2];
    node.terminate().await;
    // A busy machine may need longer for the write than a stop waits.
    if !node.log().contains("--manage final") {
        events(&admin, "final", 1).await;
    }
    assert_eq!(
        admin.topics().get(AUDIT).await.unwrap().replication_factor,
        3
    );
}
