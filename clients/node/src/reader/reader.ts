import { create } from "@bufbuild/protobuf";
import {
  arrayOf,
  BOOLEAN,
  check,
  checked,
  FUNCTION,
  PARTITION,
  type Rules,
  SIGNAL,
  TEXT,
} from "../check/options.js";
import { ignored, invalid, KeldaError, protocolError } from "../errors.js";
import {
  type ConsumeRequest,
  ConsumeRequestSchema,
  type ConsumeResponse,
  ConsumeService,
  OutOfRangePolicy,
  PartitionStartSchema,
} from "../gen/kelda/v1/consume_service_pb.js";
import { RecordFormat } from "../gen/kelda/v1/record_pb.js";
import { Log } from "../log.js";
import { Backoff } from "../net/backoff.js";
import type { Call, Stream } from "../net/call.js";
import type { Channel } from "../net/channel.js";
import { isRefusal } from "../net/failures.js";
import { Patience } from "../net/patience.js";
import { Scope } from "../net/scope.js";
import { QuotaWait, Wait } from "../net/wait.js";
import { Position, START, type Start, startPosition } from "../position.js";
import type { ConsumedRecord, Gap } from "../record.js";
import { Progress, type Unpack } from "./progress.js";

const HEARTBEAT_MS = 2000;
const SILENT_INTERVALS_MAX = 3;
const SLOW_MESSAGE_BYTES = 64 << 10;
const CLOSED = new KeldaError("CANCELLED", "the reader is closed");

/** A reader is `waiting` while it has a stream, and all records so far are taken. */
export type ReaderState = "waiting" | "reading" | "disconnected";
type Observer = (state: ReaderState, progress: Progress) => void;

/** What a reader reads. */
export interface ReaderOptions {
  /** Where to start. Partitions that a position lacks start at their oldest record. Default `"earliest"`. */
  from?: Start | Position | undefined;
  /** Goes on with new records. By default the reader ends where the topic ends now. */
  follow?: boolean | undefined;
  /** The partitions to read, at least one. By default all; with `follow` also those added later. */
  partitions?: readonly number[] | undefined;
  /**
   * With this function, the reader tells of deleted records and goes on at the oldest one. Without
   * it, the reader fails with OFFSET_OUT_OF_RANGE. The same holds for DELETIONS_MISSED.
   */
  onGap?: ((gap: Gap) => void) | undefined;
  /**
   * Goes on after damaged records that no replica has, and tells `onGap` or the log. By default the
   * reader fails with CORRUPT_DATA.
   */
  skipDamaged?: boolean | undefined;
  /** Reads only the records that match this CEL expression. The position also moves past the others. */
  filter?: string | undefined;
  /** Ends the reader, which then throws the reason of the signal. */
  signal?: AbortSignal | undefined;
}

const RULES: Rules<ReaderOptions> = {
  from: START,
  follow: BOOLEAN,
  partitions: arrayOf(PARTITION),
  filter: TEXT,
  onGap: FUNCTION,
  skipDamaged: BOOLEAN,
  signal: SIGNAL,
};

/**
 * Reads one topic with `for await`: each partition in order, and each record once. It resumes a
 * broken stream by itself, and reads only a few megabytes ahead. Leaving the loop closes it.
 *
 * With `follow`, it outlasts every outage, and waits for a removed grant and for new credentials,
 * unless the client has a `timeoutMs`. Then, and for a fixed token, PERMISSION_DENIED and
 * UNAUTHENTICATED end only the loop: the next one tries again at the same position.
 */
export class Reader implements AsyncIterable<ConsumedRecord>, Disposable {
  readonly #backoff = new Backoff();
  readonly #patience = new Patience();
  readonly #progress: Progress;
  readonly #request: ConsumeRequest;
  readonly #scope: Scope;
  readonly #channel: Channel;
  readonly #wait: Wait;
  readonly #quotaWait: QuotaWait;
  /** It follows the topic, and has had its first stream. */
  #isFollowing = false;
  #records!: AsyncGenerator<ConsumedRecord, void>;
  /** The rest of the message at which that generator has paused. */
  #rest: Generator<ConsumedRecord, void> | undefined;
  /** Calls of its `next` without a result. A later call must not pass them. */
  #pending = 0;
  #silenceMsMax = 0;
  /** Streams open even while the tier is down, so only a further message ends that outage. */
  #tierDownSince: number | undefined;
  #observer: Observer | undefined;

