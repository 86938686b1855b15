// Options from the variables that the command line reads.

import { existsSync } from "node:fs";
import { homedir } from "node:os";
import type { ClientOptions } from "./client.js";
import { invalid } from "./errors.js";
import { addresses } from "./net/channel.js";
import { asksForTls, hostAndPort } from "./net/connection.js";

type Variables = Record<string, string | undefined>;

const HOME = /^(~|\$HOME|\$\{HOME})(?=\/|$)/;

/** Fills in the addresses, TLS and the token, as far as the checked options lack them. */
export function withEnvironment(
  given: Partial<ClientOptions>,
  variables: Variables,
): ClientOptions {
  const servers = addresses(given.servers ?? variables.KELDA_SERVER ?? "127.0.0.1:8080");
  // As from an unset variable in a script. The default could be another cluster.
  if (servers.length === 0 && !given.servers) throw invalid("KELDA_SERVER has no address");
  const options = { ...given, servers, tls: tlsOf(given.tls, variables) };
  if (given.token !== undefined || given.tokenFile !== undefined) return options;
  const [token, tokenFile] = [text(variables, "KELDA_TOKEN"), file(variables, "KELDA_TOKEN_FILE")];
  if (token && tokenFile) {
    throw invalid("KELDA_TOKEN and KELDA_TOKEN_FILE are both set: unset one of them");
  }
  const remote = servers.find((server) => !isLoopback(server));
  if ((token || tokenFile) && remote && !options.tls && !servers.some(asksForTls)) {
    const name = token ? "KELDA_TOKEN" : "KELDA_TOKEN_FILE";
    const advice = "set KELDA_CA_FILE, or use an https:// address";
    throw invalid(`the token of ${name} is not sent to ${remote} without TLS: ${advice}`);
  }
  return { ...options, token, tokenFile };
}

function tlsOf(given: ClientOptions["tls"], variables: Variables): ClientOptions["tls"] {
  if (given === false) return false;
  const own = given === true ? {} : (given ?? {});
  const caFile = own.caFile ?? file(variables, "KELDA_CA_FILE");
  if (own.certFile || own.keyFile) return { ...own, caFile };
  const [certFile, keyFile] = ["KELDA_CERT_FILE", "KELDA_KEY_FILE"].map((it) =>
    file(variables, it),
  );
  if (!certFile !== !keyFile) {
    throw invalid("a client certificate needs both KELDA_CERT_FILE and KELDA_KEY_FILE");
  }
  return caFile || certFile ? { ...own, caFile, certFile, keyFile } : given;
}

/** A blank variable counts as unset. */
function text(variables: Variables, name: string): string | undefined {
  return variables[name]?.trim() || undefined;
}

function file(variables: Variables, name: string): string | undefined {
  const typed = text(variables, name);
  // No shell has expanded a file of variables, such as that of systemd.
  const path = typed && !existsSync(typed) ? typed.replace(HOME, () => homedir()) : typed;
  // The variable may hold the secret itself by mistake, so the error does not show it.
  if (path && !existsSync(path)) throw invalid(`${name} must name a file that exists`);
  return path;
}

function isLoopback(server: string): boolean {
  const url = `http://${hostAndPort(server)}`;
  return URL.canParse(url) && /^(localhost|127(\.\d+){3}|\[::1])$/.test(new URL(url).hostname);
}
