// Child processes, ports and folders. None outlives the tests.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 60_000);

const children = new Set();
const folders = [];

process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export function temporaryFolder() {
  folders.push(mkdtempSync(join(tmpdir(), "kelda-console-")));
  return folders.at(-1);
}

/** The program that the variable of its name in capitals gives, or else the one on the path. */
export function program(name) {
  const places = [...process.env.PATH.split(":"), "/usr/sbin"].map((it) => join(it, name));
  const found = process.env[name.toUpperCase()] ?? places.find(existsSync);
  if (!found) throw new Error(`install ${name}, or set ${name.toUpperCase()} to its path`);
  return found;
}

/** Starts a program. The child's `log` has the end of its standard error. */
export function start(command, args, options) {
  const child = spawn(command, args, options);
  child.log = "";
  child.stdout.resume();
  child.stderr.on("data", (text) => {
    child.log = (child.log + text).slice(-4000);
  });
  children.add(child);
  child.on("exit", () => children.delete(child));
  return child;
}

export async function stop(child) {
  if (children.has(child) && child.kill("SIGKILL")) await once(child, "exit");
}

let nextPort = Math.floor(Math.random() * 1000);

/**
 * A port that is free, as is the one 1000 above it. It is below the ports that the system hands
 * out, so no connection takes it while its node is down.
 */
export async function freePort() {
  for (let tries = 0; tries < 1000; tries++) {
    const port = 5000 + (nextPort++ % 1000);
    // Chromium refuses the ports of SIP.
    if (port !== 5060 && port !== 5061 && (await isFree(port)) && (await isFree(port + 1000)))
      return port;
  }
  throw new Error("no port is free");
}

function isFree(port) {
  return new Promise((resolve) => {
    const server = createServer().on("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}

/** Repeats `check` until it does not throw, and returns its result. */
export async function eventually(check) {
  for (const end = Date.now() + PATIENCE_MS; ; await sleep(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}
