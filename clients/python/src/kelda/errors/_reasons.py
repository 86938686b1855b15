# Generated from errors.proto by scripts/reasons.py. DO NOT EDIT.

from grpc import StatusCode

from kelda.errors._base import KeldaError, RevisionError, ViolationError

__all__ = [
    "AccessLimitReachedError",
    "AlreadySettledError",
    "AuthDisabledError",
    "AuthUnavailableError",
    "BacklogFullError",
    "BatchTooLargeError",
    "ChangeUnknownError",
    "ChecksumMismatchError",
    "CompactionDisabledError",
    "CorruptDataError",
    "CredentialsExpiredError",
    "CredentialsInvalidError",
    "CredentialsMissingError",
    "CredentialsRevokedError",
    "DeadlineExceededError",
    "DecompressedTooLargeError",
    "DeletionsMissedError",
    "DiskFullError",
    "DuplicateJobError",
    "ExpectedOffsetMismatchError",
    "FilterFailedError",
    "GroupActiveError",
    "GroupExistsError",
    "GroupMismatchError",
    "IdempotencyKeyReusedError",
    "IncompatibleSchemaError",
    "InternalError",
    "InvalidFieldError",
    "InvalidFilterError",
    "InvalidRecordError",
    "InvalidSchemaError",
    "InvalidTopicNameError",
    "KeyIndexDisabledError",
    "KeyIndexFullError",
    "KeyIndexLoadingError",
    "KeyNotFoundError",
    "KeyRequiredError",
    "LastNodeError",
    "LeaseLostError",
    "LimitReachedError",
    "MalformedRecordsError",
    "MalformedRequestError",
    "MemberFencedError",
    "NoCatalogLeaderError",
    "NoLeaderError",
    "NodeAliveError",
    "NodeInUseError",
    "NotAMemberError",
    "NotAReplicaError",
    "NotDamagedError",
    "NotEnoughNodesError",
    "NotLeaderError",
    "NotReadyError",
    "NotScheduledError",
    "OffsetOutOfRangeError",
    "OriginNotAllowedError",
    "OutcomeUnknownError",
    "OverloadedError",
    "PartitionsFixedError",
    "PermissionDeniedError",
    "ProducerFencedError",
    "QuorumLostError",
    "QuotaExceededError",
    "RecordCompactedError",
    "RecordCountMismatchError",
    "RecordTooLargeError",
    "RecoveryOutdatedError",
    "ReplicaBehindError",
    "ReplicasFullError",
    "RevisionMismatchError",
    "SchemaInUseError",
    "SchemaNotFoundError",
    "SequenceOutOfOrderError",
    "SessionEndedError",
    "SessionNotOwnedError",
    "SlowReaderError",
    "StaleEpochError",
    "TierDisabledError",
    "TierUnavailableError",
    "TlsRequiredError",
    "TooFewNodesLeftError",
    "TooManyAuthFailuresError",
    "TooManyIdempotencyKeysError",
    "TooManyRecordsError",
    "TopicExistsError",
    "TopicReplacedError",
    "TopicRestoringError",
    "TransactionAbortedError",
    "TransactionConflictError",
    "TransactionTooLargeError",
    "UnimplementedError",
    "UnknownGroupError",
    "UnknownNodeError",
    "UnknownPartitionError",
    "UnknownScheduleError",
    "UnknownTokenError",
    "UnknownTopicError",
    "UnknownTransactionError",
    "WindowTooLargeError",
    "WrongPartitionError",
]


