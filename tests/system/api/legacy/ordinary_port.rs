//! The ordinary port refuses requests in the old form, names the way out, and changes nothing.

use super::*;

async fn start_ordinary() -> (TestNode, Old) {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 1).await;
    let old = Old(node.channel.clone());
    (node, old)
}

#[track_caller]
fn assert_way_out(status: &Status, code: Code, reason: &str) {
    assert_error(status, code, reason);
    assert!(status.message().contains("--legacy-port"), "{status:?}");
}

#[tokio::test]
async fn no_old_produce_is_acknowledged_without_its_content() {
    let (node, old) = start_ordinary().await;
    let keys = [
        None,
        Some(&b""[..]),
        Some(b"invoice-1"),
        Some(b"anna"),
        Some(b"\x0a\x04anna"),
    ];
    let mut requests = Vec::new();
    for key in keys {
        requests.push(plain(vec![record(key, Some(b"paid"))]));
        requests.push(plain(vec![record(key, None); 2]));
        let (timed, mut with_batch) = (record(key, None), packed(CODECS[0]));
        with_batch.records.push(timed.clone());
        requests.extend([
            with_batch,
            plain(vec![old::Record {
                timestamp_ms: 1,
                ..timed
            }]),
        ]);
    }
    for key in ["invoice-1", "88", "anna"] {
        requests.push(plain(vec![record(Some(key.as_bytes()), None)]));
    }
    requests.extend(CODECS[1..].iter().copied().map(packed));
    for request in requests {
        let refused = old.produce(request.clone()).await.expect_err("refused");
        assert_way_out(&refused, Code::InvalidArgument, "MALFORMED_RECORDS");
        // An old client cannot read an error inside the stream.
        let mut stream = old.stream().await;
        stream.send(request).await;
        let end = stream.ack().await.expect_err("the stream ends");
        assert_way_out(&end, Code::InvalidArgument, "MALFORMED_RECORDS");
    }
    let empty = old.produce(plain(vec![record(None, None)])).await;
    assert_way_out(
        &empty.expect_err("refused"),
        Code::InvalidArgument,
        "INVALID_FIELD",
    );
    assert!(node.values(TOPIC, 0, 0).await.is_empty());
}

#[tokio::test]
async fn a_record_of_todays_may_have_unknown_fields() {
    let (node, old) = start_ordinary().await;
    // The key of an old record stands where today's record does: here a value, and field 9.
    let request = plain(vec![record(Some(b"\x12\x01v\x48\x01"), None)]);
    old.produce(request).await.expect("produced");
    assert_eq!(node.values(TOPIC, 0, 0).await, ["v"]);
}

#[tokio::test]
async fn old_fetches_and_trims_are_refused() {
    let (node, old) = start_ordinary().await;
    node.produce_values(TOPIC, &["a", "b"]).await;
    let fetched = old.fetch(1, old::RecordFormat::Records).await;
    assert_way_out(
        &fetched.expect_err("refused"),
        Code::InvalidArgument,
        "MALFORMED_RECORDS",
    );
    assert_way_out(
        &old.trim(-1).await.expect_err("refused"),
        Code::OutOfRange,
        "OFFSET_OUT_OF_RANGE",
    );
    assert_way_out(
        &old.trim(0).await.expect_err("refused"),
        Code::InvalidArgument,
        "INVALID_FIELD",
    );
    let beyond = old.trim(9).await.expect_err("refused");
    assert!(!beyond.message().contains("--legacy-port"), "{beyond:?}");
    assert_eq!(node.values(TOPIC, 0, 0).await, ["a", "b"]);
}
