// Calls every unary and server-streaming method. Each part goes on with the topic and consumer group of the parts before it.

import assert from "node:assert/strict";
import { create, toBinary } from "@bufbuild/protobuf";
import {
  FileDescriptorSetSchema,
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
} from "@bufbuild/protobuf/wkt";

// A double would round these.
const INT64 = "9007199254740993";
const UINT64 = "18446744073709551615";
const TEXT = 'Zoë said "<b>" \\ 🌊';
const RECORD = {
  key: "",
  value: Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)).toString("base64"),
  headers: [{ key: TEXT, value: "+/8=" }],
  timestampMs: "1700000000000",
};
const EARLIEST = { boundary: "BOUNDARY_EARLIEST" };
const times = (count, value) => Array(count).fill(value);

export async function records({ call, refused }, topic) {
  const config = { retentionBytes: INT64 };
  await call("CreateTopic", { name: topic, config }, { topic: { name: topic, config } });
  const recordSet = { records: times(4, RECORD) };
  await call(
    "Produce",
    { topic, recordSet },
    { partitions: [{ baseOffset: "0", recordCount: 4 }] },
  );
  await call("Consume", { topic }, [
    { started: {} },
    { records: { records: times(4, { record: RECORD }), nextOffset: "4" } },
    { end: {} },
  ]);
  await refused("CreateTopic", { name: topic }, "already_exists", "TOPIC_EXISTS");
  await refused("Consume", { topic: "missing" }, "not_found", "UNKNOWN_TOPIC");
}

async function reads({ call, refused }, topic) {
  await call("Fetch", { topic, start: { offset: "3" } }, { records: [{ offset: "3" }] });
  await call("GetRecord", { topic, offset: "1" }, { record: { offset: "1", record: RECORD } });
  await refused("GetRecord", { topic, offset: INT64 }, "out_of_range", "OFFSET_OUT_OF_RANGE");
  await call("ListOffsets", { topic, position: EARLIEST }, { offsets: [{ endOffset: "4" }] });
  await call("VerifyTier", { topic }, { missing: undefined });
  await call("ListTopics", { prefix: topic }, { topics: [{ name: topic }] });
  await call("GetTopicStats", { topics: [topic] }, { topics: [{ topic, records: "4" }] });
}

async function offsets({ call }, topic) {
  const group = `${topic}-log`;
  const offsets = [{ topic, offset: "3", metadata: TEXT }];
  await call("CommitOffsets", { group, offsets }, {});
  await call("FetchOffsets", { group }, { offsets });
  const resets = [{ fromOffset: "3", toOffset: "1" }];
  await call("ResetOffsets", { group, topic, position: { offset: "1" } }, { resets });
  const losses = [{ group, records: "3" }];
  await call("PreviewTrim", { topic, partitions: [{ all: true }] }, { losses });
  await call("ListGroups", { prefix: group }, { groups: [{ mode: "GROUP_MODE_LOG" }] });
}

async function backup({ call }, topic) {
  const [name, restoreId] = [`${topic}-copy`, UINT64];
  const group = `${topic}-log`;
  await call("TakeCut", { topics: [topic] }, {});
  await call("HoldCut", { cutId: UINT64 }, {});
  const [{ page }] = await call("ExportGroup", { group }, [{ page: { group } }]);
  await call("DeleteGroup", { group }, {});
  const { topic: source } = await call("GetTopic", { name: topic }, { topic: { name: topic } });
  const fetch = { topic, start: EARLIEST, format: "RECORD_FORMAT_BATCHES" };
  const { batches } = await call("Fetch", fetch, { batches: [{ batch: { recordCount: 4 } }] });
  const begun = await call(
    "BeginRestore",
    { name, source, restoreId },
    { topic: { restore: { restoreId } } },
  );
  const copy = { topic: name, topicId: begun.topic.id };
  await call("RestoreRecords", { ...copy, batches: [{ stored: batches[0] }] }, { endOffset: "4" });
  const renamed = { renamedFrom: topic, renamedTo: name };
  await call("ImportGroup", { page, restoreId, ...renamed }, { partitionCount: 1 });
  await call("FinishRestore", { ...copy, endOffsets: ["4"] }, {});
  await call("ReleaseTopic", copy, { released: true });
}