class InvalidFieldError(KeldaError):
    """INVALID_FIELD.

    Fields are missing or out of their bounds. google.rpc.BadRequest lists up to 10 of them, by their
    paths in the message that the caller sent, such as hello.session_id; `fields` has the same paths,
    separated by commas.

    Advice: correct the request.

    Metadata: `fields`.
    """

    reason = "INVALID_FIELD"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class InvalidTopicNameError(KeldaError):
    """INVALID_TOPIC_NAME.

    A topic name is not of the form [a-zA-Z0-9._-]{1,249}, or is "." or "..".

    Advice: choose another name.

    Metadata: `topic`.
    """

    reason = "INVALID_TOPIC_NAME"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class RecordTooLargeError(KeldaError):
    """RECORD_TOO_LARGE.

    A record is larger than the limit.

    Advice: split it, or store it elsewhere and produce a reference.

    Metadata: `record_index`, `size_bytes`, `limit_bytes`.
    """

    reason = "RECORD_TOO_LARGE"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class BatchTooLargeError(KeldaError):
    """BATCH_TOO_LARGE.

    A batch or a request is larger than the limit.

    Advice: send fewer records at once.

    Metadata: `size_bytes`, `limit_bytes`.
    """

    reason = "BATCH_TOO_LARGE"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class TooManyRecordsError(KeldaError):
    """TOO_MANY_RECORDS.

    A batch has more records than the limit, or than one request may validate.

    Advice: send fewer at once.

    Metadata: `limit_records`.
    """

    reason = "TOO_MANY_RECORDS"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class DecompressedTooLargeError(KeldaError):
    """DECOMPRESSED_TOO_LARGE.

    A batch decompresses to more than the limit.

    Advice: send fewer records at once.

    Metadata: `limit_bytes`.
    """

    reason = "DECOMPRESSED_TOO_LARGE"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class WindowTooLargeError(KeldaError):
    """WINDOW_TOO_LARGE.

    The window of a Zstandard frame is larger than the limit.

    Advice: compress with a smaller one.

    Metadata: `window_bytes`, `limit_bytes`.
    """

    reason = "WINDOW_TOO_LARGE"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class ChecksumMismatchError(KeldaError):
    """CHECKSUM_MISMATCH.

    A batch's crc32c does not match its bytes.

    Advice: check how the client computes it; the bytes may also have been damaged on the way.

    Metadata: `expected`, `actual`.
    """

    reason = "CHECKSUM_MISMATCH"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class RecordCountMismatchError(KeldaError):
    """RECORD_COUNT_MISMATCH.

    record_count differs from the number of records.

    Advice: set it to the number of records.

    Metadata: `expected`, `actual`.
    """

    reason = "RECORD_COUNT_MISMATCH"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class MalformedRecordsError(KeldaError):
    """MALFORMED_RECORDS.

    RecordBatch.records cannot be decoded or decompressed.

    Advice: send one encoded RecordSet, compressed as `compression` says.

    Metadata: `detail`.
    """

    reason = "MALFORMED_RECORDS"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class UnknownTopicError(KeldaError):
    """UNKNOWN_TOPIC.

    There is no such topic. Topics are never created by producing.

    Advice: create it first, or check the name.

    Metadata: `topic`.
    """

    reason = "UNKNOWN_TOPIC"
    code = StatusCode.NOT_FOUND
    retryable = False


class UnknownPartitionError(KeldaError):
    """UNKNOWN_PARTITION.

    The topic has no partition of this number.

    Advice: choose one below partition_count.

    Metadata: `topic`, `partition`, `partition_count`.
    """

    reason = "UNKNOWN_PARTITION"
    code = StatusCode.NOT_FOUND
    retryable = False


class UnknownNodeError(KeldaError):
    """UNKNOWN_NODE.

    The cluster has no such node.

    Advice: choose one that ListNodes returns.

    Metadata: `node_id`.
    """

    reason = "UNKNOWN_NODE"
    code = StatusCode.NOT_FOUND
    retryable = False


class TopicExistsError(KeldaError):
    """TOPIC_EXISTS.

    A topic of this name exists.

    Advice: use it, or choose another name.

    Metadata: `topic`.
    """

    reason = "TOPIC_EXISTS"
    code = StatusCode.ALREADY_EXISTS
    retryable = False


class OffsetOutOfRangeError(KeldaError):
    """OFFSET_OUT_OF_RANGE.

    The offset is outside [log_start_offset, end_offset].

    Advice: start at a valid offset, or set on_out_of_range.

    Metadata: `offset`, `log_start_offset`, `end_offset`.
    """

    reason = "OFFSET_OUT_OF_RANGE"
    code = StatusCode.OUT_OF_RANGE
    retryable = False


class ExpectedOffsetMismatchError(KeldaError):
    """EXPECTED_OFFSET_MISMATCH.

    expected_offset is not the partition's next offset: another producer appended.

    Advice: read what came in between, then decide.

    Metadata: `expected_offset`, `next_offset`.
    """

    reason = "EXPECTED_OFFSET_MISMATCH"
    code = StatusCode.ABORTED
    retryable = False


