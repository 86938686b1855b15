// These functions tell the size of a frame's content before it is decompressed: the library for LZ4
// allocates whatever a frame asks for. They throw for a frame that is cut short.

/** Returns the size that a Zstandard frame claims, if it claims one (RFC 8878, 3.1.1.1). */
export function zstdContentSize(frame: Buffer): number | undefined {
  if (frame.readUInt32LE(0) !== 0xfd2fb528) throw new Error("no Zstandard frame");
  const descriptor = frame.readUInt8(4);
  const isSingleSegment = (descriptor & 0x20) !== 0;
  const dictionaryIdBytes = (1 << (descriptor & 3)) >> 1;
  const at = (isSingleSegment ? 5 : 6) + dictionaryIdBytes;
  switch (descriptor >> 6) {
    case 0:
      return isSingleSegment ? frame.readUInt8(at) : undefined;
    case 1:
      return frame.readUInt16LE(at) + 256;
    case 2:
      return frame.readUInt32LE(at);
    default:
      return Number(frame.readBigUInt64LE(at));
  }
}

/** Adds up the lengths in an LZ4 frame. Nothing may follow the frame. */
export function lz4ContentSize(frame: Buffer): number {
  if (frame.readUInt32LE(0) !== 0x184d2204) throw new Error("no LZ4 frame");
  const flags = frame.readUInt8(4);
  const optional = (flag: number, bytes: number) => (flags & flag ? bytes : 0);
  // Magic number, descriptor and its checksum; content size; dictionary id.
  let at = 7 + optional(0x08, 8) + optional(0x01, 4);
  let size = 0;
  for (let header = frame.readUInt32LE(at); header !== 0; header = frame.readUInt32LE(at)) {
    const length = header & 0x7fffffff;
    const isStored = header !== length;
    size += isStored ? length : lz4BlockSize(frame.subarray(at + 4, at + 4 + length));
    at += 4 + length + optional(0x10, 4);
  }
  if (at + 4 + optional(0x04, 4) !== frame.length) throw new Error("not exactly one LZ4 frame");
  return size;
}

function lz4BlockSize(block: Buffer): number {
  let at = 0;
  const extended = (nibble: number) => {
    let length = nibble;
    for (let more = nibble === 15; more;) {
      const byte = block.readUInt8(at++);
      length += byte;
      more = byte === 255;
    }
    return length;
  };
  let size = 0;
  while (at < block.length) {
    const token = block.readUInt8(at++);
    const literals = extended(token >> 4);
    size += literals;
    at += literals;
    // The last sequence has no match.
    if (at >= block.length) break;
    at += 2;
    size += extended(token & 15) + 4;
  }
  return size;
}
