/**
 * The generated messages and services of `kelda.v1`, for protobuf-es.
 *
 * A later version may add optional properties to options, properties to results and messages, and
 * members to unions and enums. Give each `switch` a `default` without a check for `never`, and build
 * messages with `create`.
 *
 * @module @kelda/client/proto
 */

export * from "./gen/google/rpc/status_pb.js";
export * from "./gen/kelda/v1/auth_pb.js";
export * from "./gen/kelda/v1/auth_service_pb.js";
export * from "./gen/kelda/v1/backup_service_pb.js";
export * from "./gen/kelda/v1/cluster_service_pb.js";
export * from "./gen/kelda/v1/consume_service_pb.js";
export * from "./gen/kelda/v1/dead_letter_pb.js";
export * from "./gen/kelda/v1/errors_pb.js";
export * from "./gen/kelda/v1/group_export_pb.js";
export * from "./gen/kelda/v1/group_pb.js";
export * from "./gen/kelda/v1/group_service_pb.js";
export * from "./gen/kelda/v1/job_service_pb.js";
export * from "./gen/kelda/v1/limits_pb.js";
export * from "./gen/kelda/v1/position_pb.js";
export * from "./gen/kelda/v1/produce_service_pb.js";
export * from "./gen/kelda/v1/quota_pb.js";
export * from "./gen/kelda/v1/record_pb.js";
export * from "./gen/kelda/v1/schema_pb.js";
export * from "./gen/kelda/v1/schema_service_pb.js";
export * from "./gen/kelda/v1/subscribe_pb.js";
export * from "./gen/kelda/v1/table_service_pb.js";
export * from "./gen/kelda/v1/topic_pb.js";
export * from "./gen/kelda/v1/topic_service_pb.js";
export * from "./gen/kelda/v1/transaction_service_pb.js";
