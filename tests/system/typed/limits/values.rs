use kelda_proto::{
    batch,
    limits::BATCH_RECORDS_MAX,
    payload,
    v1::{self, ErrorReason, decoded_value::Outcome},
};
use kelda_schema::wire;

use super::{Capped, LARGE, delimited, nested, numbered};
use crate::typed::fixtures::{produce, raw, request, schemas};

const BODY: &str = "
    repeated M list = 1;
    M one = 2;
    repeated int32 ids = 3 [@.repeated.unique = true];
    map<string, bool> map = 4 [@.map.max_pairs = 10];
    google.protobuf.Value any = 5;
    bytes blob = 6;";

#[tokio::test]
async fn values_cost_no_more_than_their_size() {
    let node = Capped::start().await;
    node.create("t", BODY).await;
    let send = |value: Vec<u8>| produce(&node.channel, request("t", vec![raw(value)]));
    send(b"\x0a\0".repeat(LARGE / 2)).await.unwrap();
    node.assert_unharmed("tiny messages").await;

    let mut ids = Vec::new();
    for id in (0..300_000).chain([0]) {
        wire::put_varint(&mut ids, id);
    }
    let keys = (0..100_000).flat_map(|it| delimited(4, &delimited(1, format!("{it}").as_bytes())));
    let blob = delimited(6, &vec![0; LARGE]);
    let split = (0..99).fold(blob, |inner, _| {
        [delimited(2, &inner), delimited(2, b"\x32\0")].concat()
    });
    for (name, value, rule) in [
        ("deep messages", nested(2, 10_000), "wire.depth"),
        ("deep groups", vec![0x0b; LARGE], "wire.depth"),
        (
            "a false length",
            b"\x32\xff\xff\xff\xff\x7f".to_vec(),
            "wire.malformed",
        ),
        ("a late duplicate", delimited(3, &ids), "repeated.unique"),
        ("many keys", keys.collect(), "map.max_pairs"),
        ("messages in parts", split, "cost"),
    ] {
        let message = node
            .assert_refused(name, send(value).await, ErrorReason::InvalidRecord)
            .await;
        assert!(message.contains(rule), "{name}: {message}");
    }
}

#[tokio::test]
async fn the_records_of_a_compressed_batch_share_a_limit() {
    let node = Capped::start().await;
    let fields = numbered(1000, |it| {
        format!("optional bool f{it} = {} [@.bool.const = true];", it + 1)
    });
    node.create("t", &format!("repeated M list = 1; {fields}"))
        .await;
    let record = raw(b"\x0a\0".repeat(30));
    let mut request = request("t", vec![record.clone()]);
    produce(&node.channel, request.clone()).await.unwrap();
    let packed = batch::pack(&vec![record; BATCH_RECORDS_MAX], v1::Compression::Zstd);
    request.payload = payload::batch(packed.unwrap());
    let result = produce(&node.channel, request).await;
    let message = node
        .assert_refused("a full batch", result, ErrorReason::TooManyRecords)
        .await;
    assert!(message.contains("fewer records"), "{message}");
}

#[tokio::test]
async fn json_costs_no_more_than_its_size() {
    let node = Capped::start().await;
    node.create("t", BODY).await;
    let send = |json: String| {
        let request = v1::ProduceRequest {
            json_values: true,
            ..request("t", vec![raw(json)])
        };
        produce(&node.channel, request)
    };
    send(format!(r#"{{"list":[{}{{}}]}}"#, "{},".repeat(LARGE / 3)))
        .await
        .unwrap();
    node.assert_unharmed("tiny objects").await;
    for (name, json) in [
        (
            "deep objects",
            r#"{"one":"#.repeat(100_000) + "{" + &"}".repeat(100_001),
        ),
        (
            "deep arrays",
            format!(
                r#"{{"any":{}{}}}"#,
                "[".repeat(LARGE / 2),
                "]".repeat(LARGE / 2)
            ),
        ),
        (
            "numbers that grow",
            format!(r#"{{"any":[{}0]}}"#, "0,".repeat(LARGE / 2)),
        ),
        (
            "a long number",
            format!(r#"{{"ids":[{}]}}"#, "9".repeat(LARGE)),
        ),
        ("a large exponent", r#"{"ids":["1e2000000000"]}"#.to_owned()),
        (
            "a long name",
            format!(r#"{{"{}":1}}"#, "é".repeat(LARGE / 2)),
        ),
        (
            "many keys",
            format!(
                r#"{{"map":{{{}"":true}}}}"#,
                numbered(70_000, |it| format!(r#""{it}":true,"#))
            ),
        ),
    ] {
        node.assert_refused(name, send(json).await, ErrorReason::InvalidRecord)
            .await;
    }
}

#[tokio::test]
async fn json_values_are_counted_first_and_reserved_names_cost_little() {
    let node = Capped::start().await;
    let names = numbered(3000, |it| format!("reserved 'removed_field_{it}';"));
    node.create("t", &names).await;
    let send = |json: &'static str, count| {
        let request = v1::ProduceRequest {
            json_values: true,
            ..request("t", vec![raw(json); count])
        };
        produce(&node.channel, request)
    };
    send(r#"{"removedField3000":1}"#, 30_000).await.unwrap();
    let result = send("no JSON", BATCH_RECORDS_MAX + 1).await;
    node.assert_refused("too many", result, ErrorReason::TooManyRecords)
        .await;
}

#[tokio::test]
async fn values_that_explode_as_json_are_not_decoded() {
    let node = Capped::start().await;
    node.create(
        "t",
        &format!("repeated M list = 1; bool {} = 2;", "a".repeat(400)),
    )
    .await;
    for (name, value) in [
        ("long names", b"\x0a\x02\x10\x01".repeat(LARGE / 4)),
        ("deep messages", nested(1, 10_000)),
    ] {
        let request = v1::DecodeValuesRequest {
            topic: "t".to_owned(),
            values: vec![value.into()],
            ..Default::default()
        };
        let response = schemas(&node.channel).decode_values(request).await.unwrap();
        assert!(
            matches!(
                response.get_ref().values[0].outcome,
                Some(Outcome::Error(_))
            ),
            "{name}"
        );
        node.assert_unharmed(name).await;
    }
}