class ProducerFencedError(KeldaError):
    """PRODUCER_FENCED.

    A producer with a higher epoch has taken the session over.

    Advice: stop this producer.

    Metadata: `session_id`, `epoch`, `current_epoch`.
    """

    reason = "PRODUCER_FENCED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class SequenceOutOfOrderError(KeldaError):
    """SEQUENCE_OUT_OF_ORDER.

    The sequence is not the next one of the session. If it is above expected_sequence, an earlier
    request is missing; if it is below, its records were written before the last 32 requests. If
    expected_sequence is 0, the partition does not know the session or its epoch: the session expired,
    or the topic was created anew.

    Advice: continue with expected_sequence, or raise the epoch and start at 0.

    Metadata: `session_id`, `sequence`, `expected_sequence`.
    """

    reason = "SEQUENCE_OUT_OF_ORDER"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class TopicReplacedError(KeldaError):
    """TOPIC_REPLACED.

    The topic was deleted and another one of its name was created: offsets and sequences mean nothing
    there.

    Advice: begin anew with the new topic, if that is wanted.

    Metadata: `topic`, `expected_topic_id`, `topic_id`.
    """

    reason = "TOPIC_REPLACED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class LimitReachedError(KeldaError):
    """LIMIT_REACHED.

    The cluster has as many topics, partitions, quotas or schemas as it may have; a consumer group has
    as many members or partitions; or its coordinator has no room. For a deletion: too many deleted
    topics still have objects in the tier.

    Advice: delete some first.

    Metadata: `limit`.
    """

    reason = "LIMIT_REACHED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class NotEnoughNodesError(KeldaError):
    """NOT_ENOUGH_NODES.

    The replication factor is larger than the number of nodes.

    Advice: ask for fewer replicas, or add nodes.

    Metadata: `replication_factor`, `node_count`.
    """

    reason = "NOT_ENOUGH_NODES"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class NodeInUseError(KeldaError):
    """NODE_IN_USE.

    The node has replicas of partitions.

    Advice: drain it, wait until it is empty, then remove it.

    Metadata: `node_id`, `partition_count`.
    """

    reason = "NODE_IN_USE"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class LastNodeError(KeldaError):
    """LAST_NODE.

    The node is the last one of the cluster.

    Advice: stop it instead.

    Metadata: `node_id`.
    """

    reason = "LAST_NODE"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class NodeAliveError(KeldaError):
    """NODE_ALIVE.

    The node was heard from within the last 30 seconds, so it cannot be removed by force.

    Advice: drain it if it lives, otherwise wait.

    Metadata: `node_id`.
    """

    reason = "NODE_ALIVE"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class TooFewNodesLeftError(KeldaError):
    """TOO_FEW_NODES_LEFT.

    Without the node, some partition would need more nodes than there are.

    Advice: add a node, or lower the replication factor.

    Metadata: `node_id`, `replication_factor`, `node_count`.
    """

    reason = "TOO_FEW_NODES_LEFT"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class NotAReplicaError(KeldaError):
    """NOT_A_REPLICA.

    The node has no replica of the partition.

    Advice: choose one that has.

    Metadata: `topic`, `partition`, `node_id`.
    """

    reason = "NOT_A_REPLICA"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class QuorumLostError(KeldaError):
    """QUORUM_LOST.

    A majority of the partition's replicas is on silent nodes, so its records cannot be moved.

    Advice: start one of them again, recover the partition, or delete the topic.

    Metadata: `topic`, `partition`.
    """

    reason = "QUORUM_LOST"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class NotLeaderError(KeldaError):
    """NOT_LEADER.

    The node does not lead the partition.

    Advice: ask the leader.

    Metadata: `leader_id`, `leader_address`.
    """

    reason = "NOT_LEADER"
    code = StatusCode.UNAVAILABLE
    retryable = True


class NoLeaderError(KeldaError):
    """NO_LEADER.

    The partition has no leader now, or this node has lost touch with it.

    Advice: repeat the call at another node.

    Metadata: `topic`, `partition`.
    """

    reason = "NO_LEADER"
    code = StatusCode.UNAVAILABLE
    retryable = True


class NotReadyError(KeldaError):
    """NOT_READY.

    The node is starting or stopping.

    Advice: repeat the call at another node.
    """

    reason = "NOT_READY"
    code = StatusCode.UNAVAILABLE
    retryable = True


class NoCatalogLeaderError(KeldaError):
    """NO_CATALOG_LEADER.

    The catalog of topics and nodes has no leader now, so nothing was changed.

    Advice: repeat the call.
    """

    reason = "NO_CATALOG_LEADER"
    code = StatusCode.UNAVAILABLE
    retryable = True


class ChangeUnknownError(KeldaError):
    """CHANGE_UNKNOWN.

    The catalog lost its leader during the change, which may have been made.

    Advice: look whether it was, then repeat it.
    """

    reason = "CHANGE_UNKNOWN"
    code = StatusCode.UNAVAILABLE
    retryable = True


