// The exports that both entries have. Nothing behind them may need Node.

export type { Admin } from "./admin/admin.js";
export type { Cluster } from "./admin/cluster.js";
export type { Groups } from "./admin/groups.js";
export type { Quotas } from "./admin/quotas.js";
export type { Schedules } from "./admin/schedules.js";
export { type Schemas, schemaOf } from "./admin/schemas.js";
export type { Topics } from "./admin/topics.js";
export type { ClusterEvent } from "./admin/watch.js";
export type { Appended, AppendOptions } from "./append.js";
export { partitionForKey } from "./batch/partitioner.js";
export {
  CODES,
  type Code,
  type ErrorDetails,
  KeldaError,
  type Reason,
  type Violation,
} from "./errors.js";
export type { CallOptions, ConnectionOptions } from "./net/channel.js";
export type { TokenSource } from "./net/token.js";
export { Position, type Start } from "./position.js";
export type { Reader, ReaderOptions } from "./reader/reader.js";
export type { Bytes, ConsumedRecord, Gap, Header, NewRecord, RecordPosition } from "./record.js";
export type { Entry } from "./tables/entry.js";
export type { KeyValue } from "./tables/key-value.js";
export type {
  DeleteOptions,
  PutOptions,
  RevisionsOptions,
  WatchOptions,
} from "./tables/options.js";
export type { Table } from "./tables/table.js";
export type { WatchEvent } from "./tables/watch.js";
export {
  jsonValue,
  protobufValue,
  readJson,
  readJsonExact,
  readProtobuf,
  readText,
  type WithValue,
} from "./values.js";
