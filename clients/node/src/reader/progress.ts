import { protocolError } from "../errors.js";
import type {
  ConsumeRecords,
  ConsumeResponse,
  ConsumeStarted,
} from "../gen/kelda/v1/consume_service_pb.js";
import type { PartitionPosition } from "../gen/kelda/v1/position_pb.js";
import type { LogRecord, RecordBatch } from "../gen/kelda/v1/record_pb.js";
import { Position } from "../position.js";
import { type ConsumedRecord, consumed, type Gap } from "../record.js";

const NEVER = 1n << 63n;

export type Unpack = (batch: RecordBatch) => LogRecord[];

interface Cursor {
  next: bigint;
  /** Without `follow`, the end of the partition when the first stream started. */
  stop: bigint;
}

/** Where a reader is, over all of its streams. It has no I/O and no clock. */
export class Progress {
  /** That of the first stream. */
  topicId: bigint | undefined;
  readonly #cursors = new Map<number, Cursor>();

  constructor(
    private readonly topic: string,
    private readonly follow: boolean,
    private readonly unpack: Unpack | undefined,
    private readonly onGap: ((gap: Gap) => void) | undefined,
  ) {}

  get position(): Position {
    const offsets = Array.from(
      this.#cursors,
      ([partition, { next }]) => [partition, next] as const,
    );
    return new Position(this.topicId ?? 0n, offsets);
  }

  /** Returns the partitions that are not read to their end, with their next offsets. */
  unfinished(): [number, bigint][] {
    const left = [...this.#cursors].filter(([, { next, stop }]) => next < stop);
    return left.map(([partition, { next }]) => [partition, next]);
  }

  start({ topicId, positions }: ConsumeStarted): void {
    this.topicId ??= topicId;
    this.#add(positions);
  }

  /** Yields the records of a message. The position moves as they are taken. */
  *take({ event }: ConsumeResponse): Generator<ConsumedRecord, void> {
    switch (event.case) {
      case "records":
        yield* this.#records(event.value);
        break;
      case "heartbeat":
      case "end":
        for (const { partition, nextOffset } of event.value.positions) {
          advance(this.#cursor(partition), nextOffset);
        }
        break;
      case "gap": {
        const { partition, fromOffset, toOffset } = event.value;
        // The broker may place the reader further back as well as further on.
        this.#cursor(partition).next = toOffset;
        this.onGap?.({ topic: this.topic, partition, fromOffset, toOffset });
        break;
      }
      case "partitionsAdded":
        this.#add(event.value.positions);
        break;
    }
  }

  *#records({ partition, records, batches, nextOffset }: ConsumeRecords) {
    const cursor = this.#cursor(partition);
    for (const { offset, record } of records) {
      if (claim(cursor, offset)) yield consumed(this.topic, partition, offset, record);
    }
    // One batch at a time: a message of compressed batches may hold far more than its size.
    for (const { baseOffset, appendTimeMs, batch } of batches) {
      if (!batch || !this.unpack) throw protocolError("a batch is missing, or was not asked for");
      let offset = baseOffset;
      for (const record of this.unpack(batch)) {
        if (claim(cursor, offset))
          yield consumed(this.topic, partition, offset, record, appendTimeMs);
        offset++;
      }
    }
    advance(cursor, nextOffset);
  }

  #add(positions: PartitionPosition[]): void {
    for (const { partition, nextOffset, endOffset } of positions) {
      if (this.#cursors.has(partition)) continue;
      this.#cursors.set(partition, { next: nextOffset, stop: this.follow ? NEVER : endOffset });
    }
  }

  #cursor(partition: number): Cursor {
    const cursor = this.#cursors.get(partition);
    if (!cursor) throw protocolError(`the stream did not start with partition ${partition}`);
    return cursor;
  }
}

/** Moves past a record if it is wanted. */
function claim(cursor: Cursor, offset: bigint): boolean {
  if (offset < cursor.next || offset >= cursor.stop) return false;
  cursor.next = offset + 1n;
  return true;
}

/** A resumed stream may go beyond `stop`, but nobody has taken those records. */
function advance(cursor: Cursor, offset: bigint): void {
  const reached = offset < cursor.stop ? offset : cursor.stop;
  if (reached > cursor.next) cursor.next = reached;
}
