import type { MessageInitShape } from "@bufbuild/protobuf";
import { checkedMessage } from "../check/message.js";
import { ignored, KeldaError, present } from "../errors.js";
import {
  type CompactTopicRequestSchema,
  type CompactTopicResponse,
  type DescribeTableRequestSchema,
  type DescribeTableResponse,
  TableService,
} from "../gen/kelda/v1/table_service_pb.js";
import type { Topic, TopicConfig } from "../gen/kelda/v1/topic_pb.js";
import {
  type AddPartitionsRequestSchema,
  CreateTopicRequestSchema,
  type DeleteRecordsRequestSchema,
  type DeleteRecordsResponse,
  type DeleteTopicRequestSchema,
  type GetTopicRequestSchema,
  type ListOffsetsRequestSchema,
  type ListOffsetsResponse,
  ListTopicsRequestSchema,
  TopicService,
  type UpdateTopicRequestSchema,
} from "../gen/kelda/v1/topic_service_pb.js";
import type { CallOptions, Channel } from "../net/channel.js";

const { method } = TopicService;

/** Manages topics. */
export class Topics {
  readonly #channel: Channel;

  /** @internal */
  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /**
   * Creates a topic, and waits until its partitions have leaders. It throws TOPIC_EXISTS if there is
   * one; with `ifNotExists`, it returns that as it is.
   */
  async create(
    request: MessageInitShape<typeof CreateTopicRequestSchema>,
    options?: CallOptions,
  ): Promise<Topic> {
    const { name, config, schema, ifNotExists } = checkedMessage(CreateTopicRequestSchema, request);
    const call = ifNotExists ? "call" : "callOnce";
    try {
      const { topic, existed } = await this.#channel[call](method.createTopic, request, options);
      if (schema && !existed && !topic?.schema) throw ignored("schema");
      if (!existed) confirm(config, topic?.config);
      return present(topic);
    } catch (error) {
      // An older node ignores the field.
      if (ifNotExists && KeldaError.is(error, "TOPIC_EXISTS")) return this.get({ name }, options);
      throw error;
    }
  }

  /** Returns a topic with its partitions. It throws UNKNOWN_TOPIC if there is none. */
  async get(
    request: MessageInitShape<typeof GetTopicRequestSchema>,
    options?: CallOptions,
  ): Promise<Topic> {
    return present((await this.#channel.call(method.getTopic, request, options)).topic);
  }

  /** Yields the topics of all pages in order of name, without their partitions. */
  async *list(
    request: MessageInitShape<typeof ListTopicsRequestSchema> = {},
    options?: CallOptions,
  ): AsyncGenerator<Topic, void> {
    const next = checkedMessage(ListTopicsRequestSchema, request);
    for (let { pageToken } = next; ;) {
      const page = await this.#channel.call(method.listTopics, { ...next, pageToken }, options);
      yield* page.topics;
      if (!page.nextPageToken) return;
      pageToken = page.nextPageToken;
    }
  }

  /** Changes the configuration, the replication factor or the number of partitions. */
  async update(
    request: MessageInitShape<typeof UpdateTopicRequestSchema>,
    options?: CallOptions,
  ): Promise<Topic> {
    const { topic } = await this.#channel.call(method.updateTopic, request, options);
    if (!request.updateMask?.paths?.length) confirm(request.config, topic?.config);
    return present(topic);
  }

  /** Deletes a topic and all its records. */
  async delete(
    request: MessageInitShape<typeof DeleteTopicRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.callOnce(method.deleteTopic, request, options);
  }

  /** Raises the number of partitions. Keys may move to other partitions; records do not. */
  async addPartitions(
    request: MessageInitShape<typeof AddPartitionsRequestSchema>,
    options?: CallOptions,
  ): Promise<Topic> {
    return present((await this.#channel.call(method.addPartitions, request, options)).topic);
  }

  /** Finds offsets by position or time. */
  listOffsets(
    request: MessageInitShape<typeof ListOffsetsRequestSchema>,
    options?: CallOptions,
  ): Promise<ListOffsetsResponse> {
    return this.#channel.call(method.listOffsets, request, options);
  }

  /** Deletes the oldest records of partitions. */
  deleteRecords(
    request: MessageInitShape<typeof DeleteRecordsRequestSchema>,
    options?: CallOptions,
  ): Promise<DeleteRecordsResponse> {
    return this.#channel.callOnce(method.deleteRecords, request, options);
  }

  /** Asks for a pass of compaction. It is over when no partition of the table is `compacting`. */
  compact(
    request: MessageInitShape<typeof CompactTopicRequestSchema>,
    options?: CallOptions,
  ): Promise<CompactTopicResponse> {
    return this.#channel.call(TableService.method.compactTopic, request, options);
  }

  /** Returns the state of compaction and of the key index in each partition. */
  describeTable(
    request: MessageInitShape<typeof DescribeTableRequestSchema>,
    options?: CallOptions,
  ): Promise<DescribeTableResponse> {
    return this.#channel.call(TableService.method.describeTable, request, options);
  }
}

/** An older node ignores newer settings, and would then delete keys or fill its disk. */
function confirm(
  asked?: Pick<TopicConfig, "compact" | "keyIndex" | "tiered">,
  made?: TopicConfig,
): void {
  if ((asked?.compact && !made?.compact) || (asked?.keyIndex && !made?.keyIndex)) {
    throw ignored("table settings");
  }
  if (asked?.tiered && !made?.tiered) throw ignored("setting tiered");
}
