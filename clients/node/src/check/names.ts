// Unknown properties. Programs pass rows and shared settings with more properties than a call needs,
// so a call refuses only a name whose loss would change its result.

import { invalid } from "../errors.js";

/** Names may come from data, so their number needs a limit. */
const WARNINGS_MAX = 100;
/** Shorter words that differ by a letter are often unrelated. */
const TYPO_LENGTH_MIN = 5;

/** The stems of other libraries' names, and ours for them. */
const SYNONYMS = new Map([
  ["ssl", "tls"],
  ["start", "from"],
  ["frombeginning", "from"],
  ["retrie", "attemptsMax"],
  ["replica", "replicationFactor"],
  ["startswith", "prefix"],
  ["before", "endOffset"],
  ["offset", "endOffset"],
  ["delay", "deliverAtMs"],
  ["dry", "dryRun"],
  ["preview", "dryRun"],
]);

const warned = new Set<string>();

export function unknownName(owner: string, name: string, known: readonly string[]): Error {
  return invalid(`unknown property "${name}" in ${owner}; use ${known.join(", ")}`);
}

/** It uses the console, since `packBatch` and a browser have no logger. */
export function warnOfName(owner: string, name: string): void {
  const line = `kelda: unknown property "${name}" in ${owner} is ignored`;
  if (warned.size >= WARNINGS_MAX || warned.has(line)) return;
  warned.add(line);
  console.warn(line);
}

/** Whether an unknown property was meant to set one of `unset` to more than its default. */
export function isMistaken(name: string, value: unknown, unset: readonly string[]): boolean {
  const flagDefault = name === "fromBeginning";
  if (value === flagDefault) return false;
  const stem = stemOf(name);
  return unset.some(
    (it) =>
      it === SYNONYMS.get(stem) ||
      stemOf(it) === stem ||
      isTypo(name.toLowerCase(), it.toLowerCase()),
  );
}

/** Drops case, separators, units and the plural. */
function stemOf(name: string): string {
  return name
    .toLowerCase()
    .replace(/[_-]/g, "")
    .replace(/^(max|num)|(ms|millis|seconds|secs?|bytes|size|records|count|file|s?max|s)$/g, "");
}

/** Whether one letter is added, lost, replaced, or swapped with its neighbour. */
function isTypo(given: string, known: string): boolean {
  if (known.length < TYPO_LENGTH_MIN) return false;
  let same = 0;
  while (same < known.length && given[same] === known[same]) same++;
  const [rest, wanted] = [given.slice(same), known.slice(same)];
  return (
    rest.slice(1) === wanted ||
    rest === wanted.slice(1) ||
    rest.slice(1) === wanted.slice(1) ||
    rest.charAt(1) + rest.charAt(0) + rest.slice(2) === wanted
  );
}
