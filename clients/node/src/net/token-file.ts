import { readFile } from "node:fs/promises";
import type { TokenSource } from "./token.js";

export const REREAD_MS = 2000;

/** Supplies the token in a file, which another program renews. */
export function tokenFile(path: string): TokenSource {
  let token: string | undefined;
  let readAt = 0;
  return async (refused) => {
    if (token && !refused && performance.now() - readAt < REREAD_MS) return token;
    readAt = performance.now();
    // While the other program replaces the file, it may be empty or missing.
    try {
      token = decode(await readFile(path)).trim() || token;
    } catch (error) {
      if (!token) throw error;
    }
    return token ?? "";
  };
}

/** UTF-16 if the byte order mark says so, as Windows PowerShell writes it, otherwise UTF-8. */
export function decode(bytes: Buffer): string {
  const mark = bytes.toString("hex", 0, 2);
  if (mark === "feff") return bytes.swap16().toString("utf16le");
  return bytes.toString(mark === "fffe" ? "utf16le" : "utf8");
}
