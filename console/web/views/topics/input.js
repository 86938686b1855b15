// Between forms, requests and command lines.

/** A name and its flags. A name that looks like a flag goes last. @param {string} name @param {Word[]} flags */
export const operand = (name, ...flags) =>
  name.startsWith("-") ? [flags, "--", name] : [name, flags];

/** A flag, or nothing for an empty value. @param {string} name @param {string} [value] */
export function flag(name, value) {
  if (!value) return [];
  return value.startsWith("-") ? [`--${name}=${value}`] : [`--${name}`, value];
}

/** A whole number, also with the separators that tables show. @param {string} text @param {string} what */
export function parseWhole(text, what) {
  if (/^(\d+|\d{1,3}([,_ ]\d{3})+)$/.test(text.trim())) {
    const number = BigInt(text.replace(/\D/g, ""));
    if (number < 2n ** 63n) return number;
  }
  throw new Error(`Give the ${what} as a whole number, such as 12.`);
}

/** No partition for an empty text, otherwise one. @param {string} text */
export const parsePartitions = (text) =>
  text.trim() ? [Number(parseWhole(text, "partition"))] : [];

/** @param {string} text Local time, unless it names a zone. */
export function parseTime(text) {
  const time = new Date(text);
  if (!(time.getTime() >= 0)) throw new Error("Give a date and a time, in 1970 or later.");
  return time;
}

/** Writes amounts in the largest unit that loses nothing. @param {Record<string, number>} units */
const exactly = (units) => (/** @type {bigint} */ amount) => {
  const all = Object.entries(units);
  const [unit, size] = all.findLast(([, size]) => amount && amount % BigInt(size) === 0n) ?? all[0];
  return `${amount / BigInt(size)}${unit}`;
};
export const exactDuration = exactly({ ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 });
export const exactBytes = exactly({
  B: 1,
  kB: 1e3,
  KiB: 2 ** 10,
  MB: 1e6,
  MiB: 2 ** 20,
  GB: 1e9,
  GiB: 2 ** 30,
});
