//! `TopicService`.

use bytes::Bytes;
use kelda_proto::v1 as new;
use prost::{Message as _, encoding};

use crate::{
    call::{Call, Translation},
    errors, old,
    produce::UNKNOWN,
    wire::{Value, decode, fields, refuse_later_field},
};

/// Today a call that adds nothing succeeds.
pub(crate) fn add_partitions(call: &mut Call, message: &Bytes) -> Translation {
    let request: old::AddPartitionsRequest = decode(message)?;
    if let Some(topic) = call.cluster.topic(&request.name)
        && (1..=topic.partition_count).contains(&request.partition_count)
    {
        let now = topic.partition_count;
        let rule = format!("must be more than the {now} that the topic has");
        return Err(errors::invalid("partition_count", &rule));
    }
    Ok(Some(request.encode_to_vec()))
}

pub(crate) fn delete_records(_: &mut Call, message: &Bytes) -> Translation {
    const PARTITIONS: u32 = 2;
    const TRIM_ALL: u32 = 3;
    const ALL: i64 = -1;

    let mut translated = Vec::new();
    for field in fields(message) {
        let field = field?;
        let (PARTITIONS, Value::Bytes(trim)) = (field.tag, field.value) else {
            translated.extend_from_slice(field.encoded);
            continue;
        };
        refuse_later_field(trim, TRIM_ALL)?;
        let trim: old::PartitionTrim = decode(&message.slice_ref(trim))?;
        let trim = match trim.before_offset {
            ALL => new::PartitionTrim::all(trim.partition),
            offset => new::PartitionTrim::before(trim.partition, offset),
        };
        encoding::message::encode(PARTITIONS, &trim, &mut translated);
    }
    Ok(Some(translated))
}

/// For all responses that consist of a topic.
pub(crate) fn topic(_: &mut Call, message: &Bytes) -> Translation {
    let topic = decode::<new::GetTopicResponse>(message)?.topic;
    let topic = topic.map(old_topic);
    Ok(Some(old::GetTopicResponse { topic }.encode_to_vec()))
}

pub(crate) fn list_request(call: &mut Call, message: &Bytes) -> Translation {
    let mut request: old::ListTopicsRequest = decode(message)?;
    request.page_token = call.cluster.page_token(&request.page_token);
    let translated = request.encode_to_vec();
    call.asked.prefix.get_or_init(|| request.prefix);
    Ok(Some(translated))
}

/// A page was full unless it was the last, the last one was not empty, and the token was the last name of the page.
pub(crate) fn list(call: &mut Call, message: &Bytes) -> Translation {
    // Listed topics have no partitions, and only those have changed.
    let mut page: old::ListTopicsResponse = decode(message)?;
    let size = page.topics.len();
    let has_more = !std::mem::take(&mut page.next_page_token).is_empty();
    if let Some(last) = page.topics.last().filter(|_| has_more) {
        // One topic may replace the hidden one, and one more shows that another page follows.
        let prefix = call.asked.prefix.get().map_or("", String::as_str);
        let following = call.cluster.topics(prefix, &last.name, 2);
        page.topics.extend(following.into_iter().map(old_topic));
    }
    page.topics.retain(|topic| !call.hides(&topic.name));
    if page.topics.len() > size {
        page.topics.truncate(size);
        page.next_page_token = page.topics[size - 1].name.clone();
    }
    Ok(Some(page.encode_to_vec()))
}

/// For both responses that consist of offsets.
pub(crate) fn offsets(_: &mut Call, message: &Bytes) -> Translation {
    let offsets: old::ListOffsetsResponse = decode(message)?;
    Ok(Some(offsets.encode_to_vec()))
}

fn old_topic(topic: new::Topic) -> old::Topic {
    old::Topic {
        name: topic.name,
        id: topic.id,
        partition_count: topic.partition_count,
        replication_factor: topic.replication_factor,
        config: topic.config.map(|config| old::TopicConfig {
            retention_ms: config.retention_ms,
            retention_bytes: config.retention_bytes,
            record_bytes_max: config.record_bytes_max,
            batch_bytes_max: config.batch_bytes_max,
        }),
        create_time: topic.create_time,
        partitions: topic.partitions.iter().map(old_partition).collect(),
    }
}

fn old_partition(partition: &new::PartitionInfo) -> old::Partition {
    old::Partition {
        partition: partition.partition,
        leader: partition.leader_id.unwrap_or(0),
        replicas: partition.replicas.iter().map(|it| it.node_id).collect(),
        log_start_offset: partition.log_start_offset.unwrap_or(UNKNOWN),
        end_offset: partition.end_offset.unwrap_or(UNKNOWN),
        size_bytes: partition.size_bytes.unwrap_or(UNKNOWN),
    }
}
