import { KeldaError, protocolError } from "../errors.js";
import type {
  ConsumeGap,
  ConsumeRecords,
  ConsumeResponse,
  ConsumeStarted,
} from "../gen/kelda/v1/consume_service_pb.js";
import type { PartitionPosition } from "../gen/kelda/v1/position_pb.js";
import type { LogRecord, RecordBatch, StoredBatch } from "../gen/kelda/v1/record_pb.js";
import { Position } from "../position.js";
import { type ConsumedRecord, consumed, type Gap } from "../record.js";

const NEVER = 1n << 63n;

export type Unpack = (batch: RecordBatch) => LogRecord[];

type End = Pick<PartitionPosition, "partition" | "endOffset">;

interface Cursor {
  next: bigint;
  /** Without `follow`, the end of the partition when the first stream started. */
  stop: bigint;
}

/** Where a reader is, over all of its streams. It has no I/O and no clock. */
export class Progress {
  /** That of the first stream. */
  topicId: bigint | undefined;
  /** The ends that a table must still reach: at first those at the start of the present stream. */
  #ends = new Map<number, End>();
  /** The starts that messages have named since a table last took them. */
  readonly logStarts = new Map<number, bigint>();
  /** The tombstone horizon of each partition; before the first stream, the saved ones. */
  readonly horizons = new Map<number, bigint>();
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
    return new Position(this.topicId ?? 0n, offsets, this.horizons);
  }

  /** Whether the records that were taken make a whole table. */
  hasCaughtUp(): boolean {
    if (this.hasReached([...this.#ends.values()])) this.#ends.clear();
    return this.#ends.size === 0;
  }

  /** Whether all records before these ends were taken. */
  hasReached(ends: End[]): boolean {
    return ends.every((it) => (this.#cursors.get(it.partition)?.next ?? 0n) >= it.endOffset);
  }

  /** Returns the partitions that are not read to their end, with their next offsets. */
  unfinished(): [number, bigint][] {
    const left = [...this.#cursors].filter(([, { next, stop }]) => next < stop);
    return left.map(([partition, { next }]) => [partition, next]);
  }

  start({ topicId, positions }: ConsumeStarted): void {
    this.topicId ??= topicId;
    this.#ends = new Map(positions.map((it) => [it.partition, it]));
    this.#add(positions);
  }

  /** Yields the records of a message. The position moves as they are taken. */
  *take({ event }: ConsumeResponse): Generator<ConsumedRecord, void> {
    switch (event.case) {
      case "records":
        this.#note(event.value);
        yield* this.#records(event.value);
        break;
      case "heartbeat":
      case "end":
        for (const position of event.value.positions) {
          advance(this.#cursor(position.partition), position.nextOffset);
          this.#note(position);
        }
        break;
      case "gap":
        this.#skip(event.value);
        break;
      case "partitionsAdded":
        this.#add(event.value.positions);
        break;
    }
  }

  *#records({ partition, records, batches, nextOffset, endOffset }: ConsumeRecords) {
    const cursor = this.#cursor(partition);
    const count = batches.reduce((sum, it) => sum + (it.batch?.recordCount ?? 0), records.length);
    if (nextOffset - cursor.next > count || batches.some((it) => it.holes.length > 0)) {
      // The records that replace those in holes may be beyond an earlier end.
      this.#ends.set(partition, { partition, endOffset });
    }
    for (const { offset, record } of records) {
      if (claim(cursor, offset)) yield consumed(this.topic, partition, offset, record);
    }
    // One batch at a time: a message of compressed batches may hold far more than its size.
    for (const stored of batches) {
      const { batch, holes, appendTimeDeltasMs: deltas } = stored;
      if (!batch || !this.unpack) throw protocolError("a batch is missing, or was not asked for");
      const isSparse = checkHoles(stored, batch.recordCount);
      let { baseOffset: offset, appendTimeMs } = stored;
      let index = 0;
      for (const record of this.unpack(batch)) {
        if (isSparse) {
          offset += holes[index] ?? 0n;
          appendTimeMs += deltas[index++] ?? 0n;
        }
        if (claim(cursor, offset))
          yield consumed(this.topic, partition, offset, record, appendTimeMs);
        offset++;
      }
    }
    advance(cursor, nextOffset);
  }

  #note({ partition, logStartOffset, tombstoneHorizon }: ConsumeRecords | PartitionPosition): void {
    this.logStarts.set(partition, logStartOffset);
    if (tombstoneHorizon > (this.horizons.get(partition) ?? 0n)) {
      this.horizons.set(partition, tombstoneHorizon);
    }
  }

  #skip({ partition, fromOffset, toOffset, compacted, tombstoneHorizon }: ConsumeGap): void {
    const cursor = this.#cursor(partition);
    const gap = { topic: this.topic, partition, fromOffset, toOffset };
    if (tombstoneHorizon !== undefined) {
      this.horizons.set(partition, tombstoneHorizon);
      this.onGap?.({ ...gap, deletionsMissed: true });
    } else if (compacted) {
      advance(cursor, toOffset);
    } else {
      // The broker may place the reader further back as well as further on.
      cursor.next = toOffset;
      this.onGap?.(gap);
    }
  }

  #add(positions: PartitionPosition[]): void {
    for (const { partition, nextOffset, endOffset, ...told } of positions) {
      this.logStarts.set(partition, told.logStartOffset);
      // A stream that resumes may still report missed deletions, so its start must not raise a horizon.
      if (!this.horizons.has(partition)) this.horizons.set(partition, told.tombstoneHorizon);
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

/** Returns whether a batch is sparse. */
function checkHoles(
  { baseOffset, holes, appendTimeDeltasMs }: StoredBatch,
  count: number,
): boolean {
  if (holes.length === 0 && appendTimeDeltasMs.length === 0) return false;
  const end = holes.reduce((sum, hole) => sum + hole, baseOffset + BigInt(count));
  if (holes.length === count && appendTimeDeltasMs.length === count && end < NEVER) return true;
  throw new KeldaError("DATA_LOSS", "the holes of a batch do not fit its records");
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