async function queue({ call, refused, eventually }, topic) {
  const group = topic;
  const receive = {
    group,
    topics: { names: [topic] },
    start: EARLIEST,
    recordsMax: 4,
    waitMsMax: 20_000,
  };
  const { leases } = await call("Receive", receive, {
    leases: [{ records: times(4, { deliveryCount: 1 }) }],
  });
  const description = { state: "RECORD_STATE_LEASED" };
  await call("DescribeRecord", { group, topic }, description);
  await call("ListGroupRecords", { group }, { records: times(4, { description }) });
  await call("DescribeGroup", { group }, { partitions: [{ leasedRecords: "4" }] });
  await refused("CancelScheduled", { group, topic }, "failed_precondition", "NOT_SCHEDULED");
  const rejection = { action: "SETTLE_ACTION_REJECT", detail: TEXT, ranges: [{ endOffset: "4" }] };
  const settlements = [{ topic, leaseId: leases[0].leaseId, ...rejection }];
  await call("Settle", { group, settlements }, { outcome: { acceptedCount: "4" } });
  await refused(
    "CreateGroup",
    { group, topics: { names: [topic] } },
    "already_exists",
    "GROUP_EXISTS",
  );
  await call(
    "CreateGroup",
    { group, topics: { names: [topic] }, ifNotExists: true },
    { group: { name: group } },
  );
  await call("UpdateGroup", { group, paused: true }, { group: { paused: true } });
  await eventually("GetGroupStats", { groups: [group] }, { groups: [{ group, paused: true }] });
}

async function deadLetters({ call, eventually }, group) {
  const deadLetter = { reason: "DEAD_LETTER_REASON_REJECTED", detail: TEXT };
  await eventually("ListDeadLetters", { group }, { deadLetters: times(4, deadLetter) });
  await eventually("DescribeGroup", { group }, { counts: { deadLetters: "4" } });
  await call("PeekDeadLetter", { group, offset: "1" }, { deadLetter });
  await call("PurgeDeadLetters", { group, endOffset: "1" }, { purgedCount: "1" });
  await call("DiscardDeadLetter", { group, offset: "1" }, { discarded: true });
  await call("RedriveDeadLetters", { group, endOffset: "3" }, { redrivenCount: "1" });
  await call("RetryDeadLetters", { group }, { retriedCount: "1" });
}

/** A healthy single node must refuse the calls that repair a cluster. */
async function cluster({ call, refused, eventually }, topic) {
  const { node } = await call("GetStatus", {}, { ready: true, nodeCount: 1 });
  const [nodeId, nodes] = [node.id, [{ id: node.id, alive: true }]];
  await call("ListNodes", {}, { nodes });
  await call("WatchCluster", {}, [{ state: { nodes } }], { first: true });
  await call("GetClusterStats", {}, { nodes: [{ nodeId }] });
  await call("GetAssignmentPlan", {}, { moves: undefined });
  await call("Rebalance", {}, { moves: undefined });
  await call("AdoptTier", {}, { tier: undefined });
  await call("DrainNode", { nodeId, undo: true }, { node: nodes[0] });
  await call("TransferLeadership", { topic, nodeId }, {});
  await call("ListLostPartitions", { topic }, { partitions: undefined });
  await refused("RemoveNode", { nodeId: UINT64 }, "not_found", "UNKNOWN_NODE");
  await refused(
    "RecoverPartition",
    { topic: "missing", topicId: "1" },
    "not_found",
    "UNKNOWN_TOPIC",
  );
  await refused("ResetGroupsPartition", { partition: 0 }, "failed_precondition", "NOT_DAMAGED");

  const key = { scope: "QUOTA_SCOPE_TOPIC", name: topic, kind: "QUOTA_KIND_RECORDS_IN" };
  const quota = { key, perSecond: "1000" };
  await call("SetQuota", { quota }, {});
  await eventually("ListQuotas", {}, { quotas: [{ quota, nodePerSecond: 1000 }] });
  await call("DeleteQuota", { key }, {});
}

