import { check, whole } from "../check/options.js";
import { BYTES } from "../check/record.js";
import { type Bytes, toBytes } from "../record.js";

const COUNT = whole(1, Number.MAX_SAFE_INTEGER);
const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;

/** Returns the partition of a key, as the broker and Kafka's default partitioner compute it. */
export function partitionForKey(key: Bytes, partitionCount: number): number {
  check("key", key, BYTES);
  check("partitionCount", partitionCount, COUNT);
  return (murmur2(toBytes(key)) & 0x7fffffff) % partitionCount;
}

function murmur2(key: Uint8Array): number {
  // Little-endian; the bytes after the end count as 0.
  const word = (at: number) =>
    (key[at] ?? 0) |
    ((key[at + 1] ?? 0) << 8) |
    ((key[at + 2] ?? 0) << 16) |
    ((key[at + 3] ?? 0) << 24);
  let hash = SEED ^ key.length;
  let at = 0;
  for (; at + 4 <= key.length; at += 4) {
    const mixed = Math.imul(word(at), MULTIPLIER);
    hash = Math.imul(hash, MULTIPLIER) ^ Math.imul(mixed ^ (mixed >>> 24), MULTIPLIER);
  }
  if (at < key.length) hash = Math.imul(hash ^ word(at), MULTIPLIER);
  hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER);
  return hash ^ (hash >>> 15);
}
