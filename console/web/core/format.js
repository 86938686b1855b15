// Numbers and times as text. An absent number is 0, as in ProtoJSON.

const EXACT = new Intl.NumberFormat("en-US");
const SHORT = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const SIZES = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
const SPANS = Object.entries({ d: 864e5, h: 36e5, min: 6e4, s: 1e3 });

/** Never rounds an integer. @param {Numeric} value */
export const count = (value = 0) => EXACT.format(typeof value === "string" ? BigInt(value) : value);

/** @param {Numeric} value */
export const compact = (value = 0) => SHORT.format(Math.round(Number(value) * 100) / 100);

/** @param {Numeric} value */
export const rate = (value = 0) => `${compact(value)}/s`;

/** @param {Numeric} value */
export const byteRate = (value = 0) => `${bytes(value)}/s`;

/** @param {Numeric | undefined} value @param {string} one */
export const plural = (value, one, many = `${one}s`) =>
  `${count(value)} ${Number(value) === 1 ? one : many}`;

/** @param {Numeric} value */
export function bytes(value = 0) {
  const power = Math.floor(Math.log2(Math.max(1, Number(value))) / 10);
  const scaled = Number(value) / 1024 ** power;
  return `${Number(scaled.toFixed(power && scaled < 100 ? 1 : 0))} ${SIZES[power]}`;
}

/** @param {Numeric} ms */
export function duration(ms = 0) {
  const [unit, size] = SPANS.find(([, size]) => Number(ms) >= size) ?? ["ms", 1];
  const scaled = Number(ms) / size;
  return `${count(Number(scaled.toFixed(scaled < 1 ? 2 : scaled < 100 ? 1 : 0)))} ${unit}`;
}

/** Local time. Producers may set any number, which is then shown as it is. @param {Numeric} ms */
export function time(ms = 0) {
  const local = new Date(Number(ms) - new Date(Number(ms)).getTimezoneOffset() * 6e4);
  return Number.isNaN(local.getTime())
    ? `${ms} ms`
    : local.toISOString().replace("T", " ").slice(0, -5);
}

/** @param {Numeric} ms */
export function ago(ms = 0) {
  const age = Date.now() - Number(ms);
  const span = SPANS.find(([, size]) => Math.abs(age) >= size);
  if (!span) return "now";
  const text = `${count(Math.round(Math.abs(age) / span[1]))} ${span[0]}`;
  return age > 0 ? `${text} ago` : `in ${text}`;
}

/** An enum's value in words. @param {string | undefined} value @param {string} prefix */
export const label = (value, prefix) =>
  String(value ?? "")
    .replace(prefix, "")
    .replaceAll("_", " ")
    .toLowerCase();
