//! The prober's requests. `Prober::fill` chooses a value for each placeholder in angle brackets.

pub(super) struct Request {
    /// A method, or the verb and the path of a route.
    pub(super) name: &'static str,
    /// How many times it is chosen, relative to the others.
    pub(super) weight: u64,
    /// The messages in ProtoJSON, or a path and a body.
    pub(super) template: &'static str,
}

impl Request {
    pub(super) fn is_http(&self) -> bool {
        self.name.contains(' ')
    }
}

const fn request(name: &'static str, weight: u64, template: &'static str) -> Request {
    Request {
        name,
        weight,
        template,
    }
}

#[rustfmt::skip]
pub(super) const TOPICS: &[&str] = &[
    "<shop>.own", "<shop>.own", "<shop>.spare", "<shop>.a.dlq", "<shop>.failing.dlq",
    "<hr>.pay", "<hr>.pay", "<hr>.pay", "<hr>.log", "<hr>.log", "<hr>.log", "<hr>.log", "<hr>.closed", "<hr>.closed",
    "<both>.queue.dlq", "__audit", "__groups",
];

#[rustfmt::skip]
pub(super) const GROUPS: &[&str] = &[
    "<shop>.a", "<shop>.b", "<shop>.failing", "<both>.offsets", "<both>.queue", "<both>.queue", "<both>.log",
];

#[rustfmt::skip]
pub(super) const TOPIC_SETS: &[&str] = &[
    "null", r#"{"names": ["<topic>"]}"#, r#"{"names": ["<shop>.own"]}"#, r#"{"names": ["<shop>.own"]}"#,
    r#"{"names": ["<topic>", "<shop>.own"]}"#, r#"{"prefix": "<hr>.p"}"#, r#"{"prefix": "<hr>."}"#,
];

/// One fits no schema, and one fails on every record of the owner.
pub(super) const FILTERS: &[&str] = &["", "", "offset >= 0", "value.guess > 0", "int(key) > 0"];

#[rustfmt::skip]
pub(super) const STARTS: &[&str] = &[
    r#"{"boundary": "BOUNDARY_EARLIEST"}"#, r#"{"boundary": "BOUNDARY_LATEST"}"#, r#"{"offset": <offset>}"#, r#"{"timestampMs": 1}"#,
];

pub(super) const ACTIONS: &[&str] = &["ACK", "NACK", "EXTEND", "RELEASE", "REJECT"];