async function access({ call, refused, eventually }, topic) {
  const principal = `token:${topic}`;
  const made = await call(
    "CreateToken",
    { principal, description: TEXT },
    { token: { principal } },
  );
  const bearer = { token: made.secret };
  const permission = {
    operation: "OPERATION_PRODUCE",
    resourceKind: "RESOURCE_KIND_TOPIC",
    name: topic,
  };
  const grants = [{ principal, permission }];
  await call("AddGrants", { grants }, { grants });
  await call("ListGrants", { principal }, { grants });
  await call("ListTokens", { principal }, { tokens: [{ description: TEXT }] });
  await eventually("CheckPermission", grants[0], { allowed: true });
  await eventually("WhoAmI", {}, { principal, grants }, bearer);
  for (const read of ["Fetch", "Consume"]) {
    await refused(read, { topic }, "permission_denied", "PERMISSION_DENIED", bearer);
  }
  const pages = await call("ExportAccess", {}, {});
  const exported = pages.flatMap(({ page }) => page.tokens ?? []);
  const tokens = exported.filter(({ token }) => token.id === made.token.id);
  assert.equal(tokens.length, 1);
  await call("ImportAccess", { page: { tokens, grants } }, {});
  await call("RemoveGrants", { grants }, { grants });
  await call("RevokeTokens", { principal }, { ids: [made.token.id] });
  await refused("WhoAmI", {}, "unauthenticated", "CREDENTIALS_MISSING", { token: "" });
}

async function changes({ call, refused }, topic) {
  const name = `${topic}-copy`;
  const config = { retentionMs: "86400000", keepUntilSettled: true };
  const updateMask = "retentionMs,keepUntilSettled";
  await call("UpdateTopic", { name, config, updateMask }, { topic: { config } });
  const partitions = [{ beforeOffset: "1" }];
  await call("DeleteRecords", { topic: name, partitions }, { offsets: [{ logStartOffset: "1" }] });
  await call("AddPartitions", { name, partitionCount: 2 }, { topic: { partitionCount: 2 } });
  await call("DeleteTopic", { name }, {});
  await refused("GetTopic", { name }, "not_found", "UNKNOWN_TOPIC");
}

async function schemas({ call, refused }, name) {
  const topic = `${name}-typed`;
  const field = [{ name: "total", number: 1, label: Label.OPTIONAL, type: Type.INT64 }];
  const file = [{ name: "order.proto", syntax: "proto3", messageType: [{ name: "Order", field }] }];
  const set = toBinary(FileDescriptorSetSchema, create(FileDescriptorSetSchema, { file }));
  const schema = { descriptorSet: Buffer.from(set).toString("base64"), messageName: "Order" };
  const current = { version: 1, messageName: "Order", validation: "VALIDATION_MODE_ENFORCE" };
  await call("CreateTopic", { name: topic }, { topic: { schema: undefined } });
  await call("UpdateSchema", { topic, schema }, { current, created: true });
  await call(
    "GetSchema",
    { topic, withTemplate: true },
    { current, jsonTemplate: '{\n  "total": "0"\n}' },
  );
  await call("ListSchemaVersions", { topic }, { versions: [{ version: 1 }] });
  const json = `{"total":"${INT64}"}`;
  const recordSet = { records: [{ value: btoa("{}") }, { value: btoa(json) }] };
  await refused("Produce", { topic, recordSet }, "invalid_argument", "INVALID_RECORD");
  await call(
    "Produce",
    { topic, recordSet, jsonValues: true },
    { partitions: [{ recordCount: 2 }] },
  );
  const fetch = { topic, start: EARLIEST, filter: "value.total > 100", waitMsMax: 20_000 };
  const found = await call("Fetch", fetch, { filtered: true, records: [{ offset: "1" }] });
  const values = [found.records[0].record.value, "eAE="];
  await call(
    "DecodeValues",
    { topic, values },
    { values: [{ json }, { error: "Order has no field 15" }] },
  );
  await call("DeleteSchema", { topic }, { deleted: true });
  await refused("GetSchema", { topic }, "not_found", "SCHEMA_NOT_FOUND");
}