  private constructor(channel: Channel, topic: string, options: ReaderOptions, unpack?: Unpack) {
    this.#channel = channel;
    this.#request = firstRequest(topic, options, unpack !== undefined);
    const log = new Log(channel.logger, `reader of ${topic}`);
    const logGap = ({ partition, fromOffset, toOffset }: Gap) => {
      const range = `offsets ${fromOffset} up to ${toOffset} of partition ${partition}`;
      log.write("warn", "gap", `skips damaged records at ${range}`);
    };
    this.#progress = new Progress(topic, this.#request.follow, unpack, options.onGap ?? logGap);
    for (const { partition, tombstoneHorizon } of this.#request.partitions) {
      if (tombstoneHorizon !== undefined) this.#progress.horizons.set(partition, tombstoneHorizon);
    }
    this.#wait = new Wait(log);
    this.#quotaWait = new QuotaWait(log);
    this.#scope = new Scope(channel.scope, options.signal);
  }

  /** @internal Without `unpack`, the broker decodes the records. */
  static async open(channel: Channel, topic: string, options: ReaderOptions, unpack?: Unpack) {
    check("the topic", topic, TEXT);
    const settings = checked("the options of a reader", options, RULES);
    const reader = new Reader(channel, topic, settings, unpack);
    try {
      reader.#records = reader.#read(await reader.#open(reader.#request));
      reader.#isFollowing = reader.#request.follow;
      return reader;
    } catch (error) {
      reader.close();
      throw error;
    }
  }

  /** @internal It leaves the first stream to the loop, which has the patience of a running reader. */
  static followLazily(channel: Channel, topic: string, unpack?: Unpack): Reader {
    const reader = new Reader(channel, topic, { follow: true }, unpack);
    reader.#records = reader.#read();
    reader.#isFollowing = true;
    return reader;
  }

  /** @internal */
  observe(observer: Observer): void {
    this.#observer = observer;
  }

  /** The position after the last record that was taken. It stays after a close. */
  get position(): Position {
    return this.#progress.position;
  }