#[rustfmt::skip]
pub(super) static REQUESTS: &[Request] = &[
    request("Produce/Produce", 3, r#"{"topic": "<topic>", "topicId": <id>, "recordSet": {"records": [{"key": "eA==", "value": "e30="}]}, "jsonValues": <flag>}"#),
    request("Produce/Produce", 1, r#"{"topic": "<topic>", "recordSet": {"records": [{"value": "/w=="}]}, "expectedOffset": 7}"#),
    request("Produce/Produce", 4, r#"{"topic": "<group>.dlq", "recordSet": {"records": [<letter>]}}"#),
    request("Produce/ProduceStream", 2, r#"{"hello": {"topic": "<topic>", "topicId": <id>, "withUpdates": true}} {"append": {"recordSet": {"records": [{"value": "/w=="}]}}}"#),
    request("Consume/Fetch", 4, r#"{"topic": "<topic>", "topicId": <id>, "start": <start>, "filter": "<filter>"}"#),
    request("Consume/Fetch", 5, r#"{"topic": "<shop>.failing.dlq"}"#),
    request("Consume/Fetch", 2, r#"{"topic": "<group>.dlq", "format": "RECORD_FORMAT_BATCHES"}"#),
    request("Consume/GetRecord", 2, r#"{"topic": "<topic>", "topicId": <id>, "offset": <offset>}"#),
    request("Consume/Consume", 3, r#"{"topic": "<topic>", "topicId": <id>, "start": <start>, "follow": <flag>, "filter": "<filter>"}"#),
    request("Consume/Subscribe", 6, r#"{"hello": {"group": "<group>", "topics": <topics>, "filter": "<filter>", "sessionTimeoutMs": 1000}} {"credit": {"records": 5}} {"commit": {"offsets": [{"topic": "<topic>", "offset": <offset>}]}}"#),
    request("Consume/Subscribe", 2, r#"{"hello": {"group": "<group>", "topics": <topics>, "mode": "GROUP_MODE_QUEUE", "config": {"leaseMs": 100, "attemptsMax": 1}, "sessionTimeoutMs": 1000}} {"credit": {"records": 5}}"#),

    request("Topic/CreateTopic", 2, r#"{"name": "<topic>", "validateOnly": <flag>}"#),
    request("Topic/CreateTopic", 1, r#"{"name": "<topic>", "ifNotExists": true, "validateOnly": true}"#),
    request("Topic/GetTopic", 2, r#"{"name": "<topic>", "topicId": <id>}"#),
    request("Topic/ListTopics", 2, r#"{"pageSize": <small>}"#),
    request("Topic/ListTopics", 1, r#"{"prefix": "<hr>.", "pageSize": <small>}"#),
    request("Topic/UpdateTopic", 1, r#"{"name": "<topic>", "topicId": <id>, "config": {"retentionMs": 86400000}, "updateMask": "retentionMs"}"#),
    request("Topic/DeleteTopic", 1, r#"{"name": "<topic>", "topicId": <id>}"#),
    request("Topic/AddPartitions", 1, r#"{"name": "<topic>", "topicId": <id>, "partitionCount": <small>}"#),
    request("Topic/VerifyTier", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),
    request("Topic/ListOffsets", 2, r#"{"topic": "<topic>", "topicId": <id>, "position": <start>}"#),
    request("Topic/DeleteRecords", 1, r#"{"topic": "<topic>", "topicId": <id>, "partitions": [{"beforeOffset": <offset>}]}"#),

    request("Schema/UpdateSchema", 2, r#"{"topic": "<topic>", "topicId": <id>, "schema": <schema>, "validateOnly": <flag>}"#),
    request("Schema/DeleteSchema", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),
    request("Schema/GetSchema", 4, r#"{"topic": "<topic>", "topicId": <id>, "withText": true, "withTemplate": true, "withStats": true}"#),
    request("Schema/ListSchemaVersions", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),
    request("Schema/DecodeValues", 2, r#"{"topic": "<topic>", "topicId": <id>, "values": ["CgF4", "/w=="]}"#),

    request("Table/GetKey", 1, r#"{"topic": "<topic>", "topicId": <id>, "key": "eA=="}"#),
    request("Table/BatchGetKeys", 1, r#"{"topic": "<topic>", "topicId": <id>, "keys": ["eA=="]}"#),
    request("Table/PutKey", 1, r#"{"topic": "<topic>", "topicId": <id>, "key": "eA=="}"#),
    request("Table/DeleteKey", 1, r#"{"topic": "<topic>", "topicId": <id>, "key": "eA=="}"#),
    request("Table/ListKeys", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),
    request("Table/ListKeyRevisions", 1, r#"{"topic": "<topic>", "topicId": <id>, "key": "eA=="}"#),
    request("Table/WatchKeys", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),
    request("Table/MultiplexWatches", 1, r#"{"watchId": 1, "start": {"topic": "<topic>", "topicId": <id>}} {"watchId": 2, "start": {"topic": "<hr>.pay"}}"#),
    request("Table/CompactTopic", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),
    request("Table/DescribeTable", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),

    request("Job/AddJob", 2, r#"{"topic": "<topic>", "group": "<group>", "uniqueKey": "x", "record": {"key": "eA==", "value": "e30="}, "jsonValue": <flag>}"#),
    request("Job/PutSchedule", 1, r#"{"topic": "<topic>", "name": "x", "config": {"cron": "@yearly", "record": {"value": "e30="}}, "ifNotExists": <flag>}"#),
    request("Job/ListSchedules", 1, r#"{"pageSize": <small>}"#),
    request("Job/ListSchedules", 1, r#"{"topic": "<topic>"}"#),
    request("Job/PauseSchedule", 1, r#"{"topic": "<topic>", "name": "x", "resume": <flag>}"#),
    request("Job/DeleteSchedule", 1, r#"{"topic": "<topic>", "name": "x"}"#),

    request("Transaction/Transact", 2, r#"{"appends": [{"topic": "<topic>", "topicId": <id>, "records": [{"key": "eA==", "value": "e30="}], "jsonValues": <flag>}]}"#),
    request("Transaction/Transact", 1, r#"{"conditions": [{"topic": "<topic>", "topicId": <id>, "partition": 0, "ifEndOffset": <offset>}]}"#),
    request("Transaction/Transact", 1, r#"{"commits": [{"group": "<group>", "topic": "<topic>", "topicId": <id>, "offset": <offset>}]}"#),
    request("Transaction/Transact", 1, r#"{"acks": [{"group": "<group>", "topic": "<topic>", "leaseId": <small>, "ranges": [{"endOffset": 1}]}]}"#),
    request("Transaction/ListTransactions", 1, "{}"),
    request("Transaction/AbortTransaction", 1, r#"{"transactionId": "0-1-1"}"#),

    request("Group/Receive", 12, r#"{"group": "<group>", "topics": <topics>, "filter": "<filter>", "recordsMax": 2, "waitMsMax": 10}"#),
    request("Group/Receive", 8, r#"{"group": "<shop>.failing", "topics": {"names": ["<topic>", "<shop>.own"]}, "filter": "int(key) > 0", "waitMsMax": 10}"#),
    request("Group/Receive", 4, r#"{"group": "<shop>.failing", "topics": {"names": ["<shop>.own"]}, "filter": "int(key) > 0", "waitMsMax": 10}"#),
    request("Group/Settle", 3, r#"{"group": "<lease group>", "settlements": [{"topic": "<lease topic>", "leaseId": <lease id>, "action": "SETTLE_ACTION_<action>"}]}"#),
    request("Group/Settle", 1, r#"{"group": "<group>", "settlements": [{"topic": "<topic>", "leaseId": <small>, "action": "SETTLE_ACTION_<action>"}]}"#),
    request("Group/CancelScheduled", 2, r#"{"group": "<group>", "topic": "<topic>", "topicId": <id>, "offset": <offset>}"#),
    request("Group/CreateGroup", 3, r#"{"group": "<group>", "topics": <topics>, "filter": "<filter>", "start": <start>, "ifNotExists": true, "validateOnly": <flag>}"#),
    request("Group/Receive", 3, r#"{"group": "<group>", "topics": <topics>, "filter": "<filter>", "followDeclaredFilter": true, "waitMsMax": 10}"#),
    request("Group/ListGroups", 3, r#"{"pageSize": <small>}"#),
    request("Group/DescribeGroup", 6, r#"{"group": "<group>"}"#),
    request("Group/DescribeRecord", 4, r#"{"group": "<group>", "topic": "<topic>", "topicId": <id>, "offset": <offset>}"#),
    request("Group/ListGroupRecords", 2, r#"{"group": "<group>", "pageSize": <small>}"#),
    request("Group/ListGroupRecords", 1, r#"{"group": "<group>", "state": "RECORD_STATE_DEAD_LETTER", "pageSize": <small>}"#),
    request("Group/PreviewTrim", 2, r#"{"topic": "<topic>", "topicId": <id>, "partitions": [{"all": true}]}"#),
    request("Group/UpdateGroup", 4, r#"{"group": "<group>", "filter": "<filter>"}"#),
    request("Group/UpdateGroup", 5, r#"{"group": "<both>.offsets", "filter": "value.guess > 0"}"#),
    request("Group/UpdateGroup", 3, r#"{"group": "<group>", "topics": <topics>}"#),
    request("Group/UpdateGroup", 2, r#"{"group": "<group>", "paused": false, "config": {"leaseMs": 100, "attemptsMax": 1}}"#),
    request("Group/DeleteGroup", 1, r#"{"group": "<group>"}"#),
    request("Group/ResetGroupsPartition", 1, r#"{"partition": <small>}"#),
    request("Group/CommitOffsets", 3, r#"{"group": "<group>", "offsets": [{"topic": "<topic>", "topicId": <id>, "offset": <offset>}]}"#),
    request("Group/FetchOffsets", 2, r#"{"group": "<group>"}"#),
    request("Group/FetchOffsets", 1, r#"{"group": "<group>", "topic": "<topic>"}"#),
    request("Group/ResetOffsets", 3, r#"{"group": "<group>", "position": <start>, "dryRun": <flag>, "force": true}"#),
    request("Group/ResetOffsets", 2, r#"{"group": "<both>.offsets", "position": <start>, "dryRun": <flag>}"#),
    request("Group/ResetOffsets", 2, r#"{"group": "<group>", "topic": "<topic>", "topicId": <id>, "position": <start>, "force": <flag>}"#),
    request("Group/ResetOffsets", 2, r#"{"group": "<group>", "topic": "<shop>.own", "agoMs": 0, "force": true, "previewed": [{"topic": "<topic>", "toOffset": <offset>}]}"#),
    request("Group/ListDeadLetters", 3, r#"{"group": "<group>", "topicId": <id>}"#),
    request("Group/PeekDeadLetter", 2, r#"{"group": "<group>", "offset": <small>}"#),
    request("Group/RetryDeadLetters", 5, r#"{"group": "<group>"}"#),
    request("Group/RedriveDeadLetters", 2, r#"{"group": "<group>"}"#),
    request("Group/RedriveDeadLetters", 1, r#"{"group": "<group>", "topic": "<topic>"}"#),
    request("Group/PurgeDeadLetters", 1, r#"{"group": "<group>", "endOffset": <small>}"#),
    request("Group/DiscardDeadLetter", 1, r#"{"group": "<group>", "offset": <small>}"#),

    request("Stats/GetClusterStats", 1, r#"{"withHistory": true}"#),
    request("Stats/GetTopicStats", 2, r#"{"topics": ["<topic>", "<second topic>"], "withHistory": true}"#),
    request("Stats/GetGroupStats", 1, r#"{"groups": ["<group>"], "withHistory": true}"#),

    request("Backup/TakeCut", 1, r#"{"topics": ["<topic>"]}"#),
    request("Backup/HoldCut", 1, r#"{"cutId": 1}"#),
    request("Backup/ExportGroup", 1, r#"{"group": "<group>"}"#),
    request("Backup/BeginRestore", 1, r#"{"name": "<topic>", "restoreId": 1, "source": {"id": 1, "partitionCount": 1, "createTime": "2020-01-01T00:00:00Z"}}"#),
    request("Backup/RestoreRecords", 1, r#"{"topic": "<topic>", "topicId": <closed id>, "noRecords": true}"#),
    request("Backup/ImportGroup", 3, r#"{"restoreId": 1, "page": {"group": "<group>", "mode": "GROUP_MODE_QUEUE", "config": {}, "topics": <topics>, "filter": "<filter>", "partitions": [{"topic": "<topic>", "topicId": 1, "offset": <offset>}]}}"#),
    request("Backup/ImportGroup", 2, r#"{"restoreId": 1, "renamedFrom": "<topic>", "renamedTo": "<shop>.own", "page": {"group": "<group>", "mode": "GROUP_MODE_LOG", "filter": "<filter>", "partitions": [{"topic": "<topic>", "topicId": 1, "offset": <offset>}]}}"#),
    request("Backup/FinishRestore", 1, r#"{"topic": "<topic>", "topicId": <closed id>, "endOffsets": [0]}"#),
    request("Backup/ReleaseTopic", 1, r#"{"topic": "<topic>", "topicId": <id>}"#),

    request("Cluster/GetStatus", 1, "{}"),
    request("Cluster/ListNodes", 1, "{}"),
    request("Cluster/WatchCluster", 2, r#"{"onlyUnwell": <flag>}"#),
    request("Cluster/GetAssignmentPlan", 1, "{}"),
    request("Cluster/Rebalance", 1, "{}"),
    request("Cluster/AdoptTier", 1, "{}"),
    request("Cluster/DrainNode", 1, r#"{"nodeId": <small>, "undo": <flag>}"#),
    request("Cluster/RemoveNode", 1, r#"{"nodeId": <small>, "force": <flag>}"#),
    request("Cluster/TransferLeadership", 1, r#"{"topic": "<topic>", "topicId": <id>, "nodeId": <small>}"#),
    request("Cluster/ListLostPartitions", 1, r#"{"topic": "<topic>"}"#),
    request("Cluster/ListLostPartitions", 1, "{}"),
    request("Cluster/RecoverPartition", 1, r#"{"topic": "<topic>", "topicId": <closed id>}"#),
    request("Cluster/SetQuota", 1, r#"{"quota": {"key": {"scope": "QUOTA_SCOPE_TOPIC", "name": "<topic>", "kind": "QUOTA_KIND_BYTES_OUT"}, "perSecond": 1000000000}}"#),
    request("Cluster/DeleteQuota", 1, r#"{"key": {"scope": "QUOTA_SCOPE_TOPIC", "name": "<topic>", "kind": "QUOTA_KIND_BYTES_OUT"}}"#),
    request("Cluster/ListQuotas", 1, "{}"),

    request("Auth/CreateToken", 1, r#"{"principal": "<hr>"}"#),
    request("Auth/ListTokens", 1, "{}"),
    request("Auth/RevokeTokens", 1, r#"{"principal": "<hr>"}"#),
    request("Auth/AddGrants", 1, r#"{"grants": [{"principal": "<shop>", "permission": {"operation": "OPERATION_ADMIN", "resourceKind": "RESOURCE_KIND_CLUSTER"}}]}"#),
    request("Auth/RemoveGrants", 1, "{}"),
    request("Auth/ListGrants", 1, r#"{"principal": "<hr>"}"#),
    request("Auth/WhoAmI", 1, "{}"),
    request("Auth/CheckPermission", 1, r#"{"permission": {"operation": "OPERATION_CONSUME", "resourceKind": "RESOURCE_KIND_TOPIC", "name": "<topic>"}}"#),
    request("Auth/ExportAccess", 1, "{}"),
    request("Auth/ImportAccess", 1, r#"{"page": {}}"#),

    request("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", 1, r#"{"fileByFilename": "m.proto"}"#),
    request("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", 1, r#"{"listServices": ""}"#),
    request("/grpc.health.v1.Health/Check", 1, r#"{"service": "<topic>"}"#),
    request("/grpc.health.v1.Health/Watch", 1, "{}"),

    request("POST /topics/{topic}", 2, r#"/topics/<topic> {"guess": 1}{"guess": 2}"#),
    request("GET /topics/{topic}", 2, "/topics/<topic>?filter=<escaped filter>"),
    request("GET /topics/{topic}", 3, "/topics/<group>.dlq"),
    request("GET /topics/{topic}/{partition}/{offset}", 1, "/topics/<topic>/0/<offset>"),
    request("GET /topics/{topic}/{partition}/{offset}", 1, "/topics/<group>.dlq/0/<small>"),
    request("GET /topics/{topic}/keys/{key}", 1, "/topics/<topic>/keys/x"),
    request("HEAD /topics/{topic}/keys/{key}", 1, "/topics/<topic>/keys/x"),
    request("PUT /topics/{topic}/keys/{key}", 1, "/topics/<topic>/keys/x"),
    request("DELETE /topics/{topic}/keys/{key}", 1, "/topics/<topic>/keys/x"),
    request("GET /topics/{topic}/keys", 1, "/topics/<topic>/keys"),
    request("GET /topics/{topic}/revisions/{key}", 1, "/topics/<topic>/revisions/x"),
    request("GET /topics/{topic}/watch", 1, "/topics/<topic>/watch?max=0"),
    request("POST /groups/{group}/receive", 3, "/groups/<group>/receive?topic=<topic>&wait=10ms"),
    request("POST /groups/{group}/ack", 1, "/groups/<lease group>/ack?receipt=<lease topic>:0:<lease offset>:<lease id>"),
    request("POST /groups/{group}/nack", 1, "/groups/<lease group>/nack?receipt=<lease topic>:0:<lease offset>:<lease id>"),
    request("POST /groups/{group}/extend", 1, "/groups/<group>/extend?receipt=<topic>:0:<offset>:<small>"),
    request("POST /groups/{group}/release", 1, "/groups/<group>/release?receipt=<topic>:0:<offset>:<small>"),
    request("POST /groups/{group}/reject", 1, "/groups/<lease group>/reject?receipt=<lease topic>:0:<lease offset>:<lease id>"),
    request("GET /health", 1, "/health"),
    request("GET /health/live", 1, "/health/live"),
    request("GET /health/ready", 1, "/health/ready"),
    request("GET /metrics", 1, "/metrics"),
    request("GET /cluster/status", 1, "/cluster/status"),
    request("GET /admin/assignment-plan", 1, "/admin/assignment-plan"),
    request("GET /debug/pprof/profile", 1, "/debug/pprof/profile"),
    request("GET /debug/pprof/heap", 1, "/debug/pprof/heap"),
];
