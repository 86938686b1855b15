//! Times in a record that a queue cannot keep.

use kelda_proto::{batch, limits::DELAY_MS_MAX, payload, v1};
use kelda_server::telemetry::clock::now_ms;

use super::batches::refused_both_ways;
use support::{
    orders::{Orders, TOPIC, good, packed},
    record,
    refusals::assert_invalid_fields,
};

const HOUR_MS: i64 = 3_600_000;

/// A record with these times between two with harmless ones.
fn among_others(deliver_at_ms: Option<i64>, ttl_ms: Option<i64>) -> Vec<v1::LogRecord> {
    let with = |deliver_at_ms, ttl_ms| v1::LogRecord {
        deliver_at_ms,
        ttl_ms,
        ..record("a")
    };
    vec![
        with(None, Some(5)),
        with(deliver_at_ms, ttl_ms),
        with(Some(i64::MIN), Some(i64::MAX)),
    ]
}

async fn produce_both_ways(orders: &mut Orders, records: Vec<v1::LogRecord>) {
    let batch = batch::pack(&records, v1::Compression::Lz4).expect("packed");
    (0..2 * records.len()).for_each(|_| orders.note("a"));
    let plain = v1::ProduceRequest {
        payload: payload::records(records),
        ..good()
    };
    for request in [plain, packed(batch)] {
        orders.node.produce().produce(request).await.expect("taken");
    }
}

#[tokio::test]
async fn a_time_to_live_must_be_above_zero() {
    let mut orders = Orders::start().await;
    for ttl_ms in [0, -1, i64::MIN] {
        for status in refused_both_ways(&orders, among_others(None, Some(ttl_ms))).await {
            assert_invalid_fields(&status, &["records.ttl_ms"]);
        }
    }
    produce_both_ways(&mut orders, among_others(None, Some(1))).await;
    orders.check().await;
}

#[tokio::test]
async fn a_record_is_scheduled_neither_beyond_retention_nor_beyond_a_year() {
    let mut orders = Orders::start().await;
    for (retention_ms, limit_ms, advice) in [
        (24 * HOUR_MS, 24 * HOUR_MS, "raise its retention_ms"),
        (2 * DELAY_MS_MAX, DELAY_MS_MAX, "366 days"),
        (-1, DELAY_MS_MAX, "366 days"),
    ] {
        let update = v1::UpdateTopicRequest {
            name: TOPIC.to_owned(),
            config: Some(v1::TopicConfig {
                retention_ms: Some(retention_ms),
                ..Default::default()
            }),
            ..Default::default()
        };
        orders
            .node
            .topics()
            .update_topic(update)
            .await
            .expect("updated");
        let last_ms = now_ms() + limit_ms;
        for (time_ms, advice) in [(last_ms + HOUR_MS, advice), (i64::MAX, "366 days")] {
            for status in refused_both_ways(&orders, among_others(Some(time_ms), None)).await {
                assert_invalid_fields(&status, &["records.deliver_at_ms"]);
                assert!(status.message().contains(advice), "{status:?}");
            }
        }
        produce_both_ways(&mut orders, among_others(Some(last_ms), None)).await;
    }
    orders.check().await;
}

#[tokio::test]
async fn a_wrong_time_for_one_partition_stores_nothing_in_another() {
    let mut orders = Orders::start().await;
    for wrong in 0..8 {
        let keyed = |key: u8| v1::LogRecord {
            key: Some(vec![key].into()),
            ttl_ms: Some(i64::from(key != wrong)),
            ..record("bad")
        };
        let request = v1::ProduceRequest {
            partition: None,
            payload: payload::records((0..8).map(keyed).collect()),
            ..good()
        };
        assert_invalid_fields(&orders.refused(request).await, &["records.ttl_ms"]);
    }
    orders.check().await;
}
