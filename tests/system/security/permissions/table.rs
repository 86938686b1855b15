//! Every call and page with the grants that it needs. Each request can be repeated with the same outcome; `gone` does not exist.

use kelda_proto::v1::{self, QuotaScope, reset_offsets_request::Target};
use prost::Message;
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_request::MessageRequest,
};

use super::calls::{
    commit, grant, path, permission, produce, produce_hello, receive, subscribe, topics, trim_all,
};

/// It needs no credentials. Other rows without grants do.
pub(super) const PUBLIC: &str = "public";

pub(super) struct Row {
    pub(super) path: String,
    pub(super) needs: &'static str,
    /// `None` for a page.
    pub(super) request: Option<Vec<u8>>,
}

#[rustfmt::skip]
#[allow(clippy::too_many_lines, reason = "a table")]
pub(super) fn rows() -> Vec<Row> {
    let hello = |words| message!(SubscribeHello, group: "log", topics: topics(words));
    let ack = message!(Settlement, topic: "orders", lease_id: 1_u64, action: v1::SettleAction::Ack);
    let start = v1::multiplex_watches_request::Action::Start(message!(WatchKeysRequest, topic: "orders"));
    let message_request = Some(MessageRequest::ListServices(String::new()));
    let list_services = ServerReflectionRequest { host: String::new(), message_request };
    vec![
        rpc("Produce/Produce", "produce topic orders", &produce("orders")),
        rpc("Produce/Produce", "produce topic gone", &produce("gone")),
        rpc("Produce/ProduceStream", "produce topic orders", &produce_hello("orders")),
        rpc("Consume/Fetch", "consume topic orders", &message!(FetchRequest, topic: "orders")),
        rpc("Consume/Fetch", "consume topic orders", &message!(FetchRequest, topic: "orders", topic_id: 99_u64)),
        rpc("Consume/GetRecord", "consume topic orders", &message!(GetRecordRequest, topic: "orders")),
        rpc("Consume/Consume", "consume topic orders", &message!(ConsumeRequest, topic: "orders")),
        rpc("Consume/Subscribe", "consume group log, consume topic orders", &subscribe(hello("orders"))),
        rpc("Consume/Subscribe", "consume group log, consume topic ord*", &subscribe(hello("ord*"))),
        rpc("Topic/CreateTopic", "create topic new", &message!(CreateTopicRequest, name: "new", validate_only: true)),
        rpc("Topic/CreateTopic", "create topic x.dlq, manage group x", &message!(CreateTopicRequest, name: "x.dlq", validate_only: true)),
        rpc("Topic/GetTopic", "describe topic orders", &message!(GetTopicRequest, name: "orders")),
        rpc("Topic/ListTopics", "", &()),
        rpc("Topic/UpdateTopic", "manage topic orders", &message!(UpdateTopicRequest, name: "orders")),
        rpc("Topic/DeleteTopic", "manage topic gone", &message!(DeleteTopicRequest, name: "gone")),
        rpc("Topic/AddPartitions", "manage topic gone", &message!(AddPartitionsRequest, name: "gone", partition_count: 2)),
        rpc("Topic/ListOffsets", "describe topic orders", &message!(ListOffsetsRequest, topic: "orders")),
        rpc("Topic/VerifyTier", "manage topic orders", &message!(VerifyTierRequest, topic: "orders")),
        rpc("Topic/DeleteRecords", "manage topic gone", &message!(DeleteRecordsRequest, topic: "gone")),
        rpc("Schema/UpdateSchema", "manage topic orders", &message!(UpdateSchemaRequest, topic: "orders")),
        rpc("Schema/UpdateSchema", "describe topic orders", &message!(UpdateSchemaRequest, topic: "orders", validate_only: true)),
        rpc("Schema/DeleteSchema", "manage topic orders", &message!(DeleteSchemaRequest, topic: "orders")),
        rpc("Schema/GetSchema", "describe topic orders", &message!(GetSchemaRequest, topic: "orders")),
        rpc("Schema/ListSchemaVersions", "describe topic orders", &message!(ListSchemaVersionsRequest, topic: "orders")),
        rpc("Schema/DecodeValues", "describe topic orders", &message!(DecodeValuesRequest, topic: "orders")),
        rpc("Table/GetKey", "consume topic orders", &message!(GetKeyRequest, topic: "orders")),
        rpc("Table/BatchGetKeys", "consume topic orders", &message!(BatchGetKeysRequest, topic: "orders")),
        rpc("Table/PutKey", "produce topic orders", &message!(PutKeyRequest, topic: "orders")),
        rpc("Table/DeleteKey", "produce topic orders", &message!(DeleteKeyRequest, topic: "orders")),
        rpc("Table/ListKeys", "consume topic orders", &message!(ListKeysRequest, topic: "orders")),
        rpc("Table/ListKeyRevisions", "consume topic orders", &message!(ListKeyRevisionsRequest, topic: "orders")),
        rpc("Table/WatchKeys", "consume topic orders", &message!(WatchKeysRequest, topic: "orders")),
        rpc("Table/MultiplexWatches", "consume topic orders", &message!(MultiplexWatchesRequest, watch_id: 1_u64, action: start)),
        rpc("Table/CompactTopic", "manage topic orders", &message!(CompactTopicRequest, topic: "orders")),
        rpc("Table/DescribeTable", "describe topic orders", &message!(DescribeTableRequest, topic: "orders")),
        rpc("Job/AddJob", "produce topic orders, describe group mail", &message!(AddJobRequest, topic: "orders", group: "mail")),
        rpc("Job/PutSchedule", "produce topic orders", &message!(PutScheduleRequest, topic: "orders")),
        rpc("Job/ListSchedules", "", &()),
        rpc("Job/ListSchedules", "describe topic orders", &message!(ListSchedulesRequest, topic: "orders")),
        rpc("Job/PauseSchedule", "produce topic orders", &message!(PauseScheduleRequest, topic: "orders", name: "gone")),
        rpc("Job/DeleteSchedule", "produce topic orders", &message!(DeleteScheduleRequest, topic: "orders", name: "gone")),
        rpc("Transaction/Transact", "produce topic orders", &message!(TransactRequest, appends: [message!(TransactAppend, topic: "orders")])),
        rpc("Transaction/Transact", "consume topic orders", &message!(TransactRequest, conditions: [message!(TransactCondition, topic: "orders")])),
        rpc("Transaction/Transact", "consume group mail, consume topic orders", &message!(TransactRequest, acks: [message!(TransactAck, group: "mail", topic: "orders", lease_id: 1_u64, ranges: [message!(OffsetRange, start_offset: 98, end_offset: 99)])])),
        rpc("Transaction/Transact", "consume group own, consume topic orders", &message!(TransactRequest, commits: [message!(TransactCommit, group: "own", topic: "orders", offset: 99_999)])),
        rpc("Transaction/ListTransactions", "describe cluster", &()),
        rpc("Transaction/AbortTransaction", "manage cluster", &()),
        rpc("Group/Receive", "consume group mail, consume topic orders", &receive("mail", "orders")),
        rpc("Group/Settle", "consume group mail, consume topic orders", &message!(SettleRequest, group: "mail", settlements: [ack])),
        rpc("Group/CancelScheduled", "manage group mail, describe topic orders", &message!(CancelScheduledRequest, group: "mail", topic: "orders")),
        rpc("Group/CreateGroup", "consume group new, consume topic orders", &message!(CreateGroupRequest, group: "new", topics: topics("orders"), validate_only: true)),
        rpc("Group/ListGroups", "", &()),
        rpc("Group/DescribeGroup", "describe group mail", &message!(DescribeGroupRequest, group: "mail")),
        rpc("Group/DescribeRecord", "describe group mail, describe topic orders", &message!(DescribeRecordRequest, group: "mail", topic: "orders")),
        rpc("Group/PreviewTrim", "manage topic orders", &message!(PreviewTrimRequest, topic: "orders", partitions: trim_all())),
        rpc("Group/UpdateGroup", "manage group mail", &message!(UpdateGroupRequest, group: "mail", paused: false)),
        rpc("Group/UpdateGroup", "manage group mail, consume topic orders", &message!(UpdateGroupRequest, group: "mail", topics: topics("orders"))),
        rpc("Group/DeleteGroup", "manage group gone", &message!(DeleteGroupRequest, group: "gone")),
        rpc("Group/ResetGroupsPartition", "manage cluster", &message!(ResetGroupsPartitionRequest, partition: 0)),
        rpc("Group/CommitOffsets", "consume group own, consume topic orders", &commit("own", "orders")),
        rpc("Group/FetchOffsets", "describe group own, describe topic orders", &message!(FetchOffsetsRequest, group: "own", topic: "orders")),
        rpc("Group/ResetOffsets", "manage group own, describe topic orders", &message!(ResetOffsetsRequest, group: "own", topic: "orders", target: Target::AgoMs(0))),
        rpc("Group/ListDeadLetters", "describe group mail, consume topic mail.dlq", &message!(ListDeadLettersRequest, group: "mail")),
        rpc("Group/PeekDeadLetter", "describe group mail, consume topic mail.dlq", &message!(PeekDeadLetterRequest, group: "mail")),
        rpc("Group/RetryDeadLetters", "manage group mail, consume topic mail.dlq", &message!(RetryDeadLettersRequest, group: "mail")),
        rpc("Group/RedriveDeadLetters", "manage group mail, consume topic mail.dlq, produce topic gone", &message!(RedriveDeadLettersRequest, group: "mail", topic: "gone")),
        rpc("Group/PurgeDeadLetters", "manage group mail, manage topic mail.dlq", &message!(PurgeDeadLettersRequest, group: "mail")),
        rpc("Group/DiscardDeadLetter", "manage group mail, manage topic mail.dlq", &message!(DiscardDeadLetterRequest, group: "mail", offset: 0_i64)),
        rpc("Group/ListGroupRecords", "describe group mail", &message!(ListGroupRecordsRequest, group: "mail")),
        rpc("Stats/GetClusterStats", "describe cluster", &()),
        rpc("Stats/GetTopicStats", "", &()),
        rpc("Stats/GetGroupStats", "", &()),
        rpc("Backup/TakeCut", "backup cluster", &()),
        rpc("Backup/HoldCut", "backup cluster", &()),
        rpc("Backup/ExportGroup", "backup cluster", &message!(ExportGroupRequest, group: "mail")),
        rpc("Backup/BeginRestore", "manage topic gone", &message!(BeginRestoreRequest, name: "gone")),
        rpc("Backup/BeginRestore", "manage topic x.dlq, manage group x", &message!(BeginRestoreRequest, name: "x.dlq")),
        rpc("Backup/RestoreRecords", "manage topic gone, produce topic gone", &message!(RestoreRecordsRequest, topic: "gone")),
        rpc("Backup/ImportGroup", "manage group old, consume topic a, consume topic c, consume topic p*, consume topic old.dlq", &import()),
        rpc("Backup/FinishRestore", "manage topic gone", &message!(FinishRestoreRequest, topic: "gone")),
        rpc("Backup/ReleaseTopic", "manage topic orders", &message!(ReleaseTopicRequest, topic: "orders")),
        rpc("Cluster/GetStatus", "", &()),
        rpc("Cluster/ListNodes", "", &()),
        rpc("Cluster/WatchCluster", "", &()),
        rpc("Cluster/GetAssignmentPlan", "describe cluster", &()),
        rpc("Cluster/Rebalance", "manage cluster", &()),
        rpc("Cluster/AdoptTier", "manage cluster", &()),
        rpc("Cluster/DrainNode", "manage cluster", &message!(DrainNodeRequest, node_id: 9_u64)),
        rpc("Cluster/RemoveNode", "manage cluster", &message!(RemoveNodeRequest, node_id: 9_u64)),
        rpc("Cluster/TransferLeadership", "manage cluster, describe topic gone", &message!(TransferLeadershipRequest, topic: "gone")),
        rpc("Cluster/ListLostPartitions", "describe cluster, describe topic gone", &message!(ListLostPartitionsRequest, topic: "gone".to_owned())),
        rpc("Cluster/RecoverPartition", "manage cluster, describe topic gone", &message!(RecoverPartitionRequest, topic: "gone")),
        rpc("Cluster/SetQuota", "manage cluster, describe topic gone", &message!(SetQuotaRequest, quota: quota(QuotaScope::Topic, "gone"))),
        rpc("Cluster/DeleteQuota", "manage cluster, describe topic gone", &message!(DeleteQuotaRequest, key: quota(QuotaScope::Topic, "gone").key)),
        rpc("Cluster/ListQuotas", "describe cluster", &()),
        rpc("Auth/CreateToken", "admin cluster", &message!(CreateTokenRequest, principal: "other")),
        rpc("Auth/ListTokens", "admin cluster", &()),
        rpc("Auth/RevokeTokens", "admin cluster", &revoke("other")),
        rpc("Auth/AddGrants", "admin cluster", &message!(AddGrantsRequest, grants: grant("other", "audit cluster"))),
        rpc("Auth/RemoveGrants", "admin cluster", &message!(RemoveGrantsRequest, grants: grant("other", "audit cluster"))),
        rpc("Auth/ListGrants", "admin cluster", &()),
        rpc("Auth/WhoAmI", "", &()),
        rpc("Auth/CheckPermission", "", &message!(CheckPermissionRequest, permission: permission("audit cluster"))),
        rpc("Auth/CheckPermission", "admin cluster", &message!(CheckPermissionRequest, principal: "other", permission: permission("audit cluster"))),
        rpc("Auth/ExportAccess", "backup cluster", &()),
        rpc("Auth/ImportAccess", "admin cluster", &message!(ImportAccessRequest, page: message!(AccessExport))),
        rpc("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "", &list_services),
        rpc("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", "", &list_services),
        rpc("/grpc.health.v1.Health/Check", PUBLIC, &()),
        rpc("/grpc.health.v1.Health/Watch", PUBLIC, &()),
        rpc("/grpc.health.v1.Health/List", PUBLIC, &()),
        page("/health", PUBLIC),
        page("/health/live", PUBLIC),
        page("/health/ready", PUBLIC),
        page("/metrics", "describe cluster"),
        page("/cluster/status", "describe cluster"),
        page("/admin/assignment-plan", "describe cluster"),
        page("/debug/pprof/profile", "manage cluster"),
        page("/debug/pprof/heap", "manage cluster"),
    ]
}

fn rpc(method: &str, needs: &'static str, request: &impl Message) -> Row {
    Row {
        path: path(method),
        needs,
        request: Some(request.encode_to_vec()),
    }
}

fn page(path: &str, needs: &'static str) -> Row {
    Row {
        path: path.to_owned(),
        needs,
        request: None,
    }
}

pub(super) fn revoke(principal: &str) -> v1::RevokeTokensRequest {
    let target = v1::revoke_tokens_request::Target::Principal(principal.to_owned());
    message!(RevokeTokensRequest, target: target)
}

pub(super) fn quota(scope: QuotaScope, name: &str) -> v1::Quota {
    let key = message!(QuotaKey, scope: scope, name: name.to_owned(), kind: v1::QuotaKind::BytesIn);
    message!(Quota, key: key, per_second: 1)
}

/// It names topics in each way that a page can.
fn import() -> v1::ImportGroupRequest {
    let retried = message!(ExportedRecord, state: v1::RecordState::Ready, letter_offset: 0_i64);
    let page = v1::GroupExport {
        group: "old".to_owned(),
        mode: v1::GroupMode::Queue.into(),
        topics: topics("a"),
        added_prefixes: vec!["p".to_owned()],
        partitions: vec![message!(ExportedPartition, topic: "b", records: [retried])],
        ..Default::default()
    };
    message!(ImportGroupRequest, page: page, renamed_from: "b", renamed_to: "c")
}
