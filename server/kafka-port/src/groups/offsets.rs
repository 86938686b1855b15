//! OffsetFetch. A client without an offset starts over, so only a confirmed coordinator may say that there is none.

use std::collections::{BTreeMap, BTreeSet};

use kelda_broker::may;
use kelda_kafka::{
    ErrorCode,
    messages::{
        OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
        OffsetFetchResponsePartition, OffsetFetchResponseTopic,
    },
};
use kelda_proto::v1::GroupOffset;

use super::{group_if_valid, prove_topic};
use crate::{Call, Failure};

const NO_OFFSET: i64 = -1;
/// Encoded size of a partition without its metadata.
const PARTITION_BYTES: usize = 20;

pub(crate) async fn offset_fetch(
    call: &Call,
    request: OffsetFetchRequest,
) -> Result<OffsetFetchResponse, Failure> {
    let group = group_if_valid::<may::DescribeGroup>(call, &request.group_id).await?;
    let (mut proofs, mut denied) = (Vec::new(), BTreeSet::new());
    for topic in request.topics.as_deref().unwrap_or_default() {
        match prove_topic(call, &topic.name).await? {
            Some(proof) => proofs.push(proof),
            None => {
                denied.insert(topic.name.as_str());
            }
        }
    }
    let named = request.topics.is_some().then_some(&proofs[..]);
    // In this order, a transaction that commits in between shows in one of the two.
    let staged = match &group {
        Some(group) if request.require_stable || named.is_some() => group
            .staged_partitions(!request.require_stable)
            .await
            .map_err(|error| call.failed(error))?,
        _ => BTreeSet::new(),
    };
    let offsets = match group {
        Some(group) => group
            .committed_offsets(named)
            .await
            .map_err(|error| call.failed(error))?,
        None => Vec::new(),
    };
    let mut topics = match &request.topics {
        Some(topics) => asked_offsets(topics, &offsets, &denied),
        None => all_offsets(&offsets),
    };
    // Older consumers cannot ask for stable offsets, and do not know that code. They would double the work of the last owner.
    if withhold(&mut topics, &staged) && !request.require_stable {
        let message = format!(
            "consumer group {} has offsets in a transaction from before its rebalance: ask again",
            request.group_id
        );
        return Err(call.refuse(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, message));
    }
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    let bytes = partitions
        .map(|it| PARTITION_BYTES + it.metadata.as_ref().map_or(0, String::len))
        .sum();
    call.answer.hold(bytes).await;
    Ok(OffsetFetchResponse {
        topics,
        ..Default::default()
    })
}

/// Lets the client ask again for the offsets that a transaction may still replace. Returns whether there are any.
fn withhold(topics: &mut [OffsetFetchResponseTopic], staged: &BTreeSet<(String, i32)>) -> bool {
    let mut has_withheld = false;
    for topic in topics {
        let mut key = (topic.name.clone(), 0);
        for fetched in &mut topic.partitions {
            key.1 = fetched.partition_index;
            if fetched.error_code == ErrorCode::NONE && staged.contains(&key) {
                *fetched = partition(fetched.partition_index, None);
                fetched.error_code = ErrorCode::UNSTABLE_OFFSET_COMMIT;
                has_withheld = true;
            }
        }
    }
    has_withheld
}

fn all_offsets(offsets: &[GroupOffset]) -> Vec<OffsetFetchResponseTopic> {
    let topics =
        offsets
            .chunk_by(|a, b| a.topic == b.topic)
            .map(|offsets| OffsetFetchResponseTopic {
                name: offsets[0].topic.clone(),
                partitions: offsets
                    .iter()
                    .map(|it| partition(it.partition, Some(it)))
                    .collect(),
            });
    topics.collect()
}

fn asked_offsets(
    topics: &[OffsetFetchRequestTopic],
    offsets: &[GroupOffset],
    denied: &BTreeSet<&str>,
) -> Vec<OffsetFetchResponseTopic> {
    let mut stored = BTreeMap::from_iter(
        offsets
            .iter()
            .map(|it| ((&it.topic, it.partition), Some(it))),
    );
    let topics = topics.iter().map(|topic| {
        let is_denied = denied.contains(topic.name.as_str());
        let partitions = topic.partition_indexes.iter().filter_map(|&index| {
            Some(match stored.get_mut(&(&topic.name, index)) {
                _ if is_denied => OffsetFetchResponsePartition {
                    error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                    ..partition(index, None)
                },
                // Only once, or a small request could ask for the same metadata thousands of times.
                Some(offset) => partition(index, Some(offset.take()?)),
                None => partition(index, None),
            })
        });
        OffsetFetchResponseTopic {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        }
    });
    topics.collect()
}

fn partition(partition_index: i32, offset: Option<&GroupOffset>) -> OffsetFetchResponsePartition {
    OffsetFetchResponsePartition {
        partition_index,
        committed_offset: offset.map_or(NO_OFFSET, |it| it.offset),
        metadata: Some(offset.map(|it| it.metadata.clone()).unwrap_or_default()),
        ..Default::default()
    }
}
