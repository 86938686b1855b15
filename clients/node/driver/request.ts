import type { Compression } from "@kelda/client";
import type { JsonRecord } from "./json.js";

type Required = Record<
  | "op"
  | "name"
  | "topic"
  | "group"
  | "prefix"
  | "kind"
  | "mode"
  | "key"
  | "batch"
  | "status"
  | "outcome"
  | "binary"
  | "text",
  string
> &
  Record<"id" | "partitions" | "replication_factor" | "per_second" | "count" | "job", number>;
type Optional = Record<
  `${string}_file` | "position" | "traceparent" | "instance_id" | "filter" | "idempotency_key",
  string
> &
  Record<"follow" | "skip_gaps" | "latest" | "unwatched" | "from_env" | "skip_damaged", boolean> &
  Record<"if_not_exists" | "validate_only" | "force" | "follow_declared_filter", boolean> &
  Record<"revert_to_version" | "if_revision" | "after", number> &
  Record<"if_absent" | "if_present", boolean> &
  Record<"undeclare", string[]> &
  Record<"partition" | "offset" | "concurrency" | "attempts_max" | "expected_offset", number> &
  Record<`${string}_${"ms" | "bytes" | "records"}`, number> & { compression: Compression };
export type Request = Required &
  Partial<Optional> & {
    format: "text" | "json" | "protobuf";
    schema?: "Header" | "Topic";
    servers: string[];
    records: JsonRecord[];
    outputs?: (JsonRecord & { topic: string; partition?: number })[];
    transform?: boolean;
  };

export function get<K, V>(map: Map<K, V>, key: K): V {
  const value = map.get(key);
  if (value === undefined) throw new Error(`nothing is called ${key}`);
  return value;
}
