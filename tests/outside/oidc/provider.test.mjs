// Lets a node accept the access tokens of oidc-provider: node tests/outside/oidc/provider.test.mjs KELDA

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, request } from "node:https";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

const tools = createRequire(new URL("../../../.tools/npm/", import.meta.url));
const { default: Provider } = await import(tools.resolve("oidc-provider"));
const binary = resolve(process.argv[2]);
const work = mkdtempSync(join(tmpdir(), "kelda-oidc-"));
const secret = (name) => readFileSync(join(work, "secrets", name), "utf8");
// An address of this run, so that the node can keep its port across a restart.
const host = `127.${64 + ((process.pid >> 8) % 64)}.${process.pid % 256}.1`;
const client = { client_id: "billing", client_secret: randomUUID() };

async function kelda(command, token, input = "") {
  const env = token
    ? { KELDA_SERVER: `${host}:18080`, KELDA_CA_FILE: "secrets/ca.crt", KELDA_TOKEN: token }
    : {};
  const options = { cwd: work, env: { ...env, HOME: work, KELDA_TIMEOUT: "1m" } };
  const running = promisify(execFile)(binary, command.split(" "), options);
  running.child.stdin.on("error", () => {}).end(input);
  return (await running).stdout;
}

async function eventually(step) {
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await sleep(100)) {
    try {
      return await step();
    } catch {}
  }
  return step();
}

/** A provider with new keys. The resource urn:AUDIENCE:ALGORITHM:SECONDS chooses the kind of token. */
function provider(issuer) {
  const sizes = { modulusLength: 2048, namedCurve: "P-256" };
  const pairs = ["rsa", "ec", "ed25519"].map((kind) => generateKeyPairSync(kind, sizes));
  const getResourceServerInfo = (_, resource) => {
    const [, audience, alg, seconds] = resource.split(":");
    const format = { accessTokenFormat: "jwt", jwt: { sign: { alg } } };
    return { ...format, audience, scope: "", accessTokenTTL: Number(seconds) };
  };
  return new Provider(issuer, {
    jwks: { keys: pairs.map((pair) => pair.privateKey.export({ format: "jwk" })) },
    clients: [{ ...client, grant_types: ["client_credentials"], response_types: [] }],
    extraTokenClaims: () => ({ groups: ["readers"] }),
    ttl: { ClientCredentials: (_, token) => token.resourceServer.accessTokenTTL },
    features: {
      clientCredentials: { enabled: true },
      devInteractions: { enabled: false },
      resourceIndicators: { enabled: true, getResourceServerInfo },
    },
  }).callback();
}

async function issue(issuer, { audience = "kelda", algorithm = "RS256", seconds = 3600 } = {}) {
  const call = request(`${issuer}/token`, {
    method: "POST",
    agent: false,
    ca: secret("ca.crt"),
    auth: `${client.client_id}:${client.client_secret}`,
    headers: { "content-type": "application/x-www-form-urlencoded" },
  }).end(`grant_type=client_credentials&resource=urn:${audience}:${algorithm}:${seconds}`);
  const answer = await json((await once(call, "response"))[0]);
  assert(answer.access_token, JSON.stringify(answer));
  return answer.access_token;
}

/** Returns a function that kills the node. */
function startNode(issuer) {
  const command = `serve --secrets=secrets --data-dir=data --address=${host} --port=18080
    --cluster-port=0 --free-floor-bytes=1MiB --log=warn
    --oidc-issuer=${issuer} --oidc-audience=kelda --oidc-ca-file=secrets/ca.crt`;
  const node = spawn(binary, command.split(/\s+/), { cwd: work, env: {}, stdio: "inherit" });
  const ended = once(node, "exit");
  return () => node.kill("SIGKILL") && ended;
}

test("a node with a real OIDC provider", { timeout: 300_000 }, async (t) => {
  await kelda(`init secrets --host=${host} --no-context`);
  const admin = secret("operator/admin.token").trim();
  const server = createServer({ cert: secret("tls.crt"), key: secret("tls.key") });
  await once(server.listen(0, host).unref(), "listening");
  const issuer = `https://${host}:${server.address().port}`;
  server.on("request", provider(issuer));
  let kill = startNode(issuer);
  t.after(async () => {
    await kill();
    rmSync(work, { recursive: true });
  });
  await eventually(() => kelda("health", admin));
  await kelda("topic create orders --partitions=1", admin);
  const token = await issue(issuer);

  await t.test("each algorithm names the client", async () => {
    for (const algorithm of ["RS256", "PS256", "ES256", "EdDSA"]) {
      const caller = await kelda("auth whoami -o json", await issue(issuer, { algorithm }));
      assert.equal(JSON.parse(caller).principal, `oidc:${issuer}#billing`);
    }
  });
  await t.test("grants apply to the subject and to its groups", async () => {
    await assert.rejects(kelda("produce orders", token, "refused"), /kelda auth grant/);
    await kelda("auth grant oidc:billing --produce orders", admin);
    await kelda("produce orders", token, "hello");
    await assert.rejects(kelda("consume orders", token), /kelda auth grant/);
    await kelda("auth grant oidc-group:readers --consume orders", admin);
    assert.equal(await kelda("consume orders", token), "hello\n");
  });
  await t.test("a token for another audience is refused", async () => {
    const other = await issue(issuer, { audience: "mail" });
    await assert.rejects(kelda("auth whoami", other), /another audience/);
  });
  await t.test("a stream ends with its token", async () => {
    const brief = await issue(issuer, { seconds: 2 });
    await assert.rejects(kelda("consume orders --follow", brief), /expired/);
  });
  await t.test("new keys replace the old ones", async () => {
    server.removeAllListeners("request").on("request", provider(issuer));
    await eventually(async () => kelda("auth whoami", await issue(issuer)));
    await assert.rejects(kelda("auth whoami", token), /no key/);
  });
  await t.test("keys outlast the provider and a crash of the node", async () => {
    const last = await issue(issuer);
    server.close().closeAllConnections();
    await kill();
    kill = startNode(issuer);
    assert.equal(await eventually(() => kelda("consume orders", last)), "hello\n");
  });
});