class ReplicaBehindError(KeldaError):
    """REPLICA_BEHIND.

    The replica lacks records, is damaged or does not answer, so it cannot lead now.

    Advice: repeat the call.

    Metadata: `topic`, `partition`, `node_id`.
    """

    reason = "REPLICA_BEHIND"
    code = StatusCode.UNAVAILABLE
    retryable = True


class OverloadedError(KeldaError):
    """OVERLOADED.

    Too many calls, streams or bytes are in flight.

    Advice: wait and repeat the call.

    Metadata: `limit`.
    """

    reason = "OVERLOADED"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class QuotaExceededError(KeldaError):
    """QUOTA_EXCEEDED.

    A quota is used up; the call had no effect.

    Advice: wait and repeat the call.

    Metadata: `subject`, `kind`.
    """

    reason = "QUOTA_EXCEEDED"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class DiskFullError(KeldaError):
    """DISK_FULL.

    Free disk space is below the node's floor: it takes no records, but serves reads and deletes. Once
    its reserve is low, it also refuses new partitions, and the joins, leases, commits and settlements
    of consumer groups.

    Advice: delete records, or free other space on the disk; see StorageStatus.

    Metadata: `free_bytes`, `reusable_bytes`, `floor_bytes`.
    """

    reason = "DISK_FULL"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class ReplicasFullError(KeldaError):
    """REPLICAS_FULL.

    Free disk space is below the floor on the nodes in node_ids, and without them no majority of the
    partition's replicas can take records.

    Advice: free space there.

    Metadata: `node_ids`.
    """

    reason = "REPLICAS_FULL"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class SlowReaderError(KeldaError):
    """SLOW_READER.

    The client read nothing of a consume stream for a minute, although there were records.

    Advice: open a new stream at the last next_offset, once there is time for it.
    """

    reason = "SLOW_READER"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class DeadlineExceededError(KeldaError):
    """DEADLINE_EXCEEDED.

    The caller's deadline passed. A produce may or may not have been written.

    Advice: allow more time, or ask for less.
    """

    reason = "DEADLINE_EXCEEDED"
    code = StatusCode.DEADLINE_EXCEEDED
    retryable = True


class CorruptDataError(KeldaError):
    """CORRUPT_DATA.

    Records are damaged on the disk, and no other replica has them. Those before and after them are
    served. Their offsets are [from_offset, to_offset); more damage may follow. Without these two, the
    damage cannot be skipped.

    Advice: restore them, start at to_offset, or set skip_damaged.

    Metadata: `topic`, `partition`, `from_offset`, `to_offset`.
    """

    reason = "CORRUPT_DATA"
    code = StatusCode.DATA_LOSS
    retryable = False


class NotAMemberError(KeldaError):
    """NOT_A_MEMBER.

    The call came to the port that nodes have for each other, from a process that the cluster does not
    know.

    Advice: use the port for clients.
    """

    reason = "NOT_A_MEMBER"
    code = StatusCode.PERMISSION_DENIED
    retryable = False


class UnimplementedError(KeldaError):
    """UNIMPLEMENTED.

    The broker has no such method, as an older one may not, or does not know the request's grpc-
    encoding; then grpc-accept-encoding lists those it knows.

    Advice: update the broker, or send requests uncompressed.
    """

    reason = "UNIMPLEMENTED"
    code = StatusCode.UNIMPLEMENTED
    retryable = False


class UnknownGroupError(KeldaError):
    """UNKNOWN_GROUP.

    The consumer group does not exist.

    Advice: list the consumer groups, or name topics to create it.

    Metadata: `group`.
    """

    reason = "UNKNOWN_GROUP"
    code = StatusCode.NOT_FOUND
    retryable = False


class GroupMismatchError(KeldaError):
    """GROUP_MISMATCH.

    The consumer group has another mode, other topics or another filter than the call needs.

    Advice: use its mode and topics, update its topics, or choose another name.

    Metadata: `group`.
    """

    reason = "GROUP_MISMATCH"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class GroupActiveError(KeldaError):
    """GROUP_ACTIVE.

    The consumer group has members, leases, or dead letters that are not written yet.

    Advice: stop its members, and wait until their sessions and leases end.

    Metadata: `group`.
    """

    reason = "GROUP_ACTIVE"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class SessionEndedError(KeldaError):
    """SESSION_ENDED.

    The stream is no member any more: it was silent or stalled, another stream has resumed it, a reset
    has removed it, or the filter has changed.

    Advice: subscribe again with the resume token; the welcome says whether the session goes on.

    Metadata: `group`.
    """

    reason = "SESSION_ENDED"
    code = StatusCode.UNAVAILABLE
    retryable = True


