// Lets the broker convert the values of typed topics to ProtoJSON.

import { call, may, RpcError, sleep, toBase64 } from "../kit.js";

const CALL_VALUES_MAX = 2000;
const CALL_LENGTH_MAX = 1 << 20;
const GATHER_MS = 50;
const QUOTA_WAIT_MS = 500;
const NO_SCHEMA = ["not_found", "permission_denied", "invalid_argument"];

/** @typedef {(records: Decoded[], signal: AbortSignal) => Promise<void>} Decoder */

/** Adds `json` or `error` to records. A dead letter has the type of its source. @returns {Decoder} */
export function decoder(topic = "") {
  const untyped = new Set();
  /** @param {Decoded} record */
  const sourceOf = ({ headers = [] }) =>
    topic.endsWith(".dlq")
      ? atob(headers.findLast((it) => it.key === "kelda-dlq-topic")?.value ?? "")
      : topic;
  return async (records, signal) => {
    const withValue = records.filter((it) => it.value !== undefined);
    for (const [source, group] of Map.groupBy(withValue, sourceOf)) {
      if (!source || untyped.has(source) || !may("describe", "topic", source)) continue;
      await decode(source, group, signal).catch((error) => {
        if (!NO_SCHEMA.includes(error.code)) throw error;
        untyped.add(source);
      });
    }
  };
}

/** @param {string} topic @param {Decoded[]} rest @param {AbortSignal} signal */
async function decode(topic, rest, signal) {
  while (rest.length) {
    const values = rest.slice(0, CALL_VALUES_MAX).map((it) => it.value ?? "");
    try {
      const answer = await call("SchemaService/DecodeValues", { topic, values }, { signal });
      for (const { json, error } of answer.values ?? [{}])
        Object.assign(rest.shift() ?? {}, { json: json && toBase64(json), error });
    } catch (error) {
      // A search that began its round anew would meet the quota at the same place each time.
      if (!(error instanceof RpcError && error.reason === "QUOTA_EXCEEDED")) throw error;
      await sleep(QUOTA_WAIT_MS, signal);
    }
  }
}

/**
 * Decodes the records of a stream. Small messages share a call.
 * @param {AsyncGenerator<v1.ConsumeResponseJson, void>} messages
 * @param {Decoder} decodeAll @param {AbortSignal} signal
 */
export async function* decoding(messages, decodeAll, signal) {
  let next = messages.next();
  for (;;) {
    let item = await next;
    if (item.done) return;
    const [gathered, timeout] = [[item.value], sleep(GATHER_MS)];
    for (let length = 0; ; gathered.push(item.value)) {
      length += JSON.stringify(item.value).length;
      next = messages.next();
      // An error comes after the messages before it.
      const ready = await Promise.race([timeout, next.catch(() => {})]);
      if (!ready || ready.done || length > CALL_LENGTH_MAX) break;
      item = ready;
    }
    await decodeAll(gathered.flatMap(recordsOf), signal);
    yield* gathered;
  }
}

/** @param {v1.ConsumeResponseJson} message */
const recordsOf = ({ records }) => records?.records?.map((it) => it.record ?? {}) ?? [];
