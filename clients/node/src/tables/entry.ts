import { check } from "../check/options.js";
import { BYTES, WHOLE } from "../check/record.js";
import { present } from "../errors.js";
import type { KeyEntry } from "../gen/kelda/v1/table_service_pb.js";
import { type Bytes, type Header, toBytes } from "../record.js";

/** A record of a key. {@link readText}, {@link readJson} and {@link readProtobuf} decode its value. */
export interface Entry {
  /** The key. */
  key: Uint8Array;
  /** The value, unless the key was deleted. */
  value: Uint8Array | undefined;
  /** Its offset. The revisions of a key rise, but are not consecutive; `0n` is one. */
  revision: bigint;
  /** The partition of the key. */
  partition: number;
  /** The headers. */
  headers: Header[];
  /** The producer's timestamp, otherwise the time of the append. In milliseconds since 1970. */
  timestampMs: number;
  /** When its time to live ends, if it has one. */
  expireTimeMs: number | undefined;
  /** Whether it is the deletion that has ended a time to live. */
  expired: boolean;
}

export function toEntry(wire: KeyEntry): Entry {
  return {
    key: wire.key,
    value: wire.value,
    revision: present(wire.revision),
    partition: wire.partition,
    headers: wire.headers.map(({ key, value }) => ({ key, value })),
    timestampMs: Number(wire.timestampMs),
    expireTimeMs: wire.expireTimeMs === undefined ? undefined : Number(wire.expireTimeMs),
    expired: wire.expired,
  };
}

export function checkedBytes(name: string, bytes: Bytes): Uint8Array {
  check(name, bytes, BYTES);
  check(name, bytes, WHOLE);
  return toBytes(bytes);
}
