// The broker's OpenAPI document, and a client that knows nothing else and checks every message against it.

import assert from "node:assert/strict";
import Ajv from "ajv/dist/2020.js";
import { authorization, Refusal } from "./clients.js";
import { isStream, pathOf, url } from "./contract.js";

const PREFIX_BYTES = 5;
const END_OF_STREAM = 2;

export const document = await (await fetch(`${url}/openapi.json`)).json();

// The document allows unknown fields, which later versions add. This version must send none.
const closed = structuredClone(document);
for (const [name, schema] of Object.entries(closed.components.schemas)) {
  if (name.startsWith("kelda.")) schema.additionalProperties = false;
}
const ajv = new Ajv({ strict: false, validateFormats: false }).addSchema(closed, "openapi");

/** Returns the value if it fits the schema at this place of the document. */
export function valid(value, ...place) {
  const pointer = place.map((key) => encodeURIComponent(String(key).replaceAll("/", "~1")));
  const validate = ajv.getSchema(`openapi#/${pointer.join("/")}`);
  assert.ok(validate, `the document lacks ${place.join(" ")}`);
  assert.ok(validate(value), `${place.join(" ")}: ${JSON.stringify(validate.errors)}`);
  return value;
}

const refusal = (error) => new Refusal(valid(error, "components", "schemas", "connect.Error"));

/** Has the form of the clients in clients.js. */
export async function byTheDocument(method, request, { token, first }) {
  const path = pathOf(method);
  const [type] = Object.keys(document.paths[path].post.requestBody.content);
  const check = (value, ...part) =>
    valid(value, "paths", path, "post", ...part, "content", type, "schema");
  const body = Buffer.from(JSON.stringify(check(request, "requestBody")));
  const response = await fetch(url + path, {
    method: "POST",
    headers: { "content-type": type, ...authorization(token) },
    body: isStream(method) ? envelope(body) : body,
  });
  if (!response.ok) throw refusal(await response.json());
  assert.equal(response.headers.get("content-type"), type);
  const responses = [];
  for await (const message of isStream(method) ? messages(response.body) : [response.json()]) {
    responses.push(check(message, "responses", response.status));
    if (first) break;
  }
  return responses;
}

function envelope(message) {
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

async function* messages(body) {
  let unread = Buffer.alloc(0);
  for await (const chunk of body) {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= PREFIX_BYTES) {
      const end = PREFIX_BYTES + unread.readUInt32BE(1);
      if (unread.length < end) break;
      const message = JSON.parse(unread.subarray(PREFIX_BYTES, end));
      if (unread[0] === END_OF_STREAM) {
        if (message.error) throw refusal(message.error);
        return;
      }
      yield message;
      unread = unread.subarray(end);
    }
  }
  assert.fail("the stream has no end message");
}
