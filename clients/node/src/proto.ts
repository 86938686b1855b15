/**
 * The generated messages and services of `kelda.v1`, for protobuf-es.
 *
 * @module @kelda/client/proto
 */

export * from "./gen/google/rpc/status_pb.js";
export * from "./gen/kelda/v1/cluster_service_pb.js";
export * from "./gen/kelda/v1/consume_service_pb.js";
export * from "./gen/kelda/v1/dead_letter_pb.js";
export * from "./gen/kelda/v1/errors_pb.js";
export * from "./gen/kelda/v1/group_pb.js";
export * from "./gen/kelda/v1/group_service_pb.js";
export * from "./gen/kelda/v1/limits_pb.js";
export * from "./gen/kelda/v1/position_pb.js";
export * from "./gen/kelda/v1/produce_service_pb.js";
export * from "./gen/kelda/v1/quota_pb.js";
export * from "./gen/kelda/v1/record_pb.js";
export * from "./gen/kelda/v1/subscribe_pb.js";
export * from "./gen/kelda/v1/topic_pb.js";
export * from "./gen/kelda/v1/topic_service_pb.js";
