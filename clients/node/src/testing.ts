/**
 * A throw-away broker for tests. Start with {@link startBroker}.
 *
 * @module @kelda/client/testing
 */

/// <reference lib="esnext.disposable" preserve="true" />

import { spawn } from "node:child_process";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { arrayOf, atLeast, strictlyChecked, TEXT } from "./check/options.js";
import { Client } from "./client.js";
import { KeldaError } from "./errors.js";
import { Scope } from "./net/scope.js";

/** So much of the end of the broker's log goes into the error of a failed start. */
const LOG_LENGTH_MAX = 4000;

/** How to start a broker. */
export interface TestBrokerOptions {
  /** The `kelda` binary. By default `$TEST_KELDA_BINARY`, otherwise `kelda` on the PATH. */
  binary?: string | undefined;
  /** Further flags of `kelda dev`. */
  flags?: readonly string[] | undefined;
  /** Milliseconds for the start. Default 60,000. */
  timeoutMs?: number | undefined;
}

/** A running broker that keeps its data in memory. */
export interface TestBroker extends AsyncDisposable {
  /** Its address, for `servers`. */
  readonly address: string;
  /** A client of it. */
  readonly client: Client;
  /** Closes the client and ends the broker. It throws as `Client.close` does. */
  close(): Promise<void>;
}

/**
 * Starts `kelda dev` on a free port of the loopback address, and waits until it serves. The broker
 * also ends when this process exits. It ignores the `KELDA_` variables of this process.
 *
 * @throws KeldaError FAILED_PRECONDITION if the binary is missing or ends; DEADLINE_EXCEEDED.
 */
export async function startBroker(options: TestBrokerOptions = {}): Promise<TestBroker> {
  const rules = { binary: TEXT, flags: arrayOf(TEXT), timeoutMs: atLeast(1) };
  const {
    binary = process.env.TEST_KELDA_BINARY || "kelda",
    flags = [],
    timeoutMs = 60_000,
  } = strictlyChecked("the options of a test broker", options, rules);
  // These variables could make it join a real cluster.
  const variables = Object.entries(process.env).filter(([name]) => !name.startsWith("KELDA_"));
  const child = spawn(binary, ["dev", "--ephemeral", "--port", "0", ...flags], {
    env: Object.fromEntries(variables),
    stdio: ["ignore", "pipe", "pipe"],
  });
  let log = "";
  child.stderr.on("data", (chunk) => {
    log = `${log}${chunk}`.slice(-LOG_LENGTH_MAX);
  });
  const starting = new Scope();
  const fail = (why: string) =>
    starting.abort(new KeldaError("FAILED_PRECONDITION", `cannot start ${binary}: ${why}`));
  child.on("error", ({ message }) => fail(`${message}; set binary or TEST_KELDA_BINARY`));
  child.on("close", (code, signal) => fail(`it ended with ${code ?? signal}: ${log}`));
  starting.abortAfter(timeoutMs, () => {
    return new KeldaError(
      "DEADLINE_EXCEEDED",
      `${binary} was not ready in ${timeoutMs} ms: ${log}`,
    );
  });

  const ended = new Promise((resolve) => child.once("exit", resolve).once("error", resolve));
  const kill = () => child.pid !== undefined && child.kill("SIGKILL");
  process.on("exit", kill);
  const stop = async () => {
    process.off("exit", kill);
    child.ref();
    kill();
    await ended;
  };
  try {
    const address = await starting.race(addressIn(child.stdout));
    const client = new Client({ servers: address });
    const close = () => client.close().finally(stop);
    return { address, client, close, [Symbol.asyncDispose]: close };
  } catch (error) {
    await stop();
    throw error;
  } finally {
    starting.abort();
    // A test that forgets to close the broker must still end.
    for (const handle of [child, child.stdout as Socket, child.stderr as Socket]) handle.unref();
  }
}

/** The broker prints its address once it is ready. */
function addressIn(greeting: Readable): Promise<string> {
  return new Promise((resolve) => {
    createInterface({ input: greeting }).on("line", (line) => {
      const address = /gRPC-Web\s+(\S+:\d+)/.exec(line)?.[1];
      if (address) resolve(address);
    });
  });
}
