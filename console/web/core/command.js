// Command lines that are safe to paste into a POSIX shell.

import { session } from "./session.js";

/** @param {string} word */
export function quote(word) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word;
  // A terminal acts on pasted control characters even inside quotes, and a reader cannot see them.
  return `'${word.replaceAll("'", "'\\''").replace(/(?!\n)[\p{Cc}\p{Cf}]/gu, spelled)}'`;
}

/** @param {string} character */
function spelled(character) {
  const escapes = [...new TextEncoder().encode(character)].map((byte) => `\\${byte.toString(8)}`);
  return `'"$(printf '${escapes.join("")}')"'`;
}

/** The address for gRPC clients. They cannot go below a path, so there it is the node's own. */
export function serverAddress() {
  const isDirect = location.pathname === "/";
  const hasTls = isDirect ? location.protocol === "https:" : session.secured;
  const address = isDirect
    ? `${location.hostname}:${location.port || (hasTls ? 443 : 80)}`
    : (session.node.address ?? "HOST:PORT");
  return `${hasTls ? "https://" : ""}${address}`;
}

/**
 * Skips empty words, except in an array, where they are values of flags. Always names the server,
 * because the user's current context may be another cluster.
 * @param {Word[]} words
 */
export function kelda(...words) {
  const all = words.filter((word) => word !== "").flatMap(flatten);
  all.splice(all.includes("--") ? all.indexOf("--") : all.length, 0, "--server", serverAddress());
  return ["kelda", ...all.map(quote)].join(" ");
}

/** @param {Word} word @returns {string[]} */
function flatten(word) {
  if (Array.isArray(word)) return word.flatMap(flatten);
  return word == null || word === false ? [] : [String(word)];
}
