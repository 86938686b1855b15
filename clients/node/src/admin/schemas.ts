import {
  create,
  type DescFile,
  type DescMessage,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { check } from "../check/options.js";
import {
  type DeleteSchemaRequestSchema,
  type DeleteSchemaResponse,
  type GetSchemaRequestSchema,
  type GetSchemaResponse,
  type ListSchemaVersionsRequestSchema,
  type ListSchemaVersionsResponse,
  SchemaService,
  type UpdateSchemaRequestSchema,
  type UpdateSchemaResponse,
} from "../gen/kelda/v1/schema_service_pb.js";
import { type Schema, SchemaSchema } from "../gen/kelda/v1/topic_pb.js";
import type { CallOptions, Channel } from "../net/channel.js";

const { method } = SchemaService;

/** Returns the schema of a generated message with its imports and rules: `schemaOf(OrderSchema)`. */
export function schemaOf(message: DescMessage): Schema {
  check("the message", message, ["a schema of protobuf-es", (it) => Object(it).kind === "message"]);
  const files = new Map<string, DescFile["proto"]>();
  const add = ({ name, proto, dependencies }: DescFile) => {
    if (files.has(name)) return;
    dependencies.forEach(add);
    files.set(name, proto);
  };
  add(message.file);
  const set = create(FileDescriptorSetSchema, { file: [...files.values()] });
  const descriptorSet = toBinary(FileDescriptorSetSchema, set);
  return create(SchemaSchema, { descriptorSet, messageName: message.typeName });
}

/** Manages the schemas of topics. */
export class Schemas {
  readonly #channel: Channel;

  /** @internal */
  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /**
   * Gives a topic its first schema, a new version, or another configuration. `validateOnly` only checks,
   * and `revertToVersion` takes later versions back.
   *
   * @throws KeldaError SCHEMA_IN_USE if the filter of a consumer group would fail, unless `force` is set.
   */
  update(
    request: MessageInitShape<typeof UpdateSchemaRequestSchema>,
    options?: CallOptions,
  ): Promise<UpdateSchemaResponse> {
    return this.#channel.call(method.updateSchema, request, options);
  }

  /** Returns one version, by default the newest. It throws SCHEMA_NOT_FOUND if there is none. */
  get(
    request: MessageInitShape<typeof GetSchemaRequestSchema>,
    options?: CallOptions,
  ): Promise<GetSchemaResponse> {
    return this.#channel.call(method.getSchema, request, options);
  }

  /** Lists the versions, oldest first and without their descriptor sets. */
  listVersions(
    request: MessageInitShape<typeof ListSchemaVersionsRequestSchema>,
    options?: CallOptions,
  ): Promise<ListSchemaVersionsResponse> {
    return this.#channel.call(method.listSchemaVersions, request, options);
  }

  /** Deletes all versions, so that the topic takes any bytes again. `force` is as for an update. */
  delete(
    request: MessageInitShape<typeof DeleteSchemaRequestSchema>,
    options?: CallOptions,
  ): Promise<DeleteSchemaResponse> {
    return this.#channel.call(method.deleteSchema, request, options);
  }
}
