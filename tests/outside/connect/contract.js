// The broker and the descriptors that run.sh has prepared.

import { readFileSync } from "node:fs";
import { createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

export const url = `http://${process.env.KELDA_SERVER}`;
export const adminToken = readFileSync(process.env.KELDA_TOKEN_FILE, "utf8").trim();
export const schemaFile = `${process.env.WORK}/contract.binpb`;

const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(schemaFile)));

/** The methods that Connect serves. */
export const methods = [...registry]
  .flatMap((type) => (type.kind === "service" ? type.methods : []))
  .filter((method) => ["unary", "server_streaming"].includes(method.methodKind));

export const pathOf = (method) => `/${method.parent.typeName}/${method.name}`;
export const isStream = (method) => method.methodKind === "server_streaming";
