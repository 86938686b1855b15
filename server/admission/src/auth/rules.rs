//! How the layer treats each method and page. Permissions depend on the request, so the handlers check those.

/// How the layer treats a method or a page. Every rule but the first needs credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Nobody is refused.
    Public,
    /// A stream, or a call that is safe to repeat. It ends when its right does.
    Revocable,
    /// As `Revocable`, after a catch-up with the catalog: a missing grant would change its answer, and cause no refusal.
    Filtered,
    /// Runs to its end once it is allowed, because clients take a refusal to mean that nothing was written.
    Write,
    /// As `Filtered`, and goes into the audit log.
    AuditedRead,
    /// As `Write`, and goes into the audit log.
    AuditedWrite,
    /// The path has no rule, and reaches no handler.
    Unknown,
}

/// Enforced with `--auth report` too.
pub(super) const AUTH_SERVICE: &str = "/kelda.v1.AuthService/";

/// Administrative calls that applications make for single records or batches, at any rate.
pub(super) const PER_RECORD: [&str; 3] =
    ["/CancelScheduled", "/DiscardDeadLetter", "/RestoreRecords"];

/// Whether a method or a page has a rule. Without one, a node with authentication does not serve it.
pub fn has_rule(path: &str) -> bool {
    Rule::of_method(path) != Rule::Unknown || Rule::of_page(path) != Rule::Unknown
}

impl Rule {
    pub(crate) fn of_method(path: &str) -> Self {
        let (service, method) = path.rsplit_once('/').unwrap_or_default();
        if let Some(service) = service.strip_prefix("/kelda.v1.") {
            return Self::of_contract(service, method);
        }
        match (service, method) {
            ("/grpc.health.v1.Health", "Check" | "Watch" | "List") => Self::Public,
            (
                "/grpc.reflection.v1.ServerReflection"
                | "/grpc.reflection.v1alpha.ServerReflection",
                "ServerReflectionInfo",
            ) => Self::Revocable,
            _ => Self::Unknown,
        }
    }

    // A table: one name a line would spread it over two screens.
    #[rustfmt::skip]
    fn of_contract(service: &str, method: &str) -> Self {
        match (service, method) {
            ("ProduceService", "Produce")
            | ("TableService", "PutKey" | "DeleteKey")
            | ("JobService", "AddJob")
            | ("TransactionService", "Transact")
            | ("GroupService", "Settle" | "CommitOffsets") => Self::Write,

            ("ProduceService", "ProduceStream")
            | ("ConsumeService", "Fetch" | "GetRecord" | "Consume" | "Subscribe")
            | ("TopicService", "GetTopic" | "ListOffsets")
            | ("TableService", "GetKey" | "ListKeys" | "ListKeyRevisions" | "WatchKeys")
            | ("TableService", "BatchGetKeys" | "DescribeTable")
            | ("SchemaService", "GetSchema" | "ListSchemaVersions" | "DecodeValues")
            | ("GroupService", "Receive" | "FetchOffsets" | "DescribeGroup" | "DescribeRecord")
            | ("GroupService", "PreviewTrim" | "ListDeadLetters" | "PeekDeadLetter")
            | ("GroupService", "ListGroupRecords")
            | ("TransactionService", "ListTransactions")
            // Not `Filtered`: they are polled, and a catch-up would keep the catalog awake.
            | ("StatsService", "GetClusterStats" | "GetTopicStats" | "GetGroupStats")
            | ("ClusterService", "GetStatus" | "ListNodes" | "WatchCluster")
            | ("ClusterService", "GetAssignmentPlan" | "ListLostPartitions") => Self::Revocable,

            ("TopicService", "ListTopics")
            | ("GroupService", "ListGroups")
            | ("JobService", "ListSchedules")
            | ("ClusterService", "ListQuotas")
            | ("AuthService", "WhoAmI" | "CheckPermission") => Self::Filtered,

            ("AuthService", "ListTokens" | "ListGrants" | "ExportAccess")
            | ("BackupService", "ExportGroup") => Self::AuditedRead,

            ("TopicService", "CreateTopic" | "UpdateTopic" | "DeleteTopic")
            | ("TopicService", "AddPartitions" | "DeleteRecords")
            | ("TableService", "CompactTopic")
            | ("JobService", "PutSchedule" | "PauseSchedule" | "DeleteSchedule")
            | ("TransactionService", "AbortTransaction")
            | ("SchemaService", "UpdateSchema" | "DeleteSchema")
            | ("GroupService", "CreateGroup" | "UpdateGroup" | "DeleteGroup" | "CancelScheduled")
            | ("GroupService", "ResetOffsets" | "ResetGroupsPartition" | "DiscardDeadLetter")
            | ("GroupService", "RetryDeadLetters" | "RedriveDeadLetters" | "PurgeDeadLetters")
            | ("ClusterService", "Rebalance" | "DrainNode" | "RemoveNode" | "TransferLeadership")
            | ("ClusterService", "RecoverPartition" | "SetQuota" | "DeleteQuota")
            | ("BackupService", "BeginRestore" | "RestoreRecords" | "ImportGroup")
            | ("BackupService", "FinishRestore" | "ReleaseTopic")
            | ("AuthService", "CreateToken" | "RevokeTokens" | "AddGrants" | "RemoveGrants")
            | ("AuthService", "ImportAccess") => Self::AuditedWrite,

            _ => Self::Unknown,
        }
    }

    pub(super) fn of_page(path: &str) -> Self {
        match path {
            "/health" | "/health/live" | "/health/ready" => Self::Public,
            "/metrics" | "/cluster/status" | "/admin/assignment-plan" => Self::Revocable,
            "/debug/pprof/profile" | "/debug/pprof/heap" => Self::AuditedRead,
            _ => Self::Unknown,
        }
    }

    pub(super) fn is_revocable(self) -> bool {
        matches!(self, Self::Revocable | Self::Filtered | Self::AuditedRead)
    }

    pub(super) fn is_audited(self) -> bool {
        matches!(self, Self::AuditedRead | Self::AuditedWrite)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn every_method_of_the_contract_needs_credentials_and_every_stream_is_revocable() {
        let files = FileDescriptorSet::decode(kelda_proto::DESCRIPTORS)
            .unwrap()
            .file;
        let files = files.iter().filter(|it| it.package() == "kelda.v1");
        for service in files.flat_map(|it| &it.service) {
            for method in &service.method {
                let path = format!("/kelda.v1.{}/{}", service.name(), method.name());
                let rule = Rule::of_method(&path);
                assert!(!matches!(rule, Rule::Public | Rule::Unknown), "{path}");
                assert!(rule.is_revocable() || !method.server_streaming(), "{path}");
            }
        }
    }

    #[test]
    fn only_whole_paths_have_rules() {
        for path in [
            "",
            "/health/",
            "/health/../metrics",
            "/grpc.health.v1.Health/x/Check",
            "/kelda.v1.TopicService/Produce",
        ] {
            assert!(!has_rule(path), "{path}");
        }
    }
}