  /**
   * Yields the records.
   *
   * @throws KeldaError a final error, such as OFFSET_OUT_OF_RANGE or TOPIC_REPLACED; DATA_LOSS for
   * a damaged batch; the last error if no node has given it a stream within the client's timeout.
   */
  [Symbol.asyncIterator](): AsyncIterableIterator<ConsumedRecord> {
    return {
      next: () => this.#next(),
      // The generator's own would wait for a `next` that is under way, which may never end.
      return: () => {
        this.close();
        return this.#records.return();
      },
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  /** Ends the reader. A loop over it ends without an error. */
  close(): void {
    this.#scope.abort(CLOSED);
  }

  /** Calls {@link Reader.close}. */
  [Symbol.dispose](): void {
    this.close();
  }

  /** A record that is at hand bypasses the async generator, which makes several promises for each. */
  #next(): Promise<IteratorResult<ConsumedRecord, void>> {
    if (this.#rest && this.#pending === 0 && !this.#scope.aborted) {
      try {
        const result = this.#rest.next();
        if (!result.done) return Promise.resolve(result);
      } catch (error) {
        return this.#records.throw(error);
      }
    }
    this.#pending++;
    return this.#records.next().finally(() => this.#pending--);
  }

  /** Without a first stream, it follows a refusal or a lazy opening. */
  async *#read(first?: Stream<ConsumeResponse>): AsyncGenerator<ConsumedRecord, void> {
    let goesOn = false;
    try {
      if (!first) await this.#scope.sleep(this.#backoff.next());
      for (let stream = first ?? (await this.#resume()); stream;) {
        let message: ConsumeResponse;
        this.#observer?.("waiting", this.#progress);
        try {
          stream.call.expect(this.#silenceMsMax, this.#patience);
          message = await stream.next();
        } catch (thrown) {
          this.#observer?.("disconnected", this.#progress);
          const error = this.#isFollowing ? this.#channel.outlast(thrown) : thrown;
          await this.#pause(error);
          stream = await this.#resume();
          continue;
        }
        this.#noteProgress(message);
        this.#observer?.("reading", this.#progress);
        this.#rest = this.#progress.take(message);
        for (const record of this.#rest) {
          yield record;
          this.#scope.throwIfAborted();
        }
        if (message.event.case === "end") return;
      }
    } catch (error) {
      // Closing the client closes its readers.
      if (error === CLOSED || this.#channel.scope.aborted) return;
      goesOn = this.#request.follow && !this.#scope.aborted && isRefusal(error);
      if (goesOn) this.#records = this.#read();
      throw error;
    } finally {
      if (!goesOn) this.close();
    }
  }

  #pause(error: unknown): Promise<void> {
    let { timeoutMs = this.#channel.timeoutMs } = this.#persistence;
    if (KeldaError.is(error, "TIER_UNAVAILABLE")) {
      this.#tierDownSince ??= performance.now();
      timeoutMs -= performance.now() - this.#tierDownSince;
    }
    return this.#channel.pause(error, { ...this.#persistence, timeoutMs });
  }

  #noteProgress({ event }: ConsumeResponse): void {
    this.#backoff.reset();
    this.#tierDownSince = undefined;
    this.#wait.end();
    if (event.case !== "records" && event.case !== "heartbeat") return;
    if (event.value.throttledMs > 0) this.#quotaWait.note(Number(event.value.throttledMs));
  }

  get #persistence() {
    return {
      scope: this.#scope,
      backoff: this.#backoff,
      timeoutMs: this.#isFollowing ? this.#channel.followTimeoutMs : undefined,
      outlastsRefusals: this.#isFollowing,
      onFailure: (error: KeldaError) => this.#wait.note(error),
    };
  }

  /** Opens the next stream, unless nothing is left to read. */
  async #resume(): Promise<Stream<ConsumeResponse> | undefined> {
    const { topicId, horizons } = this.#progress;
    if (topicId === undefined) return this.#open(this.#request);
    const left = this.#progress.unfinished();
    if (left.length === 0) return undefined;
    return this.#open({
      ...this.#request,
      partitions: left.map(([partition, offset]) =>
        partitionStart(partition, offset, horizons.get(partition)),
      ),
      // Partitions that were added meanwhile are read from their first record.
      allPartitions: this.#request.allPartitions && this.#request.follow,
      start: undefined,
      topicId,
    });
  }

  async #open(request: ConsumeRequest): Promise<Stream<ConsumeResponse>> {
    // One timeout may be that of a frozen node.
    const messageBytesMax = this.#patience.factor(performance.now()) > 2 ? SLOW_MESSAGE_BYTES : 0;
    const attempt = (call: Call) =>
      call.serverStream(ConsumeService.method.consume, { ...request, messageBytesMax });
    const stream = await this.#channel.persist(attempt, this.#persistence);
    const { event } = stream.first;
    if (event.case !== "started" || event.value.heartbeatIntervalMs <= 0) {
      throw protocolError("a consume stream began without its start");
    }
    if (request.filter && !event.value.filtered) throw ignored("filter");
    this.#silenceMsMax = event.value.heartbeatIntervalMs * SILENT_INTERVALS_MAX;
    this.#progress.start(event.value);
    return stream;
  }
}

function firstRequest(topic: string, options: ReaderOptions, isPacked: boolean): ConsumeRequest {
  const { from = "earliest", follow = false, filter = "", partitions, onGap } = options;
  if (partitions?.length === 0) throw invalid("partitions must name at least one partition");
  const saved = from instanceof Position ? from : undefined;
  const named = partitions ?? [...(saved?.offsets.keys() ?? [])];
  return create(ConsumeRequestSchema, {
    topic,
    follow,
    filter,
    topicId: saved?.topicId,
    start: from instanceof Position ? undefined : startPosition(from),
    partitions: named.map((partition) =>
      partitionStart(partition, saved?.offsets.get(partition), saved?.horizons.get(partition)),
    ),
    allPartitions: partitions === undefined,
    format: isPacked ? RecordFormat.BATCHES : RecordFormat.RECORDS,
    onOutOfRange: onGap ? OutOfRangePolicy.EARLIEST : OutOfRangePolicy.FAIL,
    skipDamaged: options.skipDamaged ?? false,
    heartbeatIntervalMs: HEARTBEAT_MS,
    sparseBatches: isPacked,
    checkDeletions: true,
  });
}

function partitionStart(partition: number, offset: bigint | undefined, horizon = 0n) {
  const start = offset === undefined ? undefined : startPosition({ offset });
  return create(PartitionStartSchema, { partition, start, tombstoneHorizon: start && horizon });
}
