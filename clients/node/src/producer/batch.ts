import { create, toBinary } from "@bufbuild/protobuf";
import { type Compression, pack, unpack } from "../batch/codec.js";
import { RecordSetWriter } from "../batch/writer.js";
import { invalidRecord, KeldaError } from "../errors.js";
import {
  type RecordBatch,
  RecordSetSchema,
  type RecordViolation,
} from "../gen/kelda/v1/record_pb.js";
import { Deferred } from "../net/scope.js";
import type { RecordPosition } from "../record.js";
import type { Loss, Losses } from "./losses.js";

/** Records of one partition that share an append and its result. */
export class Batch {
  readonly writer: RecordSetWriter;
  /** The offset of the first record, or the error. */
  readonly outcome = new Deferred<bigint | KeldaError>();
  /** The indexes of the records that have somebody who waits for their result. */
  readonly watched: number[] = [];
  /** How many times it was put on a stream. */
  sends = 0;
  /** How many streams were cut while they carried nothing else. */
  cuts = 0;
  firstSentAt = 0;
  /** Its first record could have gone to another partition. */
  isSticky = false;
  sequence = 0n;
  #packed: RecordBatch | undefined;
  /** It has failed while some of its records had nobody. */
  #loss: Loss | undefined;
  /** The same for its invalid records. */
  #invalidLoss: Loss | undefined;
  /** Once records are taken out: the error of each record, or its index among the rest. */
  #places: (number | KeldaError)[] | undefined;
  /** That rest, until it is packed. */
  #rest: Uint8Array | undefined;
  #invalidCount = 0;

  constructor(
    readonly partition: number,
    readonly bornAt: number,
    capacity: number,
    readonly onWatch: () => void,
  ) {
    this.writer = new RecordSetWriter(capacity);
  }

  /** The number of its records, without the invalid ones. */
  get count(): number {
    return this.writer.count - this.#invalidCount;
  }

  /** Packs it once. It stays uncompressed if compression would grow it, perhaps beyond a limit. */
  packed(compression: Compression): RecordBatch {
    if (this.#packed) return this.#packed;
    const bytes = this.#rest ?? this.writer.finish();
    this.#rest = undefined;
    const packed = pack(bytes, this.count, compression);
    const hasGrown = packed.records.length > bytes.length;
    this.#packed = hasGrown ? pack(bytes, this.count, "none") : packed;
    return this.#packed;
  }

  /** Takes out the records that an ack names. Returns whether it names any. */
  removeInvalid(violations: readonly RecordViolation[]): boolean {
    const named = new Map(violations.map((it) => [it.recordIndex, it]));
    const sent = unpack(this.packed("none"));
    const records = sent.filter((_, index) => !named.has(index));
    if (records.length === sent.length) return false;
    let next = 0;
    this.#places = (this.#places ?? [...sent.keys()]).map((place) => {
      if (KeldaError.is(place)) return place;
      const violation = named.get(place);
      return violation ? invalidRecord(violation) : next++;
    });
    this.#invalidCount = this.writer.count - records.length;
    this.#rest = toBinary(RecordSetSchema, create(RecordSetSchema, { records }));
    this.#packed = undefined;
    return true;
  }

  /** Somebody asks for the result of a record, for the first time. */
  watch(index: number): void {
    if (this.watched.push(index) === 1) this.onWatch();
    const loss = KeldaError.is(this.#places?.[index]) ? this.#invalidLoss : this.#loss;
    if (loss) loss.count--;
  }

  /** Returns the offset or the error of one record. */
  resultOf(index: number, outcome: bigint | KeldaError): bigint | KeldaError {
    const place = this.#places?.[index] ?? index;
    if (KeldaError.is(place)) return place;
    return KeldaError.is(outcome) ? outcome : outcome + BigInt(place);
  }

  /** Gives the batch its result, and frees its bytes: deliveries may outlive it by far. */
  settle(outcome: bigint | KeldaError, losses: Losses): void {
    let unwatched = this.writer.count - this.watched.length;
    if (this.#places) {
      const watched = new Set(this.watched);
      const errors = this.#places.filter(
        (it, index): it is KeldaError => KeldaError.is(it) && !watched.has(index),
      );
      if (errors[0]) this.#invalidLoss = losses.add(errors[0], errors.length);
      unwatched -= errors.length;
    }
    if (KeldaError.is(outcome) && unwatched > 0) this.#loss = losses.add(outcome, unwatched);
    this.#rest = undefined;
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
   * of an attempt was lost. With INVALID_RECORD it does not fit the schema, and has failed alone.
   */
  result(): Promise<RecordPosition>;
}

/** It makes a promise only for a caller who asks for one. */
export class BatchDelivery implements Delivery {
  #result: Promise<RecordPosition> | undefined;

  constructor(
    readonly batch: Batch,
    readonly index: number,
  ) {}

  result(): Promise<RecordPosition> {
    if (this.#result) return this.#result;
    this.batch.watch(this.index);
    this.#result = this.batch.outcome.promise.then((outcome) => {
      const offset = this.batch.resultOf(this.index, outcome);
      if (KeldaError.is(offset)) throw offset;
      return { partition: this.batch.partition, offset };
    });
    return this.#result;
  }
}