class MemberFencedError(KeldaError):
    """MEMBER_FENCED.

    Another process has joined with the same instance id.

    Advice: stop this member, and give each process its own instance id.

    Metadata: `group`.
    """

    reason = "MEMBER_FENCED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class StaleEpochError(KeldaError):
    """STALE_EPOCH.

    The member does not own the partition in the epoch of its commit.

    Advice: stop processing these records; the owner gets them again.

    Metadata: `group`.
    """

    reason = "STALE_EPOCH"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class LeaseLostError(KeldaError):
    """LEASE_LOST.

    The caller does not hold the record under this lease.

    Advice: stop processing it; extend leases in time, or configure longer ones.

    Metadata: `group`.
    """

    reason = "LEASE_LOST"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class NotScheduledError(KeldaError):
    """NOT_SCHEDULED.

    The record has no deliver_at_ms, or that time has come.

    Advice: check the offset; a record that is due cannot be cancelled.

    Metadata: `group`.
    """

    reason = "NOT_SCHEDULED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class BacklogFullError(KeldaError):
    """BACKLOG_FULL.

    The topic has keep_until_settled, and the partition has reached retention_bytes. `group` is its
    slowest consumer group.

    Advice: let that consumer group catch up, delete it, or raise retention_bytes.

    Metadata: `topic`, `partition`, `group`, `limit_bytes`.
    """

    reason = "BACKLOG_FULL"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class NotDamagedError(KeldaError):
    """NOT_DAMAGED.

    The partition is not reset, because it works or its other replicas can repair it.

    Advice: check the number of the partition, and start any silent nodes.

    Metadata: `topic`, `partition`.
    """

    reason = "NOT_DAMAGED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class TopicRestoringError(KeldaError):
    """TOPIC_RESTORING.

    The topic is being restored from a backup, and is not open yet.

    Advice: wait for the restore, run it again if it has stopped, or delete the topic.

    Metadata: `topic`.
    """

    reason = "TOPIC_RESTORING"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class RecoveryOutdatedError(KeldaError):
    """RECOVERY_OUTDATED.

    The partition is not recovered, because it has its majority, or its best remaining replica is not
    the one in the request.

    Advice: list the lost partitions again.

    Metadata: `topic`, `partition`.
    """

    reason = "RECOVERY_OUTDATED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class CredentialsMissingError(KeldaError):
    """CREDENTIALS_MISSING.

    The call has no token and no client certificate.

    Advice: send a token as authorization: Bearer, or present a client certificate.
    """

    reason = "CREDENTIALS_MISSING"
    code = StatusCode.UNAUTHENTICATED
    retryable = False


class CredentialsInvalidError(KeldaError):
    """CREDENTIALS_INVALID.

    The credentials are malformed, unknown, not valid yet, or from an issuer that the node does not
    trust.

    Advice: check the token and the cluster that it is for.
    """

    reason = "CREDENTIALS_INVALID"
    code = StatusCode.UNAUTHENTICATED
    retryable = False


class CredentialsExpiredError(KeldaError):
    """CREDENTIALS_EXPIRED.

    The token or the client certificate has expired. It also ends a stream.

    Advice: get new credentials, and call again.
    """

    reason = "CREDENTIALS_EXPIRED"
    code = StatusCode.UNAUTHENTICATED
    retryable = False


class CredentialsRevokedError(KeldaError):
    """CREDENTIALS_REVOKED.

    The token or the client certificate was revoked. It also ends a stream.

    Advice: get new credentials, and call again.
    """

    reason = "CREDENTIALS_REVOKED"
    code = StatusCode.UNAUTHENTICATED
    retryable = False


class TlsRequiredError(KeldaError):
    """TLS_REQUIRED.

    The call came without TLS to a node that requires it.

    Advice: connect with TLS; replace a token that was sent without it.
    """

    reason = "TLS_REQUIRED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class PermissionDeniedError(KeldaError):
    """PERMISSION_DENIED.

    No grant allows the call; the resource may or may not exist. `resource` ends with * if it is a
    prefix. It also ends a stream.

    Advice: ask an administrator for the grant that the message names.

    Metadata: `principal`, `operation`, `resource_kind`, `resource`.
    """

    reason = "PERMISSION_DENIED"
    code = StatusCode.PERMISSION_DENIED
    retryable = False


