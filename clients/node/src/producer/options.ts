import { COMPRESSION, type Compression } from "../batch/codec.js";
import {
  atLeast,
  BOOLEAN,
  CALL_RULES,
  checked,
  PARTITION,
  type Rules,
  SIGNAL,
} from "../check/options.js";
import type { CallOptions } from "../net/channel.js";

/** The broker forgets a session after 24 hours; a batch must have its result well before. */
const DELIVERY_TIMEOUT_MS_MAX = 12 * 3600 * 1000;

/** How a producer writes. `signal` and `timeoutMs` concern only its opening. */
export interface ProducerOptions extends CallOptions {
  /** The compression of batches. It runs on the event loop. Default `"none"`. */
  compression?: Compression | undefined;
  /**
   * Milliseconds that a batch waits for more records. By default it waits only while 16 or more
   * records are in flight, and only for the acks of the batches that were in flight at its first
   * record; for those of other partitions, at most 5 ms.
   */
  lingerMs?: number | undefined;
  /** Bytes of a full batch before compression, up to the limit of the topic. Default 256 KiB. */
  batchBytes?: number | undefined;
  /** The producer takes no more records while it holds so many bytes. Default 16 MiB. */
  bufferBytes?: number | undefined;
  /**
   * Milliseconds that a record may be on its way, with all repeats. They begin anew whenever a
   * quota slows the producer. Default 120,000; at most 12 hours. The default also begins anew with
   * each ack of the oldest batch, so a backlog may take as long as the link needs.
   */
  deliveryTimeoutMs?: number | undefined;
  /** Keeps the process alive until the close. By default, only records without a result do. */
  keepProcessAlive?: boolean | undefined;
}

/** Options of one record. */
export interface SendOptions {
  /** By default the key decides. Records without a key share one for 10 ms, or a full batch. */
  partition?: number | undefined;
  /** Ends the wait for room in the buffer. A record that the producer has taken is still sent. */
  signal?: AbortSignal | undefined;
}

const RULES: Rules<ProducerOptions> = {
  ...CALL_RULES,
  compression: COMPRESSION,
  lingerMs: atLeast(0),
  batchBytes: atLeast(1),
  bufferBytes: atLeast(1),
  deliveryTimeoutMs: atLeast(1),
  keepProcessAlive: BOOLEAN,
};

export const SEND_RULES: Rules<SendOptions> = { partition: PARTITION, signal: SIGNAL };

export type ProducerSettings = ReturnType<typeof producerSettings>;

/** Checks the options, and fills the defaults in. */
export function producerSettings(options: ProducerOptions) {
  const given = checked("the options of a producer", options, RULES);
  return {
    ...given,
    compression: given.compression ?? "none",
    batchBytes: given.batchBytes ?? 256 << 10,
    bufferBytes: given.bufferBytes ?? 16 << 20,
    deliveryTimeoutMs: Math.min(given.deliveryTimeoutMs ?? 120_000, DELIVERY_TIMEOUT_MS_MAX),
    renewsWithAcks: given.deliveryTimeoutMs === undefined,
  };
}
