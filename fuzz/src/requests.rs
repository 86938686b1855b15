//! Requests of clients.

use kelda_machine::topic_config::{Effective, merge, validate, validate_name};
use kelda_proto::partitioner::partition_for_key;
use kelda_proto::v1::{self, TopicConfig, produce_request::Payload};

use super::batch::check_batch;
use super::decode;

macro_rules! decoders {
    ($($request:ty),*) => {
        [$((|bytes| {
            decode::<$request>(bytes);
        }) as fn(&[u8])),*]
    };
}

/// Decodes the input as the request that its first byte chooses, and runs the checks that need no broker.
pub fn requests(input: &[u8]) {
    let Some((kind, bytes)) = input.split_first() else {
        return;
    };
    let checks: [fn(&[u8]); 4] = [produce, produce_stream, create_topic, update_topic];
    let decoders = kelda_proto::client_requests!(decoders);
    let all: Vec<_> = checks.iter().chain(&decoders).collect();
    all[usize::from(*kind) % all.len()](bytes);
}

fn produce(bytes: &[u8]) {
    if let Some(request) = decode::<v1::ProduceRequest>(bytes) {
        content(request.payload);
    }
}

fn produce_stream(bytes: &[u8]) {
    use v1::produce_stream_request::Message;

    let request = decode::<v1::ProduceStreamRequest>(bytes);
    if let Some(Message::Append(append)) = request.and_then(|request| request.message) {
        content(append.payload.map(Payload::from));
    }
}

fn content(payload: Option<Payload>) {
    match payload {
        Some(Payload::RecordSet(set)) => {
            for key in set.records.iter().filter_map(|record| record.key.as_ref()) {
                assert!(partition_for_key(key, 7) < 7);
            }
        }
        Some(Payload::Batch(batch)) => check_batch(&batch),
        None => {}
    }
}

fn create_topic(bytes: &[u8]) {
    if let Some(request) = decode::<v1::CreateTopicRequest>(bytes) {
        let valid = validate_name(&request.name).is_ok();
        assert!(!valid || (!request.name.is_empty() && request.name.is_ascii()));
        usable(&request.config.unwrap_or_default());
    }
}

fn update_topic(bytes: &[u8]) {
    let Some(request) = decode::<v1::UpdateTopicRequest>(bytes) else {
        return;
    };
    let update = request.config.unwrap_or_default();
    let mask = request.update_mask.unwrap_or_default().paths;
    if let Ok(merged) = merge(&TopicConfig::default(), &update, &mask) {
        assert_eq!(validate(&merged), []);
    }
    usable(&update);
}

/// Whatever was asked for, what is in force is valid. Only settings that exclude each other have no nearest valid value, and no
/// release has accepted them.
fn usable(config: &TopicConfig) {
    let effective = Effective::of(config);
    let in_force = TopicConfig::from(effective);
    if effective.requires_keys() && (effective.keep_until_settled || effective.tiered) {
        assert_ne!(validate(config), []);
        return;
    }
    assert_eq!(validate(&in_force), []);
    if validate(config).is_empty() {
        assert_eq!(
            config.retention_ms.or(in_force.retention_ms),
            in_force.retention_ms
        );
        assert_eq!(
            config.batch_bytes_max.or(in_force.batch_bytes_max),
            in_force.batch_bytes_max
        );
    }
}
