import { create } from "@bufbuild/protobuf";
import { check, either, OBJECT, oneOf, TEXT } from "./check/options.js";
import { invalid } from "./errors.js";
import { Boundary, type StartPosition, StartPositionSchema } from "./gen/kelda/v1/position_pb.js";

/** A place in each partition: an end of the log, an offset, or a time in milliseconds since 1970. */
export type Start = "earliest" | "latest" | { offset: bigint } | { timestampMs: number };

export const START = either(oneOf(["earliest", "latest"]), OBJECT);

/** Where a reader goes on. Save it as text: the clients of all languages read that. */
export class Position {
  /** The id of the topic. Offsets mean nothing in a later topic of the same name. */
  readonly topicId: bigint;
  /** The next offset by partition, in ascending order of partition. */
  readonly offsets: ReadonlyMap<number, bigint>;
  /** The tombstone horizons that exceed their offsets, as in `7:0=120~500`. They reveal missed deletions. */
  readonly horizons: ReadonlyMap<number, bigint>;

  /** Makes a position from pairs of partition and next offset, and of partition and horizon. */
  constructor(
    topicId: bigint,
    offsets: Iterable<readonly [number, bigint]>,
    horizons: Iterable<readonly [number, bigint]> = [],
  ) {
    this.topicId = topicId;
    this.offsets = new Map([...offsets].sort(([a], [b]) => a - b));
    this.horizons = new Map(
      [...horizons].filter(([partition, it]) => it > (this.offsets.get(partition) ?? it)),
    );
  }

  /**
   * Reads text such as `7:0=120,1=88`.
   *
   * @throws KeldaError INVALID_ARGUMENT if the text is no position.
   */
  static parse(text: string): Position {
    check("a position", text, TEXT);
    const refusal = () => invalid(`${JSON.stringify(text)} is no position such as "7:0=120,1=88"`);
    const number = (digits: string | undefined, bits: bigint) => {
      if (!digits || !/^\d+$/.test(digits) || BigInt(digits) >> bits) throw refusal();
      return BigInt(digits);
    };
    const [topicId, list, ...rest] = text.split(":");
    if (list === undefined || rest.length > 0) throw refusal();
    let previous = -1;
    const horizons = new Map<number, bigint>();
    const offsets = list.split(",").map((entry) => {
      const [, left, right, after] = /^(\d+)=(\d+)(?:~(\d+))?$/.exec(entry) ?? [];
      const partition = Number(number(left, 31n));
      const offset = number(right, 63n);
      if (partition <= previous || (after && BigInt(after) <= offset)) throw refusal();
      if (after) horizons.set(partition, number(after, 63n));
      previous = partition;
      return [partition, offset] as const;
    });
    return new Position(number(topicId, 64n), offsets, horizons);
  }

  /** Writes the text that {@link Position.parse} reads. */
  toString(): string {
    const offsets = Array.from(this.offsets, ([partition, offset]) => {
      const horizon = this.horizons.get(partition);
      return `${partition}=${offset}${horizon ? `~${horizon}` : ""}`;
    });
    return `${this.topicId}:${offsets.join(",")}`;
  }

  /** Makes `JSON.stringify` write the same text. */
  toJSON(): string {
    return this.toString();
  }
}

export function startPosition(start: Start): StartPosition {
  return create(StartPositionSchema, { position: place(start) });
}

function place(start: Start): StartPosition["position"] {
  if (start === "earliest") return { case: "boundary", value: Boundary.EARLIEST };
  if (start === "latest") return { case: "boundary", value: Boundary.LATEST };
  const { offset, timestampMs = Number.NaN }: { offset?: bigint; timestampMs?: number } = start;
  if (offset !== undefined) return { case: "offset", value: offset };
  if (!Number.isFinite(timestampMs)) {
    throw invalid('from must be "earliest", "latest", an offset, a time or a parsed Position');
  }
  return { case: "timestampMs", value: BigInt(Math.ceil(timestampMs)) };
}
