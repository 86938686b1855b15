// Clients that others have written, in one form: (method, request, {token, first}) gives the responses, or throws a Refusal.
// Messages are ProtoJSON. With `first`, a stream is cancelled after one message.

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { fromJson, toJson } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { ConnectError, createClient } from "@connectrpc/connect";
import { codeToString } from "@connectrpc/connect/protocol-connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { isStream, pathOf, schemaFile, url } from "./contract.js";

export class Refusal extends Error {
  constructor({ code, message, details = [] }) {
    super(message);
    this.code = code;
    // Clients decode `value`; `debug` is for people.
    const info = details.find((detail) => detail.type === "google.rpc.ErrorInfo");
    const reader = new BinaryReader(Buffer.from(info?.value ?? "", "base64"));
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag();
      if (field === 1) this.reason = reader.string();
      else reader.skip(wireType);
    }
  }
}

export const authorization = (token) => (token ? { authorization: `Bearer ${token}` } : {});

export function connectEs({ json, http2 }) {
  const transport = createConnectTransport({
    baseUrl: url,
    httpVersion: http2 ? "2" : "1.1",
    useBinaryFormat: !json,
    jsonOptions: { ignoreUnknownFields: false },
    defaultTimeoutMs: 60_000,
  });
  return async (method, request, { token, first }) => {
    const cancel = new AbortController();
    const options = { headers: authorization(token), signal: cancel.signal };
    const client = createClient(method.parent, transport);
    const result = client[method.localName](fromJson(method.input, request), options);
    const responses = [];
    try {
      for await (const response of isStream(method) ? result : [result]) {
        responses.push(toJson(method.output, response));
        // Leaving the loop instead would keep the timer of the deadline, and so the process, alive.
        if (first) cancel.abort();
      }
    } catch (error) {
      if (cancel.signal.aborted) return responses.slice(0, 1);
      const { code, rawMessage, details } = ConnectError.from(error);
      throw new Refusal({ code: codeToString(code), message: rawMessage, details });
    }
    return responses;
  };
}

export function connectGo({ json, http2 }) {
  return (method, request, { token, first = false }) => {
    const name = `${method.parent.typeName}.${method.name}`;
    const data = JSON.stringify(request);
    const flags = { schema: schemaFile, url, method: name, data, token, json, http2, first };
    const args = Object.entries(flags).map(([flag, value]) => `-${flag}=${value}`);
    return run(`${process.env.WORK}/connect-go`, args);
  };
}

/** It sends protobuf. Over HTTP/2, it gets the schema by reflection. */
export function bufCurl({ http2 }) {
  const reflection = ["--http2-prior-knowledge", "--reflect-header=*"];
  return (method, request, { token }) =>
    run("buf", [
      "curl",
      ...(http2 ? reflection : ["--schema", schemaFile]),
      `--header=authorization: Bearer ${token}`,
      `--data=${JSON.stringify(request)}`,
      url + pathOf(method),
    ]);
}

async function run(program, args) {
  try {
    const { stdout } = await promisify(execFile)(program, args, { timeout: 60_000 });
    // Nested objects are indented.
    return stdout.split(/^(?=\{)/m).map((text) => JSON.parse(text));
  } catch (error) {
    throw error.stderr?.startsWith("{") ? new Refusal(JSON.parse(error.stderr)) : error;
  }
}
