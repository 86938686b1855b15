//! The response to a request that has failed as a whole. Most APIs have no code for that, so each item gets it.

use kelda_kafka::{ErrorCode, Request, Response, messages::*};

use crate::Failure;

/// Items that repeat the message. Otherwise a response could be a hundred times as large as its request.
const MESSAGES_MAX: usize = 100;

/// A message with these fields, and defaults in the others.
macro_rules! with {
    ($message:ident { $($fields:tt)* }) => {
        $message { $($fields)*, ..Default::default() }
    };
}

/// A copy of a request for [`response`], which does not keep its records in memory.
pub(crate) fn outline(request: &Request) -> Request {
    let mut outline = request.clone();
    if let Request::Produce(produce) = &mut outline {
        for partition in produce.topics.iter_mut().flat_map(|it| &mut it.partitions) {
            partition.records = None;
        }
    }
    outline
}

/// Returns nothing if the API cannot express the failure. The connection must be closed then.
#[allow(
    clippy::too_many_lines,
    reason = "one arm for each API is best read in one table"
)]
pub(crate) fn response(request: Request, failure: &Failure) -> Option<Response> {
    let error_code = failure.code;
    let mut messages = std::iter::repeat_n(&failure.message, MESSAGES_MAX).cloned();
    let partition = |partition_index| OffsetCommitResponsePartition {
        partition_index,
        error_code,
    };
    Some(match request {
        // A client would take empty metadata for a cluster without topics.
        Request::Metadata(_)
        | Request::ApiVersions(_)
        | Request::SaslHandshake(_)
        | Request::SaslAuthenticate(_) => return None,
        Request::Produce(it) => {
            let topics = each(it.topics, |it| ProduceResponseTopic {
                name: it.name,
                partitions: each(it.partitions, |it| {
                    with!(ProduceResponsePartition {
                        partition_index: it.partition_index,
                        error_code,
                        error_message: messages.next()
                    })
                }),
            });
            with!(ProduceResponse { topics }).into()
        }
        Request::InitProducerId(_) => with!(InitProducerIdResponse {
            error_code,
            producer_epoch: -1
        })
        .into(),
        Request::Fetch(_)
            if matches!(
                error_code,
                ErrorCode::FETCH_SESSION_ID_NOT_FOUND | ErrorCode::INVALID_FETCH_SESSION_EPOCH
            ) =>
        {
            with!(FetchResponse { error_code }).into()
        }
        Request::Fetch(it) => fetch(it, &|_| error_code),
        Request::ListOffsets(it) => {
            let topics = each(it.topics, |it| ListOffsetsResponseTopic {
                name: it.name,
                partitions: each(it.partitions, |it| {
                    with!(ListOffsetsResponsePartition {
                        partition_index: it.partition_index,
                        error_code
                    })
                }),
            });
            with!(ListOffsetsResponse { topics }).into()
        }
        Request::OffsetCommit(it) => {
            let topics = each(it.topics, |it| OffsetCommitResponseTopic {
                name: it.name,
                partitions: each(it.partitions, |it| partition(it.partition_index)),
            });
            with!(OffsetCommitResponse { topics }).into()
        }
        Request::TxnOffsetCommit(it) => {
            let topics = each(it.topics, |it| OffsetCommitResponseTopic {
                name: it.name,
                partitions: each(it.partitions, |it| partition(it.partition_index)),
            });
            with!(TxnOffsetCommitResponse { topics }).into()
        }
        Request::AddPartitionsToTxn(it) => {
            let topics = each(it.topics, |it| OffsetCommitResponseTopic {
                name: it.name,
                partitions: each(it.partitions, partition),
            });
            with!(AddPartitionsToTxnResponse { topics }).into()
        }
        Request::AddOffsetsToTxn(_) => with!(AddOffsetsToTxnResponse { error_code }).into(),
        Request::EndTxn(_) => with!(EndTxnResponse { error_code }).into(),
        Request::OffsetFetch(it) => {
            let topics = each(it.topics.unwrap_or_default(), |it| {
                OffsetFetchResponseTopic {
                    name: it.name,
                    partitions: each(it.partition_indexes, |partition_index| {
                        with!(OffsetFetchResponsePartition {
                            partition_index,
                            committed_offset: -1,
                            metadata: Some(String::new()),
                            error_code
                        })
                    }),
                }
            });
            with!(OffsetFetchResponse { topics, error_code }).into()
        }
        Request::OffsetDelete(_) => with!(OffsetDeleteResponse { error_code }).into(),
        Request::FindCoordinator(_) => with!(FindCoordinatorResponse {
            error_code,
            error_message: messages.next(),
            node_id: -1,
            port: -1
        })
        .into(),
        Request::JoinGroup(it) => with!(JoinGroupResponse {
            error_code,
            member_id: it.member_id
        })
        .into(),
        Request::SyncGroup(_) => with!(SyncGroupResponse { error_code }).into(),
        Request::Heartbeat(_) => with!(HeartbeatResponse { error_code }).into(),
        Request::LeaveGroup(_) => with!(LeaveGroupResponse { error_code }).into(),
        Request::ListGroups(_) => with!(ListGroupsResponse { error_code }).into(),
        Request::DescribeGroups(it) => {
            let groups = each(it.groups, |group_id| {
                with!(DescribeGroupsResponseGroup {
                    group_id,
                    error_code
                })
            });
            with!(DescribeGroupsResponse { groups }).into()
        }
        Request::DeleteGroups(it) => {
            let groups = each(it.groups, |group_id| DeleteGroupsResponseGroup {
                group_id,
                error_code,
            });
            with!(DeleteGroupsResponse { groups }).into()
        }
        Request::CreateTopics(it) => {
            let topics = each(it.topics, |it| {
                with!(CreateTopicsResponseTopic {
                    name: it.name,
                    error_code,
                    error_message: messages.next()
                })
            });
            with!(CreateTopicsResponse { topics }).into()
        }
        Request::DeleteTopics(it) => {
            let topics = each(it.topic_names, |name| DeleteTopicsResponseTopic {
                name,
                error_code,
                error_message: messages.next(),
            });
            with!(DeleteTopicsResponse { topics }).into()
        }
        Request::CreatePartitions(it) => {
            let topics = each(it.topics, |it| CreatePartitionsResponseTopic {
                name: it.name,
                error_code,
                error_message: messages.next(),
            });
            with!(CreatePartitionsResponse { topics }).into()
        }
        Request::DeleteRecords(it) => {
            let topics = each(it.topics, |it| DeleteRecordsResponseTopic {
                name: it.name,
                partitions: each(it.partitions, |it| DeleteRecordsResponsePartition {
                    partition_index: it.partition_index,
                    low_watermark: -1,
                    error_code,
                }),
            });
            with!(DeleteRecordsResponse { topics }).into()
        }
        Request::DescribeConfigs(it) => {
            let resources = each(it.resources, |it| DescribeConfigsResponseResource {
                error_code,
                error_message: messages.next(),
                resource_type: it.resource_type,
                resource_name: it.resource_name,
                configs: Vec::new(),
            });
            with!(DescribeConfigsResponse { resources }).into()
        }
        Request::AlterConfigs(it) => {
            let resources = each(it.resources, |it| AlterConfigsResponseResource {
                error_code,
                error_message: messages.next(),
                resource_type: it.resource_type,
                resource_name: it.resource_name,
            });
            with!(AlterConfigsResponse { resources }).into()
        }
        Request::IncrementalAlterConfigs(it) => {
            let resources = each(it.resources, |it| IncrementalAlterConfigsResponseResource {
                error_code,
                error_message: messages.next(),
                resource_type: it.resource_type,
                resource_name: it.resource_name,
            });
            with!(IncrementalAlterConfigsResponse { resources }).into()
        }
        Request::DescribeAcls(_) => with!(DescribeAclsResponse {
            error_code,
            error_message: messages.next()
        })
        .into(),
        Request::DescribeCluster(_) => with!(DescribeClusterResponse {
            error_code,
            error_message: messages.next()
        })
        .into(),
    })
}

/// Refuses a fetch with a code for each topic.
pub(crate) fn fetch(request: FetchRequest, code_of: &dyn Fn(&str) -> ErrorCode) -> Response {
    let topics = each(request.topics, |topic| FetchResponseTopic {
        partitions: each(topic.partitions, |it| {
            with!(FetchResponsePartition {
                partition_index: it.partition_index,
                error_code: code_of(&topic.name),
                high_watermark: -1
            })
        }),
        name: topic.name,
    });
    with!(FetchResponse { topics }).into()
}

fn each<T, U>(items: Vec<T>, refuse: impl FnMut(T) -> U) -> Vec<U> {
    items.into_iter().map(refuse).collect()
}
