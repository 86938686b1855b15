// Reads a topic without a consumer group, so nothing is leased or committed.

import { big, call, h, link, RpcError, stream } from "../../kit.js";
import { sizeOf } from "../../values/bytes.js";
import { decoding } from "../../values/typed.js";
import { clamp, PAGE_RECORDS } from "./merge.js";

/**
 * @typedef {import("./merge.js").Range} Range
 * @typedef {Range & {damaged: boolean}} Gap
 * @typedef {ReturnType<typeof toRow>} Row
 * @typedef {object} Source
 * @property {string} topic
 * @property {string} [topicId]
 * @property {boolean} [isCompacted]
 * @property {number[]} partitions None: all.
 * @property {import("./match.js").Match} [match]
 * @property {string} [filter] CEL, for the broker.
 * @property {import("../../values/typed.js").Decoder} [decode]
 * @property {(record: Decoded) => Map<string, string>} [pick] The fields for the columns.
 * @property {number} [rowLengthMax] A row keeps only the start of a record with more base64.
 */

const GAPS_MAX = 1000;

/** @param {Source} source */
export const searches = (source) => Boolean(source.match || source.filter);

/** About the length of a record's JSON. @param {Decoded} record */
export function lengthOf({ key = "", value = "", json = "", headers = [] }) {
  const add = (sum = 0, { key = "", value = "" }) => sum + key.length + value.length;
  return headers.reduce(add, key.length + value.length + json.length);
}

/** @param {Source} source @param {number} partition @param {{offset?: string, record?: Decoded}} consumed */
export function toRow({ rowLengthMax = 4096, pick }, partition, { offset, record = {} }) {
  const isCut = lengthOf(record) > rowLengthMax;
  /** A mere slice would keep the whole string in memory. @param {string} [base64] */
  const start = (base64) => base64 && btoa(atob(base64.slice(0, 400)));
  const { key, value, json, error, timestampMs } = record;
  /** @type {Decoded} */
  const kept = isCut
    ? { key: start(key), value: start(value), json: start(json), error, timestampMs }
    : record;
  return {
    partition,
    offset: big(offset),
    time: Number(timestampMs ?? 0),
    size: sizeOf(value),
    isCut,
    record: kept,
    // Those of a whole record can wait until it is shown.
    fields: isCut ? pick?.(record) : undefined,
  };
}

/** @param {Source} source @param {{partition: number, offset: bigint} & Partial<Row>} row @param {AbortSignal} signal */
export async function wholeRecord(
  { topic, topicId, decode },
  { partition, offset, record, isCut },
  signal,
) {
  if (record && !isCut) return record;
  const request = { topic, topicId, partition, offset: String(offset) };
  const whole = (await call("ConsumeService/GetRecord", request, { signal })).record?.record ?? {};
  await decode?.([whole], signal);
  return whole;
}

/** @param {Source} source @param {v1.ConsumeRequestJson} request @param {AbortSignal} signal */
export async function* consume({ topic, topicId, filter, decode }, request, signal) {
  // Decoding reads ahead, so leaving the loop would not end the stream.
  const left = new AbortController();
  const messages = stream(
    "ConsumeService/Consume",
    {
      topic,
      topicId,
      filter,
      skipDamaged: true,
      onOutOfRange: "OUT_OF_RANGE_POLICY_EARLIEST",
      messageBytesMax: 65_536,
      ...request,
    },
    { signal: AbortSignal.any([signal, left.signal]) },
  );
  try {
    for await (const message of decode ? decoding(messages, decode, signal) : messages) {
      if (filter && message.started && !message.started.filtered)
        throw new RpcError({ code: "unimplemented", message: "this node has no filters" });
      yield message;
    }
  } catch (error) {
    if (filter && error instanceof RpcError) error.place = () => placeOf(error, filter);
    throw error;
  } finally {
    left.abort();
  }
}

/** @param {RpcError} error @param {string} filter */
function placeOf({ reason, metadata: { line, column, topic, partition, offset } }, filter) {
  if (reason === "FILTER_FAILED")
    return h("p", link("Open this record", ["records", topic], { partition, offset }));
  if (reason !== "INVALID_FILTER") return undefined;
  const before = [...(filter.split("\n")[Number(line) - 1] ?? "")];
  const after = before.splice(Number(column) - 1).join("");
  const [word] = /^(\w+|.?)/u.exec(after) ?? [""];
  return h("p.mono.wrap", before.join(""), h("mark", word || "…"), after.slice(word.length));
}

