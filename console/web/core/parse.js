// Reads ProtoJSON's strings and what people type.

/** @type {Record<string, number>} */
const MS = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5, w: 6048e5 };

/** @param {Numeric} [value] */
export const big = (value) => BigInt(value ?? 0);

/** Milliseconds of a text such as "1h 30m". @param {string} text */
export function parseDuration(text) {
  let total = 0n;
  const rest = text.replace(
    /(\d+(?:\.\d+)?)\s*(ms|(?:sec|min|hour|day|week)(?:ond|ute)?s?|[smhdw])/g,
    (_, number, unit) => {
      total += times(number, BigInt(MS[unit] ?? MS[unit[0]]));
      return "";
    },
  );
  if (text.trim() === "0" || (text.trim() && !rest.trim())) return total;
  throw new Error(`"${text}" is not a duration. Write it like 30s, 12h or 7d.`);
}

/** Bytes of a text such as "1.5 GiB". @param {string} text */
export function parseBytes(text) {
  const match = /^(\d+(?:\.\d+)?)\s*(?:([kmgtp])(i)?)?b?$/.exec(text.trim().toLowerCase());
  if (!match) throw new Error(`"${text}" is not a size. Write it like 512KiB or 10GB.`);
  const [, number, prefix = " ", binary] = match;
  return times(number, (binary ? 1024n : 1000n) ** BigInt(" kmgtp".indexOf(prefix)));
}

/** @param {string} decimal @param {bigint} unit */
function times(decimal, unit) {
  const [whole, fraction = ""] = decimal.split(".");
  return (BigInt(whole + fraction) * unit) / 10n ** BigInt(fraction.length);
}

export function fromBase64(text = "") {
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

/** @param {Uint8Array | string} data */
export function toBase64(data) {
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  let binary = "";
  // In slices, because a call takes only so many arguments.
  for (let start = 0; start < bytes.length; start += 8192) {
    binary += String.fromCharCode(...bytes.subarray(start, start + 8192));
  }
  return btoa(binary);
}