class SessionNotOwnedError(KeldaError):
    """SESSION_NOT_OWNED.

    The producer session belongs to another principal.

    Advice: choose another session id.
    """

    reason = "SESSION_NOT_OWNED"
    code = StatusCode.PERMISSION_DENIED
    retryable = False


class AuthUnavailableError(KeldaError):
    """AUTH_UNAVAILABLE.

    The node cannot judge the caller: it has been cut off from the catalog for too long, or lacks the
    keys of the JWT's issuer.

    Advice: retry, at another node if there is one.
    """

    reason = "AUTH_UNAVAILABLE"
    code = StatusCode.UNAVAILABLE
    retryable = True


class TooManyAuthFailuresError(KeldaError):
    """TOO_MANY_AUTH_FAILURES.

    Too many calls from the caller's address had bad credentials.

    Advice: correct the credentials, and retry later.
    """

    reason = "TOO_MANY_AUTH_FAILURES"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class AuthDisabledError(KeldaError):
    """AUTH_DISABLED.

    The node runs with --auth off, and manages no tokens or grants. `stored` is true if the cluster has
    ever had any.

    Advice: start the node with --secrets.

    Metadata: `stored`.
    """

    reason = "AUTH_DISABLED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class UnknownTokenError(KeldaError):
    """UNKNOWN_TOKEN.

    No token has this id or principal.

    Advice: list the tokens.
    """

    reason = "UNKNOWN_TOKEN"
    code = StatusCode.NOT_FOUND
    retryable = False


class AccessLimitReachedError(KeldaError):
    """ACCESS_LIMIT_REACHED.

    The cluster has as many tokens or grants as it can have.

    Advice: revoke tokens, or replace grants by ones for prefixes or groups.

    Metadata: `limit`.
    """

    reason = "ACCESS_LIMIT_REACHED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class MalformedRequestError(KeldaError):
    """MALFORMED_REQUEST.

    An HTTP request cannot be translated into a call: its method, a header, its query or its body is not
    valid.

    Advice: correct the request as the message says.
    """

    reason = "MALFORMED_REQUEST"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class OriginNotAllowedError(KeldaError):
    """ORIGIN_NOT_ALLOWED.

    A browser sent the request for a page of another origin, which the node does not allow.

    Advice: call from the node's own origin, or start the node with this origin allowed.
    """

    reason = "ORIGIN_NOT_ALLOWED"
    code = StatusCode.PERMISSION_DENIED
    retryable = False


class IdempotencyKeyReusedError(KeldaError):
    """IDEMPOTENCY_KEY_REUSED.

    The caller has used the idempotency key for other records, or another partition, of this topic.

    Advice: repeat the first request unchanged, or choose a new key.
    """

    reason = "IDEMPOTENCY_KEY_REUSED"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class TooManyIdempotencyKeysError(KeldaError):
    """TOO_MANY_IDEMPOTENCY_KEYS.

    A partition has no room for another idempotency key of this caller until older ones expire. Repeats
    are still recognised.

    Advice: wait and repeat the call; send more records with each key, or use a producer session.

    Metadata: `topic`, `partition`, `limit`.
    """

    reason = "TOO_MANY_IDEMPOTENCY_KEYS"
    code = StatusCode.RESOURCE_EXHAUSTED
    retryable = True


class InvalidSchemaError(KeldaError):
    """INVALID_SCHEMA.

    The descriptor set is malformed or beyond a limit, lacks the message, or has a rule that the broker
    cannot enforce.

    Advice: correct the schema as the message says.
    """

    reason = "INVALID_SCHEMA"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class IncompatibleSchemaError(KeldaError):
    """INCOMPATIBLE_SCHEMA.

    The schema cannot read the values of an earlier version, for `count` reasons. google.rpc.BadRequest
    lists up to 10 of them.

    Advice: keep the old fields as they are, or reserve their numbers and names.

    Metadata: `topic`, `count`, `fields`.
    """

    reason = "INCOMPATIBLE_SCHEMA"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class SchemaNotFoundError(KeldaError):
    """SCHEMA_NOT_FOUND.

    The topic has no schema, or not this version of it.

    Advice: list its versions, or give it a schema.

    Metadata: `topic`, `version`.
    """

    reason = "SCHEMA_NOT_FOUND"
    code = StatusCode.NOT_FOUND
    retryable = False


