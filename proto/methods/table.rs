//! The table of all methods that clients call. A service names the limit of a single request, and has a row for each method:
//!
//! ```text
//! Method: Kind handler, Rule, [permission] bounds(BOUND[lists]) audit(fields);
//! ```
//!
//! - [`Kind`](super::Kind) says what the handler takes and gives.
//! - `Rule`, of `server/admission/src/auth/rules.rs`, says how the call is authenticated, and whether it is audited.
//! - The permission is a type of the broker's `may`: on the cluster, or `on` the name in a field. It is checked before the handler
//!   runs, which gets its proof. `in handler` leaves all checks to the handler.
//! - `bounds`, of `bounds.rs`, are checked in their order before the request is decoded.
//! - `audit` has the fields that the audit log shows. `as` renames one, and `by` formats it with a function of
//!   `server/grpc/src/audited.rs`.

/// `client_methods!(name)` calls the macro `name!` with the table.
#[doc(hidden)]
#[macro_export]
macro_rules! client_methods { ($macro:ident) => { $macro! {
    ProduceService(REQUEST_BYTES_MAX) {
        Produce: Records produce, Write, [in handler] bounds(RECORDS[record_set.records.headers]);
        ProduceStream: Raw produce_stream, Revocable, [in handler] bounds(RECORDS[append.record_set.records.headers]);
    }
    ConsumeService(REQUEST_BYTES_MAX) {
        Fetch: Raw fetch, Revocable, [in handler];
        GetRecord: Raw get_record, Revocable, [in handler];
        Consume: Raw consume, Revocable, [in handler] bounds(PARTITIONS[partitions]);
        Subscribe: Raw subscribe, Revocable, [in handler]
            bounds(GROUP_BYTES, GROUP_ITEMS[hello.topics.names, commit.offsets, settle.settlements.ranges,
                revoke_done.partitions]);
    }
    TopicService(REQUEST_BYTES_MAX) {
        CreateTopic: Unary create_topic, AuditedWrite, [Create on name]
            audit(name as topic, partition_count, replication_factor, config, validate_only, schema, schema_config,
                if_not_exists);
        GetTopic: Unary get_topic, Revocable, [Describe on name];
        ListTopics: Unary list_topics, Filtered, [in handler];
        UpdateTopic: Unary update_topic, AuditedWrite, [Manage on name]
            bounds(MASK[update_mask.paths])
            audit(name as topic, partition_count, replication_factor, config, update_mask.paths as update_mask);
        DeleteTopic: Unary delete_topic, AuditedWrite, [Manage on name] audit(name as topic);
        AddPartitions: Unary add_partitions, AuditedWrite, [Manage on name] audit(name as topic, partition_count);
        ListOffsets: Unary list_offsets, Revocable, [Describe on topic];
        DeleteRecords: Unary delete_records, AuditedWrite, [Manage on topic]
            bounds(PARTITIONS[partitions])
            audit(topic, partitions);
        VerifyTier: Unary verify_tier, AuditedRead, [Manage on topic] audit(topic, partition, start_offset);
    }
    TableService(REQUEST_BYTES_MAX) {
        GetKey: Unary get_key, Revocable, [Consume on topic];
        BatchGetKeys: Unary batch_get_keys, Revocable, [Consume on topic] bounds(KEYS[keys]);
        PutKey: Records put_key, Write, [in handler] bounds(RECORDS[headers]);
        DeleteKey: Unary delete_key, Write, [Produce on topic];
        ListKeys: Unary list_keys, Revocable, [Consume on topic];
        ListKeyRevisions: Unary list_key_revisions, Revocable, [Consume on topic];
        WatchKeys: Stream watch_keys, Revocable, [Consume on topic];
        MultiplexWatches: Raw multiplex_watches, Revocable, [in handler];
        CompactTopic: Unary compact_topic, AuditedWrite, [Manage on topic] audit(topic, accept_loss);
        DescribeTable: Unary describe_table, Revocable, [Describe on topic];
    }
    SchemaService(REQUEST_BYTES_MAX) {
        UpdateSchema: Unary update_schema, AuditedWrite, [in handler]
            audit(topic, schema, config, replace, revert_to_version by nonzero, force, validate_only);
        GetSchema: Unary get_schema, Revocable, [Describe on topic];
        ListSchemaVersions: Unary list_schema_versions, Revocable, [Describe on topic];
        DeleteSchema: Unary delete_schema, AuditedWrite, [Manage on topic] audit(topic, force);
        DecodeValues: Unary decode_values, Revocable, [Describe on topic] bounds(VALUES[values]);
    }
    GroupService(GROUP_REQUEST_BYTES_MAX) {
        Receive: Unary receive, Revocable, [ConsumeGroup on group] bounds(GROUP_BYTES, GROUP_ITEMS[topics.names]);
        Settle: Unary settle, Write, [ConsumeGroup on group] bounds(GROUP_BYTES, GROUP_ITEMS[settlements.ranges]);
        CancelScheduled: Unary cancel_scheduled, AuditedRecordWrite, [ManageGroup on group]
            audit(group, topic, partition, offset);
        CreateGroup: Unary create_group, AuditedWrite, [in handler]
            bounds(GROUP_BYTES, GROUP_ITEMS[topics.names, priorities.topics])
            audit(group, topics.names as topics, topics.prefix, mode by mode, start, config, skip_damaged,
                priorities.topics as priorities by count, key_interval_ms, filter by filter, if_not_exists, validate_only);
        ListGroups: Unary list_groups, Filtered, [in handler];
        DescribeGroup: Unary describe_group, Revocable, [DescribeGroup on group];
        DescribeRecord: Unary describe_record, Revocable, [DescribeGroup on group];
        ListGroupRecords: Unary list_group_records, Revocable, [DescribeGroup on group];
        PreviewTrim: Unary preview_trim, Revocable, [Manage on topic] bounds(PARTITIONS[partitions]);
        UpdateGroup: Unary update_group, AuditedWrite, [ManageGroup on group]
            bounds(GROUP_BYTES, GROUP_ITEMS[topics.names, undeclare, priorities.topics])
            audit(group, topics.names as topics, topics.prefix, config, paused by switch, skip_damaged by switch,
                priorities.topics as priorities by count, key_interval_ms, filter by filter, undeclare, validate_only);
        DeleteGroup: Unary delete_group, AuditedWrite, [ManageGroup on group] audit(group);
        ResetGroupsPartition: Unary reset_groups_partition, AuditedWrite, [ManageCluster] audit(partition);
        CommitOffsets: Unary commit_offsets, Write, [ConsumeGroup on group] bounds(GROUP_BYTES, GROUP_ITEMS[offsets]);
        FetchOffsets: Unary fetch_offsets, Revocable, [DescribeGroup on group];
        ResetOffsets: Unary reset_offsets, AuditedWrite, [ManageGroup on group]
            bounds(GROUP_BYTES, GROUP_ITEMS[previewed])
            audit(group, topic, partitions, target as to, previewed, dry_run, force);
        ListDeadLetters: Unary list_dead_letters, Revocable, [DescribeGroup on group];
        PeekDeadLetter: Unary peek_dead_letter, Revocable, [DescribeGroup on group];
        RetryDeadLetters: Unary retry_dead_letters, AuditedWrite, [ManageGroup on group] audit(group, start_offset, end_offset);
        RedriveDeadLetters: Unary redrive_dead_letters, AuditedWrite, [ManageGroup on group]
            audit(group, topic, start_offset, end_offset);
        PurgeDeadLetters: Unary purge_dead_letters, AuditedWrite, [ManageGroup on group] audit(group, end_offset);
        DiscardDeadLetter: Unary discard_dead_letter, AuditedRecordWrite, [ManageGroup on group] audit(group, offset);
    }
    JobService(REQUEST_BYTES_MAX) {
        AddJob: Records add_job, Write, [in handler] bounds(RECORDS[record.headers]);
        PutSchedule: Unary put_schedule, AuditedWrite, [Produce on topic]
            bounds(RECORDS[config.record.headers], ACCESS[creator.groups, creator.certificates])
            audit(topic, name, config.interval_ms by nonzero, config.cron, config.time_zone, paused by switch,
                creator.principal as creator, if_not_exists, validate_only);
        ListSchedules: Unary list_schedules, Filtered, [in handler];
        PauseSchedule: Unary pause_schedule, AuditedWrite, [in handler] audit(topic, name, resume);
        DeleteSchedule: Unary delete_schedule, AuditedWrite, [in handler] audit(topic, name);
    }
    TransactionService(REQUEST_BYTES_MAX) {
        Transact: Records transact, Write, [in handler]
            bounds(RECORDS[appends.records.headers], TRANSACTION[appends, conditions, commits, acks.ranges]);
        ListTransactions: Unary list_transactions, Revocable, [DescribeCluster];
        AbortTransaction: Unary abort_transaction, AuditedWrite, [ManageCluster] audit(transaction_id);
    }
    ClusterService(REQUEST_BYTES_MAX) {
        GetStatus: Unary get_status, Revocable, [in handler];
        ListNodes: Unary list_nodes, Revocable, [in handler];
        GetAssignmentPlan: Unary get_assignment_plan, Revocable, [DescribeCluster];
        Rebalance: Unary rebalance, AuditedWrite, [ManageCluster] audit();
        DrainNode: Unary drain_node, AuditedWrite, [ManageCluster] audit(node_id, undo);
        RemoveNode: Unary remove_node, AuditedWrite, [ManageCluster] audit(node_id, force);
        TransferLeadership: Unary transfer_leadership, AuditedWrite, [ManageCluster] audit(topic, partition, node_id);
        ListLostPartitions: Unary list_lost_partitions, Revocable, [DescribeCluster];
        RecoverPartition: Unary recover_partition, AuditedWrite, [ManageCluster] audit(topic, partition, survivor_id);
        AdoptTier: Unary adopt_tier, AuditedWrite, [ManageCluster] audit();
        WatchCluster: Stream watch_cluster, Revocable, [in handler];
        SetQuota: Unary set_quota, AuditedWrite, [ManageCluster] audit(quota.key, quota.per_second);
        DeleteQuota: Unary delete_quota, AuditedWrite, [ManageCluster] audit(key);
        ListQuotas: Unary list_quotas, Filtered, [DescribeCluster];
    }
    // Not `Filtered`: they are polled, and a catch-up would keep the catalog awake.
    StatsService(GROUP_REQUEST_BYTES_MAX) {
        GetClusterStats: Unary get_cluster_stats, Revocable, [DescribeCluster];
        GetTopicStats: Unary get_topic_stats, Revocable, [in handler] bounds(NAMES[topics]);
        GetGroupStats: Unary get_group_stats, Revocable, [in handler] bounds(NAMES[groups]);
    }
    BackupService(REQUEST_BYTES_MAX) {
        TakeCut: Unary take_cut, AuditedRead, [Backup] bounds(NAMES[topics]) audit();
        HoldCut: Unary hold_cut, Revocable, [Backup] bounds(PARTITIONS[partitions]);
        ExportGroup: Stream export_group, AuditedRead, [Backup] audit(group);
        BeginRestore: Unary begin_restore, AuditedWrite, [Manage on name]
            bounds(REPLICAS[source.partitions.replicas], STALE_NODES[source.stale_nodes], VERSIONS[schema_versions])
            audit(name as topic, source.name as source);
        RestoreRecords: Unary restore_records, AuditedRecordWrite, [Manage on topic]
            bounds(BATCHES[batches], SPARSE_RECORDS[batches.stored.holes, batches.stored.append_time_deltas_ms])
            audit(topic, partition, batches by count);
        ImportGroup: Unary import_group, AuditedWrite, [in handler]
            bounds(GROUP_BYTES, GROUP_ITEMS[page.consumers.groups, page.consumers.topics, page.declared, page.priorities.topics,
                page.topics.names, page.added_prefixes, page.partitions.endings, page.partitions.records,
                page.partitions.unique_jobs, page.redriven])
            audit(page.group);
        FinishRestore: Unary finish_restore, AuditedWrite, [Manage on topic] bounds(OFFSET_BYTES) audit(topic);
        ReleaseTopic: Unary release_topic, AuditedWrite, [Manage on topic] audit(topic);
    }
    // The broker describes these calls for the audit log, after it has parsed them.
    AuthService(REQUEST_BYTES_MAX) {
        CreateToken: Unary create_token, AuditedWrite, [Admin] bounds(ACCESS[groups, permissions]) audit();
        ListTokens: Unary list_tokens, AuditedRead, [Admin] audit();
        RevokeTokens: Unary revoke_tokens, AuditedWrite, [Admin] audit();
        AddGrants: Unary add_grants, AuditedWrite, [Admin] bounds(ACCESS[grants]) audit();
        RemoveGrants: Unary remove_grants, AuditedWrite, [Admin] bounds(ACCESS[grants]) audit();
        ListGrants: Unary list_grants, AuditedRead, [Admin] audit();
        WhoAmI: Unary who_am_i, Filtered, [in handler];
        CheckPermission: Unary check_permission, Filtered, [in handler] bounds(ACCESS[groups]);
        ExportAccess: Stream export_access, AuditedRead, [Backup] audit();
        ImportAccess: Unary import_access, AuditedWrite, [Admin] bounds(ACCESS[page.tokens.token.groups, page.grants]) audit();
    }
} } }
