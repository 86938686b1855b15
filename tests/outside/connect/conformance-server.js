// The "server under test" of conformance.sh: starts the suite's gRPC server and the proxy, and tells the runner the address.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

const [proxy, descriptors] = process.argv.slice(2);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit());
// The request of the runner only names a version of HTTP, and the proxy speaks both.
process.stdin.resume();

/** Starts a server, and returns the port that it prints. */
async function start(program, args, input, pattern) {
  const child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] });
  process.on("exit", () => child.kill("SIGKILL"));
  child.stdin.end(input);
  for await (const line of createInterface(child.stdout)) {
    const port = line.match(pattern)?.[1];
    if (port) return Number(port);
  }
  throw new Error(`${program} printed no port`);
}

const host = "127.0.0.1";
const settings = {
  protocol: "PROTOCOL_GRPC",
  httpVersion: "HTTP_VERSION_2",
  messageReceiveLimit: 1 << 24,
};
const grpc = await start(
  "grpcserver",
  ["-json", "-bind", host],
  JSON.stringify(settings),
  /"port":\s*(\d+)/,
);
const port = await start(proxy, [descriptors, `${host}:${grpc}`], "", /:(\d+)$/);

// A ServerCompatResponse after its length: the host in field 1, and the port in field 2 as a varint of three bytes.
const varint = [port | 0x80, (port >> 7) | 0x80, port >> 14];
const response = [0x0a, host.length, ...Buffer.from(host), 0x10, ...varint];
process.stdout.write(Buffer.from([0, 0, 0, response.length, ...response]));
