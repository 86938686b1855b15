import { type Compression, pack } from "../batch/codec.js";
import { RecordSetWriter } from "../batch/writer.js";
import { KeldaError } from "../errors.js";
import type { RecordBatch } from "../gen/kelda/v1/record_pb.js";
import { Deferred } from "../net/scope.js";
import type { RecordPosition } from "../record.js";
import type { Loss } from "./losses.js";

/** Records of one partition that share an append and its result. */
export class Batch {
  readonly writer: RecordSetWriter;
  /** The offset of the first record, or the error. */
  readonly outcome = new Deferred<bigint | KeldaError>();
  /** How many of its records have somebody who waits for their result. */
  watched = 0;
  /** It has failed while some of its records had nobody. */
  loss: Loss | undefined;
  /** How many times it was put on a stream. */
  sends = 0;
  firstSentAt = 0;
  /** Its first record could have gone to another partition. */
  isSticky = false;
  sequence = 0n;
  #packed: RecordBatch | undefined;

  constructor(
    readonly partition: number,
    readonly bornAt: number,
    capacity: number,
    readonly onWatch: () => void,
  ) {
    this.writer = new RecordSetWriter(capacity);
  }

  /** Packs it once. It stays uncompressed if compression would grow it, perhaps beyond a limit. */
  packed(compression: Compression): RecordBatch {
    if (this.#packed) return this.#packed;
    const bytes = this.writer.finish();
    const packed = pack(bytes, this.writer.count, compression);
    const hasGrown = packed.records.length > bytes.length;
    this.#packed = hasGrown ? pack(bytes, this.writer.count, "none") : packed;
    return this.#packed;
  }

  /** Gives the batch its result, and frees its bytes: deliveries may outlive it by far. */
  settle(outcome: bigint | KeldaError): void {
    this.writer.finish();
    this.#packed = undefined;
    this.outcome.resolve(outcome);
  }
}

/** A record that a producer has taken. */
export interface Delivery {
  /**
   * Waits until the record is fsynced on a majority of its replicas.
   *
   * @throws KeldaError if it has failed. The record may have been written all the same, if the ack
   * of an attempt was lost.
   */
  result(): Promise<RecordPosition>;
}

/** It makes a promise only for a caller who asks for one. */
export class BatchDelivery implements Delivery {
  #result: Promise<RecordPosition> | undefined;

  constructor(
    readonly batch: Batch,
    private readonly index: number,
  ) {}

  result(): Promise<RecordPosition> {
    if (this.#result) return this.#result;
    if (this.batch.watched++ === 0) this.batch.onWatch();
    if (this.batch.loss) this.batch.loss.count--;
    this.#result = this.batch.outcome.promise.then((outcome) => {
      if (KeldaError.is(outcome)) throw outcome;
      return { partition: this.batch.partition, offset: outcome + BigInt(this.index) };
    });
    return this.#result;
  }
}
