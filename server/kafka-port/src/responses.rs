//! Reads and sets the fields that the responses of many APIs share.

use kelda_kafka::{ErrorCode, Response};

/// Clients pause for the reported time, although their request has waited already. A quota saves up a second, so this pause costs
/// them no throughput.
const THROTTLE_MS_MAX: i64 = 500;

/// Tells the client that its request has waited for quotas.
pub(crate) fn set_throttle_time(response: &mut Response, waited_ms: i64) {
    macro_rules! set_in {
        ($($api:ident)*) => {
            match response {
                $(Response::$api(it) => it.throttle_time_ms = waited_ms.min(THROTTLE_MS_MAX) as i32,)*
                Response::SaslHandshake(_) | Response::SaslAuthenticate(_) => {}
            }
        };
    }
    set_in! {
        Produce Fetch ListOffsets Metadata OffsetCommit OffsetFetch FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup
        DescribeGroups ListGroups ApiVersions CreateTopics DeleteTopics DeleteRecords InitProducerId DescribeAcls DescribeConfigs
        AlterConfigs CreatePartitions DeleteGroups IncrementalAlterConfigs OffsetDelete DescribeCluster
        AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn
    }
}

/// Whether an administrative request has succeeded for any item. The audit log must then keep it as a change.
pub(crate) fn has_change(response: &Response) -> bool {
    macro_rules! any_of {
        ($items:expr) => {
            $items.iter().any(|it| it.error_code == ErrorCode::NONE)
        };
    }
    match response {
        Response::CreateTopics(it) => any_of!(it.topics),
        Response::DeleteTopics(it) => any_of!(it.topics),
        Response::CreatePartitions(it) => any_of!(it.topics),
        Response::AlterConfigs(it) => any_of!(it.resources),
        Response::IncrementalAlterConfigs(it) => any_of!(it.resources),
        Response::DeleteGroups(it) => any_of!(it.groups),
        Response::DeleteRecords(it) => it.topics.iter().any(|it| any_of!(it.partitions)),
        Response::OffsetDelete(it) => it.topics.iter().any(|it| any_of!(it.partitions)),
        _ => false,
    }
}

/// Whether a produce has failed in any partition.
pub(crate) fn has_refused_records(response: &Response) -> bool {
    let Response::Produce(response) = response else {
        return false;
    };
    let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
    partitions.any(|it| it.error_code != ErrorCode::NONE)
}
