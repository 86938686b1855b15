// Plain JavaScript may pass anything, and a misspelled option would be ignored in silence.

import { invalid } from "../errors.js";

/** A description for the error, and a test. */
export type Rule = readonly [expected: string, accepts: (value: unknown) => boolean];

/** The compiler demands a rule for each new option. */
export type Rules<T> = Record<keyof T, Rule>;

export const TEXT: Rule = ["a string", (it) => typeof it === "string"];
export const BOOLEAN: Rule = ["true or false", (it) => typeof it === "boolean"];
export const NUMBER: Rule = ["a number", (it) => typeof it === "number" && !Number.isNaN(it)];
export const OBJECT: Rule = ["an object with named properties", (it) => kindOf(it) === "Object"];
export const PARTITION = whole(0, 2 ** 31 - 1);
/** The call of a generator returns before its body has run. */
export const FUNCTION: Rule = [
  "a plain or async function",
  (it) => typeof it === "function" && !kindOf(it).endsWith("GeneratorFunction"),
];
export const SIGNAL: Rule = ["an AbortSignal", (it) => "aborted" in Object(it)];
export const CALL_RULES = { signal: SIGNAL, timeoutMs: NUMBER };

export function atLeast(least: number): Rule {
  return [`a number of at least ${least}`, (it) => typeof it === "number" && it >= least];
}

export function whole(least: number, most: number): Rule {
  const accepts = (it: unknown) =>
    Number.isInteger(it) && Number(it) >= least && Number(it) <= most;
  return [`a whole number from ${least} to ${most}`, accepts];
}

export function oneOf(values: readonly unknown[]): Rule {
  return [`one of ${values.join(", ")}`, (it) => values.includes(it)];
}

export function arrayOf([expected, accepts]: Rule): Rule {
  return [
    `an array, with ${expected} as each item`,
    (it) => Array.isArray(it) && it.every(accepts),
  ];
}

export function either(first: Rule, second: Rule): Rule {
  return [`${first[0]}, or ${second[0]}`, (it) => first[1](it) || second[1](it)];
}

/** Unlike `instanceof`, it also knows the objects of another realm, as under Jest. */
export function kindOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice(8, -1);
}

export function check(name: string, value: unknown, [expected, accepts]: Rule): void {
  if (accepts(value)) return;
  // A text may be a token or a payload, so the error does not quote it.
  const given = typeof value === "number" ? value : `a value of type ${kindOf(value)}`;
  throw invalid(`${name} must be ${expected}; got ${given}`);
}

export function unknownName(owner: string, name: string, known: Iterable<string>): Error {
  return invalid(`unknown property "${name}" in ${owner}; use ${[...known].join(", ")}`);
}

/** Returns a copy of the options without those that are `null` or `undefined`. */
export function checked<T extends object>(owner: string, options: T, rules: Rules<T>): T {
  check(owner, options, OBJECT);
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || Object.hasOwn(rules, name)) continue;
    // One CallOptions for all calls type-checks, also where only its signal counts.
    if (name === "timeoutMs" && "signal" in options) continue;
    throw unknownName(owner, name, Object.keys(rules));
  }
  const copy = {} as T;
  for (const name in rules) {
    const value = options[name];
    if (value === undefined || value === null) continue;
    check(name, value, rules[name]);
    copy[name] = value;
  }
  return copy;
}
