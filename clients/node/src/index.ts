/**
 * The client for Node. Start with {@link Client}.
 *
 * A later version may add optional properties to options, properties to results and messages, and
 * members to unions and enums. Give each `switch` a `default` without a check for `never`, and build
 * messages with `create`.
 *
 * @module @kelda/client
 */

/// <reference lib="esnext.disposable" preserve="true" />

export { type Compression, packBatch, unpackBatch } from "./batch/codec.js";
export { Client, type ClientOptions } from "./client.js";
export { RejectError } from "./errors.js";
export type { Logger } from "./log.js";
export {
  type Attempt,
  type BatchContext,
  type BatchHandler,
  type BatchTransformer,
  type Cause,
  type Handler,
  type HandlerContext,
  NackError,
  type Transformer,
  type WorkContext,
} from "./member/handler.js";
export type { Member } from "./member/member.js";
export type {
  BatchOptions,
  MemberOptions,
  Mode,
  Notice,
  OwnedPartition,
  RunOptions,
} from "./member/options.js";
export type { TlsOptions } from "./net/tls-files.js";
export type { Delivery } from "./producer/batch.js";
export type { ProducerOptions, SendOptions } from "./producer/options.js";
export type { Producer } from "./producer/producer.js";
export * from "./shared.js";
export { Output, type Transaction, type UniqueJob } from "./transaction.js";
