// Three nodes in three racks, with TLS and tokens.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { request } from "node:https";
import { join, resolve } from "node:path";
import { json } from "node:stream/consumers";
import {
  eventually,
  freePort,
  PATIENCE_MS,
  program,
  start,
  stop,
  temporaryFolder,
} from "./processes.js";

export class Cluster {
  nodes = [];
  #clients = [];

  async start() {
    this.folder = temporaryFolder();
    const path = (name) => join(this.folder, name);
    mkdirSync(path("bin"));
    mkdirSync(path("tier"));
    symlinkSync(resolve(program("kelda")), path("bin/kelda"));
    /** For a process without credentials, and without the settings of the user who runs the tests. */
    this.bare = {
      cwd: this.folder,
      env: { PATH: `${path("bin")}:${process.env.PATH}`, XDG_CONFIG_HOME: path("config") },
    };
    execFileSync("kelda", ["init", "secrets", "--host", "127.0.0.1", "--no-context"], this.bare);
    this.ca = readFileSync(path("secrets/ca.crt"));
    this.adminToken = readFileSync(path("secrets/operator/admin.token"), "utf8").trim();
    for (let count = 0; count < 3; count++) await this.#plan();
    this.env = {
      ...this.bare.env,
      KELDA_SERVER: this.nodes.map((it) => it.url).join(),
      KELDA_CA_FILE: path("secrets/ca.crt"),
      KELDA_TOKEN: this.adminToken,
      KELDA_TIMEOUT: "60s",
    };
    await Promise.all(this.nodes.map((_, index) => this.restart(index)));
    await this.healthy();
  }

  async #plan() {
    const [index, port] = [this.nodes.length, await freePort()];
    const rack = `zone-${"abc"[index % 3]}`;
    this.nodes.push({
      name: `kelda-${index + 1}`,
      rack,
      port,
      clusterPort: await freePort(),
      url: `https://127.0.0.1:${port}`,
    });
    return index;
  }

  kill(index) {
    return stop(this.nodes[index].process);
  }

  /** Kills the node if it runs, starts it, and waits until it is ready. */
  async restart(index) {
    await this.kill(index);
    const node = this.nodes[index];
    const flags = {
      secrets: "secrets",
      "node-id": node.name,
      "data-dir": node.name,
      rack: node.rack,
      tier: "tier",
      port: node.port,
      "cluster-port": node.clusterPort,
      seeds: this.nodes.slice(0, 3).map((it) => `127.0.0.1:${it.clusterPort}`),
      "bootstrap-expect": index < 3 ? 3 : 0,
      "free-floor-bytes": "64MiB",
      // Leaves the moves to the button.
      "rebalance-interval": "1h",
    };
    node.process = start(
      "kelda",
      ["serve", ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)],
      this.bare,
    );
    await eventually(async () => {
      const status = await this.call("ClusterService/GetStatus", {}, { node: index }).catch(
        (error) => error,
      );
      if (!status.ready)
        throw new Error(`${node.name} is not ready: ${status.message}\n${node.process.log}`);
    });
  }

  /** Returns the index of the new node. */
  async addNode() {
    const index = await this.#plan();
    await this.restart(index);
    return index;
  }

  async removeNode(index) {
    const { name } = this.nodes[index];
    this.cli(["cluster", "drain", name, "--wait"]);
    await eventually(() => this.cli(["cluster", "remove", name]));
    await this.kill(index);
  }

  async healthy() {
    this.cli(["cluster", "health", "--wait"]);
  }

  async call(method, message = {}, { token = this.adminToken, node = 0 } = {}) {
    const headers = { "content-type": "application/json", authorization: `Bearer ${token}` };
    const options = {
      method: "POST",
      headers,
      ca: this.ca,
      agent: false,
      signal: AbortSignal.timeout(PATIENCE_MS),
    };
    const sent = request(`${this.nodes[node].url}/kelda.v1.${method}`, options).end(
      JSON.stringify(message),
    );
    const [response] = await once(sent, "response");
    const body = await json(response);
    if (response.statusCode === 200) return body;
    const reason = body.details?.find((it) => it.debug?.reason)?.debug.reason;
    throw Object.assign(new Error(`${method}: ${reason}: ${body.message}`), {
      code: body.code,
      reason,
    });
  }

  /** Runs the command line as the administrator, and returns its output. */
  cli(args, options) {
    return this.#run("kelda", args, options);
  }

  /** Runs a command as the console shows it. */
  shell(command, options) {
    return this.#run("sh", ["-ec", command], options);
  }

  #run(command, args, options) {
    const limits = { timeout: 120_000, maxBuffer: 64 << 20 };
    return execFileSync(command, args, {
      cwd: this.folder,
      env: this.env,
      encoding: "utf8",
      stdio: "pipe",
      ...limits,
      ...options,
    });
  }

  token(name, ...grants) {
    return this.cli(["auth", "token", "create", name, ...grants]).trim();
  }

  /** Starts a command that runs until `tidy`. */
  spawn(args, options) {
    this.#clients.push(start("kelda", args, { cwd: this.folder, env: this.env, ...options }));
    return this.#clients.at(-1);
  }

  /** Ends the clients, and starts the nodes that a scenario has left dead. */
  async tidy() {
    await Promise.all(this.#clients.splice(0).map(stop));
    const dead = [0, 1, 2].filter((index) => this.nodes[index].process.killed);
    await Promise.all(dead.map((index) => this.restart(index)));
    if (dead.length) await this.healthy();
  }

  async stop() {
    await Promise.all([...this.#clients, ...this.nodes.map((it) => it.process)].map(stop));
  }
}
