import { KeldaError, messageOf } from "../errors.js";
import type { RequestHeaders } from "./nodes.js";

/**
 * Supplies a bearer token before each call. `refused` is true after the server has answered
 * UNAUTHENTICATED. If the token then differs, the client repeats the call.
 */
export type TokenSource = (refused: boolean) => string | Promise<string>;

export async function authorization(
  token: string | TokenSource | undefined,
  refused: boolean,
): Promise<RequestHeaders> {
  if (token === undefined) return {};
  try {
    const text = (typeof token === "string" ? token : await token(refused)).trim();
    // The transport would quote a malformed token in its error.
    if (!/^[ -~]+$/.test(text)) throw new Error("it is empty or not printable ASCII");
    return { authorization: `Bearer ${text}` };
  } catch (cause) {
    throw new KeldaError("UNAUTHENTICATED", `no token: ${messageOf(cause)}`, { cause });
  }
}