class InvalidRecordError(ViolationError):
    """INVALID_RECORD.

    `count` records do not fit the topic's schema. The metadata has the first one's RecordViolation,
    google.rpc.BadRequest lists up to 10, and ProduceAck.invalid_records up to 1,000. The call wrote
    nothing, and used up neither its sequence nor its idempotency key. A repeat of a stored append is
    acknowledged as a duplicate, whatever the schema is by then. If an earlier attempt with the key
    stored only some shares, the message says so, and `grpc-retry-pushback-ms` is -1.

    Advice: correct these records, or send the others without them.

    Metadata: `record_index`, `field`, `rule`, `cause`, `count`, `version`, `fields`.
    """

    reason = "INVALID_RECORD"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class InvalidFilterError(KeldaError):
    """INVALID_FILTER.

    The filter is no valid CEL, does not fit the schema, or is beyond a limit. `line` and `column` count
    from 1.

    Advice: correct the filter at the place that the message names.

    Metadata: `line`, `column`.
    """

    reason = "INVALID_FILTER"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class FilterFailedError(KeldaError):
    """FILTER_FAILED.

    The filter cannot be evaluated on the record at this offset.

    Advice: change the filter, or continue after this offset.

    Metadata: `topic`, `partition`, `offset`.
    """

    reason = "FILTER_FAILED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class GroupExistsError(KeldaError):
    """GROUP_EXISTS.

    A consumer group of this name exists.

    Advice: use it, change it, or choose another name.

    Metadata: `group`.
    """

    reason = "GROUP_EXISTS"
    code = StatusCode.ALREADY_EXISTS
    retryable = False


class SchemaInUseError(KeldaError):
    """SCHEMA_IN_USE.

    The filters of `count` consumer groups would fail with this change of the schema. `groups` names
    some that the caller may describe.

    Advice: change their filters first, or force the change.

    Metadata: `topic`, `count`, `groups`.
    """

    reason = "SCHEMA_IN_USE"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class KeyRequiredError(KeldaError):
    """KEY_REQUIRED.

    A record has no key, and the topic is compacted or has a key index. The call wrote nothing.

    Advice: give each record a key.

    Metadata: `topic`, `record_index`.
    """

    reason = "KEY_REQUIRED"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class WrongPartitionError(KeldaError):
    """WRONG_PARTITION.

    The topic has a key index, and the key of a record belongs to another partition. The call wrote
    nothing.

    Advice: send each record to the partition of its key.

    Metadata: `topic`, `partition`, `record_index`, `expected_partition`.
    """

    reason = "WRONG_PARTITION"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class PartitionsFixedError(KeldaError):
    """PARTITIONS_FIXED.

    A topic with a key index cannot get more partitions.

    Advice: copy the topic to one with more partitions.

    Metadata: `topic`.
    """

    reason = "PARTITIONS_FIXED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class KeyIndexFullError(KeldaError):
    """KEY_INDEX_FULL.

    The key indexes of the partition's leader have used up their memory. The partition takes deletions,
    and if it is compacted, new values of present keys that add no time to live.

    Advice: delete keys or old records, or raise --key-index-bytes.

    Metadata: `topic`, `partition`, `limit_bytes`.
    """

    reason = "KEY_INDEX_FULL"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class KeyIndexLoadingError(KeldaError):
    """KEY_INDEX_LOADING.

    The partition's leader is still reading its log into the key index.

    Advice: retry.

    Metadata: `topic`, `partition`.
    """

    reason = "KEY_INDEX_LOADING"
    code = StatusCode.UNAVAILABLE
    retryable = True


class KeyIndexDisabledError(KeldaError):
    """KEY_INDEX_DISABLED.

    The topic has no key index.

    Advice: turn on key_index for the topic.

    Metadata: `topic`.
    """

    reason = "KEY_INDEX_DISABLED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class CompactionDisabledError(KeldaError):
    """COMPACTION_DISABLED.

    The topic is not compacted.

    Advice: turn on compact for the topic.

    Metadata: `topic`.
    """

    reason = "COMPACTION_DISABLED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class KeyNotFoundError(KeldaError):
    """KEY_NOT_FOUND.

    The key is absent.

    Advice: put the key, or check its spelling.

    Metadata: `topic`.
    """

    reason = "KEY_NOT_FOUND"
    code = StatusCode.NOT_FOUND
    retryable = False


class RevisionMismatchError(RevisionError):
    """REVISION_MISMATCH.

    The condition of a write does not hold. `revision` is that of the key, and is left out if the key is
    absent.

    Advice: read the key again, then decide.

    Metadata: `revision`, `topic_id`.
    """

    reason = "REVISION_MISMATCH"
    code = StatusCode.ABORTED
    retryable = False


