// The fields of JSON values, and their paths as a filter writes them. Numbers keep all their digits.

/** @typedef {string[]} Path */

const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const STRING = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'`;
const STEP = String.raw`\s*(?:\.\s*([A-Za-z_]\w*)\b(?!\s*\()|\[\s*(\d+|${STRING})\s*\])`;
const FOUND_MAX = 64;
const DEPTH_MAX = 6;
const NAME_LENGTH_MAX = 80;
const TEXT_LENGTH_MAX = 80;

/** @param {Path} path */
export function pathText(path) {
  const step = (/** @type {string} */ name) =>
    /^[A-Za-z_]\w*$/.test(name)
      ? `.${name}`
      : `[${/^\d+$/.test(name) ? name : JSON.stringify(name)}]`;
  return path.map(step).join("").replace(/^\./, "");
}

/** @param {string} steps @returns {Path} */
function stepsOf(steps) {
  return Array.from(steps.matchAll(new RegExp(STEP, "g")), ([, name, index]) => {
    if (name || /^\d/.test(index)) return name ?? index;
    try {
      return JSON.parse(index);
    } catch {
      return index.slice(1, -1).replace(/\\(.)/g, "$1");
    }
  });
}

/** Reads a text such as `items[0].sku`. @param {string} text */
export function parsePath(text) {
  const steps = text.startsWith("[") ? text : `.${text}`;
  if (new RegExp(`^(?:${STEP})+$`).test(steps)) return stepsOf(steps);
  throw new Error(`${text} is no field. Write it like customer.country, items[0].sku or ["a b"].`);
}

/** The fields of `value` that a filter names, in its order. @param {string} filter */
export function pathsInFilter(filter) {
  const uses = new RegExp(String.raw`${STRING}|//.*|(?<![\w.])value((?:${STEP})+)`, "g");
  return [...filter.matchAll(uses)].flatMap(([, steps]) => (steps ? [stepsOf(steps)] : []));
}

/** Gives names and strings the mark "s", and turns numbers into strings with the mark "n". @param {string} json */
function parseExactly(json) {
  try {
    // The pattern is quick only on valid JSON.
    JSON.parse(json);
    return JSON.parse(
      json.replace(TOKENS, (it) => (it[0] === '"' ? `"s${it.slice(1)}` : `"n${it}"`)),
    );
  } catch {
    return undefined;
  }
}

/** @param {any} node */
const isObject = (node) => node?.constructor === Object;

/** Compact JSON, piece by piece. @param {any} node @returns {Generator<string>} */
function* pieces(node) {
  if (typeof node === "string")
    yield node[0] === "n" ? node.slice(1) : JSON.stringify(node.slice(1));
  else if (Array.isArray(node) || isObject(node)) {
    const [open, close] = isObject(node) ? "{}" : "[]";
    yield open;
    let comma = "";
    for (const name in node) {
      yield isObject(node) ? `${comma}${JSON.stringify(name.slice(1))}:` : comma;
      yield* pieces(node[name]);
      comma = ",";
    }
    yield close;
  } else yield String(node);
}

/** @param {any} node */
function textOf(node) {
  // A mere slice would keep a long string in memory.
  const characters = [];
  for (const piece of typeof node === "string" ? [node.slice(1) || '""'] : pieces(node)) {
    for (const character of piece)
      if (characters.push(character) > TEXT_LENGTH_MAX) return `${characters.join("")}…`;
  }
  return characters.join("");
}

/**
 * The texts of the wanted fields and of the value's first fields, by `pathText`.
 * @param {string} json @param {Path[]} wanted
 * @param {Map<string, string>} jsonNames A filter may name a field as the .proto file does.
 */
export function fieldsOf(json, wanted, jsonNames = new Map()) {
  const root = parseExactly(json);
  /** @type {Map<string, string>} */
  const fields = new Map();
  /** @param {any} node @param {Path} path */
  function walk(node, path) {
    for (const marked in node) {
      if (fields.size >= FOUND_MAX) return;
      if (marked.length > NAME_LENGTH_MAX) continue;
      const [child, below] = [node[marked], [...path, marked.slice(1)]];
      if (isObject(child) && below.length < DEPTH_MAX) walk(child, below);
      else fields.set(pathText(below), textOf(child));
    }
  }
  if (isObject(root)) walk(root, []);
  /** @param {any} node @param {string} name */
  function childOf(node, name) {
    if (Array.isArray(node)) return node[Number(name)];
    if (!isObject(node)) return undefined;
    return node[`s${Object.hasOwn(node, `s${name}`) ? name : (jsonNames.get(name) ?? name)}`];
  }
  for (const path of wanted) {
    const node = path.reduce(childOf, root);
    if (node !== undefined) fields.set(pathText(path), textOf(node));
  }
  return fields;
}