async function tables({ call, refused, eventually }, name) {
  const [topic, config] = [`${name}-table`, { compact: true, keyIndex: true }];
  await call("CreateTopic", { name: topic, config }, { topic: { config } });
  // The empty key and revision 0 must not pass for absent ones.
  const [key, { value, headers }] = [{ topic, key: "" }, RECORD];
  await call("PutKey", { ...key, ifAbsent: true }, { revision: "0" });
  await call("PutKey", { ...key, value, headers, ifRevision: "0" }, { revision: "1" });
  await refused("DeleteKey", { ...key, ifRevision: "0" }, "aborted", "REVISION_MISMATCH");
  await call("CompactTopic", { topic }, { partitions: [{ endOffset: "2" }] });
  await eventually(
    "DescribeTable",
    { topic },
    { partitions: [{ compactedRecords: "1", keyCount: "1" }] },
  );
  const entry = { value, headers, revision: "1" };
  const { topicId } = await call("GetKey", key, { entry });
  await call("BatchGetKeys", { topic, keys: [""] }, { results: [{ entry }] });
  await call("ListKeys", { topic }, { entries: [entry] });
  await call("ListKeyRevisions", key, { entries: [entry] });
  await call("WatchKeys", key, [{ topicId }], { first: true });
  await call("DeleteKey", { ...key, ifRevision: "1" }, { revision: "2" });
  await refused("GetKey", key, "not_found", "KEY_NOT_FOUND");
}

async function jobs({ call, refused }, name) {
  const [topic, group] = [`${name}-unique`, `${name}-unique`];
  await call("CreateTopic", { name: topic }, {});
  await call("CreateGroup", { group, topics: { names: [topic] }, mode: "GROUP_MODE_QUEUE" }, {});
  const record = { value: RECORD.value };
  const job = { topic, group, uniqueKey: "a", record };
  await call("AddJob", job, { added: true, offset: "0" });
  await call("AddJob", job, { added: false, offset: "0" });
  const schedule = { topic, name: "yearly" };
  const config = { cron: "@yearly", record };
  await call("PutSchedule", { ...schedule, config }, { created: true });
  await call("PauseSchedule", schedule, { schedule: { paused: true } });
  await call("ListSchedules", { topic }, { schedules: [{ ...schedule, config }] });
  await call("DeleteSchedule", schedule, {});
  await refused("DeleteSchedule", schedule, "not_found", "UNKNOWN_SCHEDULE");
}

async function transactions({ call, refused }, name) {
  const topic = `${name}-ledger`;
  await call("CreateTopic", { name: topic }, { topic: { name: topic } });
  const conditions = [{ topic, partition: 0, ifEndOffset: "0" }];
  const request = { appends: [{ topic, records: [RECORD] }], conditions };
  const appends = [{ topic, partitions: [{ baseOffset: "0" }] }];
  const { transactionId } = await call("Transact", request, { appends });
  await refused("Transact", request, "aborted", "EXPECTED_OFFSET_MISMATCH");
  await call("ListTransactions", {}, {});
  await refused("AbortTransaction", { transactionId }, "not_found", "UNKNOWN_TRANSACTION");
}

export async function tour(caller, topic) {
  const parts = [
    records,
    reads,
    offsets,
    backup,
    queue,
    deadLetters,
    cluster,
    access,
    changes,
    schemas,
    tables,
    transactions,
    jobs,
  ];
  for (const part of parts) await part(caller, topic);
  assert.equal(caller.uncalled.size, 0, `tour.js lacks ${[...caller.uncalled]}`);
}
