//! `tests/outside/connect` validates the whole document, and a broker's responses against it.

use std::sync::LazyLock;

use super::*;

static DOCUMENT: LazyLock<Value> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(kelda_proto::DESCRIPTORS).expect("the contract");
    let base = json!({
        "tags": [{"name": "Own"}],
        "paths": {"/own": {}},
        "components": {"schemas": {"Own": {}}},
    });
    document(&pool, base)
});

fn schema(name: &str) -> &'static Value {
    &DOCUMENT["components"]["schemas"][format!("kelda.v1.{name}")]
}

fn post(method: &str) -> &'static Value {
    &DOCUMENT["paths"][format!("/kelda.v1.{method}")]["post"]
}

#[test]
fn a_method_has_the_media_type_of_its_kind_and_client_streams_are_left_out() {
    let content = |media_type: &str, name: &str| {
        let reference = format!("#/components/schemas/kelda.v1.{name}");
        json!({media_type: {"schema": {"$ref": reference}}})
    };
    assert_eq!(
        post("ConsumeService/Fetch")["requestBody"]["content"],
        content("application/json", "FetchRequest")
    );
    assert_eq!(
        post("ConsumeService/Consume")["responses"]["200"]["content"],
        content("application/connect+json", "ConsumeResponse")
    );
    assert!(post("ProduceService/ProduceStream").is_null());
    assert!(schema("ProduceStreamRequest").is_null());
}

#[test]
fn the_base_is_kept_beside_the_generated_parts() {
    assert_eq!(DOCUMENT["tags"][0]["name"], "Own");
    assert!(DOCUMENT["tags"][1]["description"].is_string());
    assert!(DOCUMENT["paths"]["/own"].is_object());
    for name in ["Own", "connect.Error", "kelda.v1.Topic"] {
        assert!(
            DOCUMENT["components"]["schemas"][name].is_object(),
            "{name}"
        );
    }
}

#[test]
fn fields_have_the_names_and_types_of_protojson() {
    for (message, field, kind, format) in [
        ("Topic", "id", "string", "uint64"),
        ("Topic", "partitionCount", "integer", "int32"),
        ("Topic", "createTime", "string", "date-time"),
        ("LogRecord", "timestampMs", "string", "int64"),
        ("LogRecord", "value", "string", "byte"),
        ("RecordBatch", "crc32c", "integer", "int64"),
    ] {
        let property = &schema(message)["properties"][field];
        assert_eq!(property["type"], kind, "{field}");
        assert_eq!(property["format"], format, "{field}");
    }
    assert_eq!(schema("Topic")["properties"]["partitions"]["type"], "array");
    assert_eq!(schema("Boundary")["enum"][1], "BOUNDARY_EARLIEST");
}

#[test]
fn the_fields_of_a_oneof_exclude_each_other_and_optional_ones_do_not() {
    let expected = json!({
        "batch": {"properties": {"recordSet": false}},
        "recordSet": {"properties": {"batch": false}},
    });
    assert_eq!(schema("ProduceRequest")["dependentSchemas"], expected);
}

#[test]
fn a_description_is_the_comment_above_its_element() {
    let source = include_str!("../../../../proto/kelda/v1/produce_service.proto");
    let source: Vec<_> = source
        .lines()
        .map(|it| it.trim_start_matches([' ', '/']))
        .collect();
    for (element, line) in [
        (post("ProduceService/Produce"), "rpc Produce("),
        (schema("PartitionAck"), "message PartitionAck "),
        (
            &schema("PartitionAck")["properties"]["duplicate"],
            "bool duplicate ",
        ),
    ] {
        let at = source.iter().position(|it| it.starts_with(line)).unwrap();
        let description = element["description"].as_str().unwrap();
        assert_eq!(description.lines().last(), Some(source[at - 1]));
    }
    let values = schema("Acks")["description"].as_str().unwrap();
    assert!(values.contains("\n- `ACKS_NONE`: "), "{values}");
}

#[test]
fn maps_wrappers_and_recursive_messages_have_schemas() {
    let pool = DescriptorPool::global();
    let message = |name: &str| {
        pool.get_message_by_name(&format!("google.protobuf.{name}"))
            .unwrap()
    };
    let mut schemas = Schemas::default();
    assert_eq!(
        schemas.field(&message("Struct").get_field(1).unwrap()),
        json!({"type": "object", "additionalProperties": {}})
    );
    assert_eq!(schemas.message(&message("BoolValue"))["type"], "boolean");
    let itself = schemas.message(&message("DescriptorProto"));
    let all = schemas.into_value();
    let properties = &all["google.protobuf.DescriptorProto"]["properties"];
    assert_eq!(properties["nestedType"]["items"], itself);
}
