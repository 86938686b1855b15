// Reads the names in a google.protobuf.FileDescriptorSet.

import { fields } from "./protobuf.js";

const DEPTH_MAX = 32;
const FILE = { package: 2, messages: 4 };
const MESSAGE = { name: 1, fields: 2, nested: 3, options: 7 };
const FIELD = { name: 1, jsonName: 10 };
const [FILES, MAP_ENTRY] = [1, 7];

/** The contents of all fields of one number. @param {Uint8Array} bytes @param {number} number */
const all = (bytes, number) =>
  [...fields(bytes)].flatMap((it) =>
    it.number === number ? [bytes.subarray(it.start, it.end)] : [],
  );

/** @param {Uint8Array} bytes @param {number} number */
const text = (bytes, number) => new TextDecoder().decode(all(bytes, number).at(-1));

/**
 * Its messages, those of the last file first, and the JSON names of their fields. Throws for other bytes.
 * @param {Uint8Array} set
 */
export function namesOf(set) {
  /** @type {string[]} */
  const messages = [];
  /** @type {Map<string, string>} */
  const jsonNames = new Map();
  /** @param {Uint8Array} message @param {string} scope */
  function add(message, scope, depth = 0) {
    const isEntry = all(message, MESSAGE.options).some((it) => all(it, MAP_ENTRY)[0]?.[0]);
    if (isEntry || depth > DEPTH_MAX) return;
    const name = `${scope}${text(message, MESSAGE.name)}`;
    messages.push(name);
    for (const field of all(message, MESSAGE.fields)) {
      const own = text(field, FIELD.name);
      const camel = own.replace(/_+(.?)/g, (_, letter) => letter.toUpperCase());
      jsonNames.set(own, text(field, FIELD.jsonName) || camel);
    }
    for (const nested of all(message, MESSAGE.nested)) add(nested, `${name}.`, depth + 1);
  }
  for (const file of all(set, FILES).reverse()) {
    const scope = text(file, FILE.package);
    for (const message of all(file, FILE.messages)) add(message, scope && `${scope}.`);
  }
  return { messages, jsonNames };
}
