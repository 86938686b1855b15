import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { createSecureContext, type SecureContext } from "node:tls";
import { invalid } from "../errors.js";
import { decode, REREAD_MS } from "./token-file.js";

/**
 * The files of TLS, in PEM. The client reads them again after two seconds, and after
 * UNAUTHENTICATED. If they have changed, later calls and streams get new connections. While a file
 * is broken, or the key does not fit the certificate, the last contents stay.
 */
export interface TlsOptions {
  /** The certificates to trust instead of Node's roots. */
  caFile?: string | undefined;
  /** The client's own certificate. */
  certFile?: string | undefined;
  /** Its private key. */
  keyFile?: string | undefined;
}

/** Supplies the context for connections: the same object until the files change. */
export type TlsSource = (refused: boolean) => SecureContext;

type Contents = (string | undefined)[];

export function tlsFiles({ caFile, certFile, keyFile }: TlsOptions): TlsSource {
  if ((certFile === undefined) !== (keyFile === undefined)) {
    throw invalid("give both certFile and keyFile, or neither");
  }
  const read = () => [caFile, certFile, keyFile].map(readPem);
  let contents = read();
  let context = parse(contents);
  // A second read of a pipe would find nothing, or wait for ever.
  if ([caFile, certFile, keyFile].some((it) => it && !statSync(it).isFile())) return () => context;
  let readAt = performance.now();
  return (refused) => {
    if (!refused && performance.now() - readAt < REREAD_MS) return context;
    readAt = performance.now();
    try {
      const fresh = read();
      if (fresh.some((text, index) => text !== contents[index])) context = parse(fresh);
      contents = fresh;
    } catch {
      // Another program may be replacing the files just now.
    }
    return context;
  };
}

function readPem(path: string | undefined): string | undefined {
  if (path === undefined) return undefined;
  const text = decode(readFileSync(path)).trim();
  // Node takes an empty text for none, and would trust its own roots.
  if (!text) throw invalid(`${path} is empty`);
  return text;
}

function parse([ca, cert, key]: Contents): SecureContext {
  // It throws for a malformed CA, which the context would skip.
  if (ca !== undefined) new X509Certificate(ca);
  return createSecureContext({ ca, cert, key });
}
