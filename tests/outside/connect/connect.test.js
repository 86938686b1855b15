// Run it with run.sh.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Validator } from "@seriousme/openapi-schema-validator";
import { caller } from "./caller.js";
import { authorization, bufCurl, connectEs, connectGo } from "./clients.js";
import { adminToken, methods, pathOf, url } from "./contract.js";
import { byTheDocument, document, valid } from "./openapi.js";
import { records, tour } from "./tour.js";

const newName = () => `t${randomUUID().slice(0, 8)}`;

for (const http2 of [false, true]) {
  const version = http2 ? "HTTP/2" : "HTTP/1.1";
  for (const json of [true, false]) {
    const how = `in ${json ? "JSON" : "protobuf"} over ${version}`;
    test(`connect-es calls every method ${how}`, () =>
      tour(caller(connectEs({ json, http2 })), newName()));
    test(`connect-go calls every method ${how}`, () =>
      tour(caller(connectGo({ json, http2 })), newName()));
  }
  test(`buf curl produces, consumes and gets reasons over ${version}`, () =>
    records(caller(bufCurl({ http2 })), newName()));
}

test("the OpenAPI document is valid", async () => {
  const validator = new Validator();
  assert.deepEqual(await validator.validate(structuredClone(document)), { valid: true });
  assert.equal(validator.version, "3.1");
  // Throws if a reference leads nowhere.
  validator.resolveRefs();
});

test("it describes the methods for clients with their comments, and no others", () => {
  const paths = Object.keys(document.paths).filter((path) => path.startsWith("/kelda."));
  assert.deepEqual(paths.sort(), methods.map(pathOf).sort());
  for (const path of paths) assert.ok(document.paths[path].post.description, path);
});

test("the requests, responses and errors of every method fit it", () =>
  tour(caller(byTheDocument), newName()));

test("the responses of the plain routes fit it", async () => {
  const name = newName();
  await caller(byTheDocument).call("CreateTopic", { name, config: { keyIndex: true } }, {});
  async function route(method, template, query, body) {
    const address = `${url}${template.replace(/\{\w+\}/g, name)}?${query}`;
    const response = await fetch(address, { method, body, headers: authorization(adminToken) });
    const [type] = response.headers.get("content-type").split(";");
    const shared = document.paths[template][method].responses[200].$ref?.split("/").slice(1);
    const place = shared ?? ["paths", template, method, "responses", 200];
    assert.equal(response.status, 200);
    return valid(await response.json(), ...place, "content", type, "schema");
  }
  await route("post", "/topics/{topic}", "key=k&header=a=b", "value");
  await route("get", "/topics/{topic}", "max=1");
  const { records } = await route("post", "/groups/{group}/receive", `topic=${name}&wait=20s`);
  await route("post", "/groups/{group}/ack", new URLSearchParams({ receipt: records[0].receipt }));
  await route("put", "/topics/{topic}/keys/{key}", "ttl=1h", "value");
  await route("get", "/topics/{topic}/keys", "max=1");
  await route("get", "/topics/{topic}/revisions/{key}", "");
  await route("delete", "/topics/{topic}/keys/{key}", "");
});
