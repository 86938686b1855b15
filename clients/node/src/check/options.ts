// Plain JavaScript may pass anything, and a misspelled option would be ignored in silence.

import { invalid } from "../errors.js";
import { isMistaken, unknownName, warnOfName } from "./names.js";

/** A description for the error, and a test. */
export type Rule = readonly [expected: string, accepts: (value: unknown) => boolean];

/** The compiler demands a rule for each new option. */
export type Rules<T> = Record<keyof T, Rule>;

export const TEXT: Rule = ["a string", (it) => typeof it === "string"];
export const BOOLEAN: Rule = ["true or false", (it) => typeof it === "boolean"];
export const NUMBER: Rule = ["a number", (it) => typeof it === "number" && !Number.isNaN(it)];
export const OBJECT: Rule = [
  "an object with named properties",
  (it) => /^(Object|Module)$/.test(kindOf(it)),
];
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

/**
 * Returns a copy of the known options that are set. `misplaced` has names that belong to another
 * argument, which lacks them.
 */
export function checked<T extends object>(
  owner: string,
  options: T,
  rules: Rules<T>,
  misplaced: () => string[] = () => [],
): T {
  check(owner, options, OBJECT);
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || value === null || Object.hasOwn(rules, name)) continue;
    // One CallOptions for all calls type-checks, also where only its signal counts.
    if (name === "timeoutMs" && "signal" in options) continue;
    const known = Object.keys(rules);
    if (isMistaken(name, value, [...unsetIn(options, known), ...misplaced()])) {
      throw unknownName(owner, name, known);
    }
    warnOfName(owner, name);
  }
  const copy = {} as T;
  for (const name in rules) {
    const value = converted(options[name], rules[name]);
    if (value === undefined || value === null) continue;
    check(name, value, rules[name]);
    copy[name] = value as T[typeof name];
  }
  return copy;
}

/** As {@link checked}, for a call that has never ignored a property. */
export function strictlyChecked<T extends object>(owner: string, options: T, rules: Rules<T>): T {
  return checked(owner, options, rules, () => Object.keys(options));
}

export function unsetIn(given: object, names: readonly string[]): string[] {
  return names.filter((name) => Reflect.get(given, name) === undefined);
}

/** Takes the forms that have one meaning, as from `process.env` or `condition && option`. */
export function converted(value: unknown, [, accepts]: Rule): unknown {
  if (value === undefined || value === null || accepts(value)) return value;
  if (value === false || value === "") return undefined;
  const forms = [numberOf(value)];
  if (value === 0) forms.push(false);
  if (value === 1 || value === "1" || value === "true") forms.push(true);
  if (Array.isArray(value)) forms.push(value.map(numberOf));
  else if (/^Set$|Iterator$/.test(kindOf(value))) forms.push([...(value as Iterable<unknown>)]);
  return forms.find(accepts) ?? value;
}

function numberOf(value: unknown): unknown {
  return typeof value === "string" && value.trim() !== "" ? Number(value) : value;
}
