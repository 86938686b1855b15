//! The legacy port has the limits of the ordinary one, and shares them with it.

use kelda_proto::limits::REQUEST_BYTES_MAX;
use kelda_server::types::quota::Key;
use support::wait::eventually;

use super::*;

const UNREAD: &str = r#"kelda_budget_used_bytes{budget="unread"}"#;
const WAITED: &str = r#"kelda_throttled_seconds_total{kind="bytes-in",scope="topic"}"#;

async fn set_quota(node: &TestNode, subject: &str, kind: &str, per_second: i64) {
    let key = Key {
        subject: subject.parse().expect("a subject"),
        kind: kind.parse().expect("a kind"),
    };
    let key = Some((&key).into());
    let quota = Some(v1::Quota { key, per_second });
    let set = node
        .cluster()
        .set_quota(v1::SetQuotaRequest { quota })
        .await;
    set.expect("set");
}

#[tokio::test]
async fn a_request_that_is_too_large_or_would_grow_too_much_is_refused() {
    let (_node, old) = start().await;
    let large = plain(vec![record(None, Some(&vec![0; REQUEST_BYTES_MAX]))]);
    let refused = old.produce(large.clone()).await.expect_err("refused");
    assert_error(&refused, Code::InvalidArgument, "BATCH_TOO_LARGE");
    let mut stream = old.stream().await;
    stream.send(large).await;
    let refused = stream.ack().await.expect_err("the stream ends");
    assert_error(&refused, Code::InvalidArgument, "BATCH_TOO_LARGE");

    let bomb = old::Record {
        headers: vec![old::Header::default(); 1 << 20],
        ..Default::default()
    };
    let refused = old.produce(plain(vec![bomb])).await.expect_err("refused");
    let metadata = assert_error(&refused, Code::InvalidArgument, "MALFORMED_RECORDS");
    assert!(metadata["detail"].starts_with("too many"), "{metadata:?}");
}

#[tokio::test]
async fn a_quota_of_requests_is_an_overload() {
    let (node, old) = start().await;
    set_quota(&node, "address", "requests", 1).await;
    let refused = eventually("a call is refused", async || {
        old.fetch(0, old::RecordFormat::Records).await.err()
    })
    .await;
    assert_error(&refused, Code::ResourceExhausted, "OVERLOADED");
    assert!(refused.get_details_retry_info().is_some());
}

#[tokio::test]
async fn an_append_that_waits_for_a_quota_keeps_its_room() {
    let (node, old) = start().await;
    set_quota(&node, "topic", "bytes-in", 1).await;
    let large = plain(vec![record(None, Some(&[0; 500_000]))]);
    let mut stream = old.stream().await;
    stream.send(large.clone()).await;
    assert!(matches!(stream.ack().await, Ok(ack::Result::Ok(_))));
    stream.send(large).await;
    eventually("the stream has waited", async || {
        (node.metric(WAITED).await > Some(0.0)).then_some(())
    })
    .await;
    eventually("its bytes count", async || {
        (node.metric(UNREAD).await > Some(400_000.0)).then_some(())
    })
    .await;
    set_quota(&node, "topic", "bytes-in", 1 << 30).await;
    // The notes that the stream is throttled do not come before it.
    assert!(matches!(stream.ack().await, Ok(ack::Result::Ok(_))));
    eventually("the room is free", async || {
        (node.metric(UNREAD).await == Some(0.0)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn both_ports_share_the_streams_and_a_cancelled_one_gives_its_permit_back() {
    let streams_max = 1;
    let (node, old) = start_with(Config {
        streams_max,
        ..config(None)
    })
    .await;
    let following = old.follow().await;
    let request = v1::ConsumeRequest {
        topic: TOPIC.to_owned(),
        ..Default::default()
    };
    let refused = node.consume().consume(request.clone()).await;
    assert_error(
        &refused.expect_err("refused"),
        Code::ResourceExhausted,
        "OVERLOADED",
    );
    drop(following);
    eventually("a stream opens", async || {
        node.consume().consume(request.clone()).await.ok()
    })
    .await;
}

#[tokio::test]
async fn a_stop_ends_its_streams_with_a_reason_and_frees_the_port() {
    let (node, old) = start().await;
    let address = legacy_address(&node);
    let (mut following, mut appends) = (old.follow().await, old.stream().await);
    soon("the stop", node.node.shutdown()).await;
    let ends = [next(&mut following).await.err(), appends.ack().await.err()];
    for end in ends {
        assert_error(&end.expect("it fails"), Code::Unavailable, "NOT_READY");
    }
    assert!(std::net::TcpStream::connect(address).is_err());
}
