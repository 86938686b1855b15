import type { ConsumedRecord } from "../record.js";

/** A call takes only so many arguments. */
const CHUNK_BYTES = 8192;

/** The newest record of each present key. It has no I/O. */
export class Rows {
  readonly records = new Map<string, ConsumedRecord>();
  /** The keys of each partition in the order of their offsets, so that a trim needs no scan. */
  readonly #offsets: Map<string, bigint>[] = [];
  readonly #starts: bigint[] = [];

  get(key: Uint8Array): ConsumedRecord | undefined {
    return this.records.get(nameOf(key));
  }

  /** Takes the next record of a partition. */
  apply(record: ConsumedRecord): void {
    const { key, value, partition, offset } = record;
    if (key === undefined) return;
    const name = nameOf(key);
    const old = this.records.get(name);
    if (old) this.#offsets[old.partition]?.delete(name);
    // The news of a trim may overtake the records that were read before it.
    if (value === undefined || offset < (this.#starts[partition] ?? 0n)) {
      this.records.delete(name);
      return;
    }
    // Without copies, one record would keep its whole batch in memory.
    const headers = record.headers.map((it) => ({ key: it.key, value: new Uint8Array(it.value) }));
    const copies = { key: new Uint8Array(key), value: new Uint8Array(value), headers };
    this.records.set(name, { ...record, ...copies });
    this.#offsets[partition] ??= new Map();
    this.#offsets[partition].set(name, offset);
  }

  /** Drops the keys whose records are before the start of their partition. */
  trim(partition: number, start: bigint): void {
    const offsets = this.#offsets[partition];
    if (!offsets || start <= (this.#starts[partition] ?? 0n)) return;
    this.#starts[partition] = start;
    for (const [name, offset] of offsets) {
      if (offset >= start) break;
      offsets.delete(name);
      this.records.delete(name);
    }
  }
}

/** Gives each byte a character, since a Map compares arrays by identity and keys may be binary. */
function nameOf(key: Uint8Array): string {
  let name = "";
  for (let at = 0; at < key.length; at += CHUNK_BYTES) {
    name += Reflect.apply(String.fromCharCode, undefined, key.subarray(at, at + CHUNK_BYTES));
  }
  return name;
}
