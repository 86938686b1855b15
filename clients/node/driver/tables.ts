// The driver's operations for tables.

import type { Client, Entry, Table, WatchEvent } from "@kelda/client";
import { bytes, newRecord } from "./json.js";
import { get, type Request } from "./request.js";

const tables = new Map<string, Table>();
const watches = new Map<string, { events: AsyncIterator<WatchEvent>; end: AbortController }>();

const optionalBytes = (text?: string) => (text === undefined ? undefined : bytes(text));
const revision = (number?: number) => (number === undefined ? undefined : BigInt(number));

function condition({ if_revision, if_absent, if_present }: Request) {
  const given = if_revision === undefined ? {} : { ifRevision: BigInt(if_revision) };
  return { ...given, ifAbsent: if_absent, ifPresent: if_present };
}

async function collect(source: AsyncIterable<Entry>) {
  const entries = [];
  for await (const entry of source) entries.push(entry);
  return { entries };
}

export function closeTableOrWatch(name: string): void {
  tables.get(name)?.close();
  watches.get(name)?.end.abort();
}

export const tableOperations: Record<string, (request: Request, client: Client) => unknown> = {
  kv_get: async ({ topic, key }, client) => ({ entry: await client.kv(topic).get(bytes(key)) }),
  async kv_put(request, client) {
    const { key = "", value = "", headers } = newRecord(request);
    const options = { ...condition(request), headers, ttlMs: request.ttl_ms };
    return { revision: await client.kv(request.topic).put(key, value, options) };
  },
  kv_delete: async (request, client) => ({
    revision: await client.kv(request.topic).delete(bytes(request.key), condition(request)),
  }),
  kv_list: ({ topic, prefix }, client) => collect(client.kv(topic).list(optionalBytes(prefix))),
  kv_revisions: ({ topic, key, after }, client) =>
    collect(client.kv(topic).revisions(bytes(key), { after: revision(after) })),
  watch({ name, topic, key, prefix }, client) {
    const end = new AbortController();
    const options = { key: optionalBytes(key), prefix: optionalBytes(prefix), signal: end.signal };
    watches.set(name, { events: client.kv(topic).watch(options), end });
  },
  async watch_next({ name }) {
    const { events, end } = get(watches, name);
    try {
      const { done, value } = await events.next();
      if (done) return {};
      return value.type === "entry" ? { entry: value.entry } : { current: true };
    } catch (error) {
      if (error === end.signal.reason) return {};
      throw error;
    }
  },
  async table({ name, topic }, client) {
    tables.set(name, await client.table(topic));
  },
  table_sync: ({ name }) => get(tables, name).sync(),
  table_state({ name, key }) {
    const table = get(tables, name);
    const value = key === undefined ? undefined : table.get(bytes(key))?.value;
    return { current: table.isCurrent, size: table.size, entries: [...table], value };
  },
  async compact_topic({ topic }, client) {
    await client.admin.topics.compact({ topic });
  },
  describe_table: async ({ topic }, client) => ({
    partitions: (await client.admin.topics.describeTable({ topic })).partitions.map((it) => ({
      compacting: it.compacting,
      compacted_offset: it.compactedOffset,
      tombstone_horizon: it.tombstoneHorizon,
    })),
  }),
};