class DeletionsMissedError(KeldaError):
    """DELETIONS_MISSED.

    Tombstones are gone that the reader has not seen, so it may hold keys that are deleted.

    Advice: discard what was read, and start again from the beginning.

    Metadata: `topic`, `partition`, `offset`, `tombstone_horizon`.
    """

    reason = "DELETIONS_MISSED"
    code = StatusCode.OUT_OF_RANGE
    retryable = False


class RecordCompactedError(KeldaError):
    """RECORD_COMPACTED.

    Compaction has removed the record at this offset.

    Advice: read the newest record of its key.

    Metadata: `topic`, `partition`, `offset`.
    """

    reason = "RECORD_COMPACTED"
    code = StatusCode.NOT_FOUND
    retryable = False


class AlreadySettledError(KeldaError):
    """ALREADY_SETTLED.

    A transaction acks a record that is done, or commits offsets that are committed. It has changed
    nothing.

    Advice: discard the outputs: this input is processed.

    Metadata: `group`.
    """

    reason = "ALREADY_SETTLED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class TransactionConflictError(KeldaError):
    """TRANSACTION_CONFLICT.

    Another transaction holds a key, the end of a partition, or the same input. This call has changed
    nothing.

    Advice: retry.

    Metadata: `group`.
    """

    reason = "TRANSACTION_CONFLICT"
    code = StatusCode.UNAVAILABLE
    retryable = True


class TransactionAbortedError(KeldaError):
    """TRANSACTION_ABORTED.

    The transaction was not ready to commit in time. It has changed nothing.

    Advice: retry.
    """

    reason = "TRANSACTION_ABORTED"
    code = StatusCode.UNAVAILABLE
    retryable = True


class OutcomeUnknownError(KeldaError):
    """OUTCOME_UNKNOWN.

    A leader was lost or slow during the transaction. All of it happens or none, but the broker cannot
    tell which. If a repeat could write its records twice, `grpc-retry-pushback-ms` is -1.

    Advice: repeat it if it has an idempotency key, a commit or an ack; otherwise check first.
    """

    reason = "OUTCOME_UNKNOWN"
    code = StatusCode.UNAVAILABLE
    retryable = True


class TransactionTooLargeError(KeldaError):
    """TRANSACTION_TOO_LARGE.

    The transaction has too many items, ranges, partitions, consumer groups or bytes.

    Advice: split it.

    Metadata: `limit`.
    """

    reason = "TRANSACTION_TOO_LARGE"
    code = StatusCode.INVALID_ARGUMENT
    retryable = False


class UnknownTransactionError(KeldaError):
    """UNKNOWN_TRANSACTION.

    No open transaction of a Kafka producer has this id.

    Advice: list the transactions.
    """

    reason = "UNKNOWN_TRANSACTION"
    code = StatusCode.NOT_FOUND
    retryable = False


class UnknownScheduleError(KeldaError):
    """UNKNOWN_SCHEDULE.

    The topic has no schedule of this name.

    Advice: list the schedules.

    Metadata: `topic`, `schedule`.
    """

    reason = "UNKNOWN_SCHEDULE"
    code = StatusCode.NOT_FOUND
    retryable = False


class DuplicateJobError(KeldaError):
    """DUPLICATE_JOB.

    A job with this unique key waits or runs. AddJob reports that in its response instead.

    Advice: add it again after that job is settled.

    Metadata: `group`, `partition`, `offset`.
    """

    reason = "DUPLICATE_JOB"
    code = StatusCode.ALREADY_EXISTS
    retryable = False


class TierUnavailableError(KeldaError):
    """TIER_UNAVAILABLE.

    The records are in the store of tiered topics, and the partition's leader cannot read from it now,
    or a moved store lacks them.

    Advice: retry; kelda doctor shows an operator the cause.

    Metadata: `topic`, `partition`.
    """

    reason = "TIER_UNAVAILABLE"
    code = StatusCode.UNAVAILABLE
    retryable = True


class TierDisabledError(KeldaError):
    """TIER_DISABLED.

    A topic cannot become tiered, because a node has no --tier.

    Advice: start every node with the same --tier.

    Metadata: `node_ids`.
    """

    reason = "TIER_DISABLED"
    code = StatusCode.FAILED_PRECONDITION
    retryable = False


class InternalError(KeldaError):
    """INTERNAL.

    A fault of the broker.

    Advice: report it; the broker's log says more.
    """

    reason = "INTERNAL"
    code = StatusCode.INTERNAL
    retryable = False