/**
 * The offsets from a position to the end of each partition.
 * @param {Source} source @param {v1.StartPositionJson} start @param {AbortSignal} signal
 * @returns {Promise<Range[]>}
 */
export async function findRanges(source, start, signal) {
  const { topic, topicId, partitions } = source;
  if (start.timestampMs) {
    // ListOffsets fails if the time lies among damaged records.
    const request = { start, partitions: partitions.map((partition) => ({ partition })) };
    for await (const { started } of consume(source, request, signal)) {
      return (started?.positions ?? []).map((it) => ({
        partition: it.partition ?? 0,
        from: big(it.nextOffset),
        to: big(it.endOffset),
      }));
    }
  }
  const { offsets = [] } = await call(
    "TopicService/ListOffsets",
    { topic, topicId, partitions, position: { boundary: "BOUNDARY_LATEST" } },
    { signal },
  );
  return offsets.map(({ partition = 0, logStartOffset, endOffset }) => {
    const to = big(endOffset);
    return { partition, from: clamp(big(start.offset), { from: big(logStartOffset), to }), to };
  });
}

/**
 * Reads windows of any number of partitions in one call. Returns nothing if they have more than `recordsMax` records.
 * @param {Source} source @param {Range[]} ranges
 * @param {{backward: boolean, gaps: Gap[], recordsMax: number, signal: AbortSignal}} options
 */
export async function readWindows(source, ranges, { backward, gaps, recordsMax, signal }) {
  // A filter hides how many records a window has.
  const count = source.filter ? Infinity : 0;
  let recordsLeft = recordsMax;
  /** @type {Map<number, Range & {rows: Row[], time?: number, count: number}>} */
  const windows = new Map(ranges.map((it) => [it.partition, { ...it, rows: [], count }]));
  const partitions = ranges.map(({ partition, from, to }) => ({
    partition,
    start: { offset: String(from) },
    endOffset: String(to),
  }));
  for await (const { records: batch, gap } of consume(source, { partitions }, signal)) {
    const window = windows.get((batch ?? gap)?.partition ?? 0);
    if (!window) continue;
    if (gap) {
      const whole = await widen(source, toGap(gap), signal);
      addGap(gaps, whole);
      // Records are deleted from the start, so none is left before those.
      if (!whole.damaged) window.from = 0n;
      if (whole.from < window.from) window.from = whole.from;
      if (whole.to > window.to) window.to = whole.to;
    }
    for (const consumed of batch?.records ?? []) {
      if (--recordsLeft < 0) return undefined;
      window.count += 1;
      const { record = {} } = consumed;
      if (!backward || window.time === undefined) window.time = Number(record.timestampMs ?? 0);
      if (source.match?.(record) === false) continue;
      // A page needs no more than its own rows and the first of the next page.
      if (window.rows.push(toRow(source, window.partition, consumed)) > PAGE_RECORDS + 1) {
        window.rows.splice(backward ? 0 : -1, 1);
      }
    }
  }
  return [...windows.values()];
}

/**
 * A stream names only the damage within its window, but a recovery leaves more than windows could cross.
 * @param {Source} source @param {Gap} gap @param {AbortSignal} signal
 */
async function widen(source, gap, signal) {
  try {
    if (gap.damaged)
      await wholeRecord(source, { partition: gap.partition, offset: gap.from }, signal);
  } catch (error) {
    if (error instanceof RpcError && error.metadata.to_offset) {
      return { ...gap, from: big(error.metadata.from_offset), to: big(error.metadata.to_offset) };
    }
  }
  return gap;
}

/** @param {v1.ConsumeGapJson} gap @returns {Gap} */
export function toGap({ partition = 0, fromOffset, toOffset, damaged = false }) {
  return { partition, from: big(fromOffset), to: big(toOffset), damaged };
}

/** @param {Gap[]} gaps @param {Gap} gap */
export function addGap(gaps, gap) {
  const isKnown = gaps.some((it) => it.partition === gap.partition && it.from === gap.from);
  if (!isKnown && gap.from < gap.to && gaps.length < GAPS_MAX) gaps.push(gap);
}
