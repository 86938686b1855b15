import type { MessageInitShape } from "@bufbuild/protobuf";
import { checkedMessage } from "../check/message.js";
import { check } from "../check/options.js";
import { ignored, KeldaError, present } from "../errors.js";
import {
  type DeadLetter,
  ListDeadLettersRequestSchema,
  type PeekDeadLetterRequestSchema,
  type PurgeDeadLettersRequestSchema,
  RedriveDeadLettersRequestSchema,
  RetryDeadLettersRequestSchema,
} from "../gen/kelda/v1/dead_letter_pb.js";
import type { GroupMode, GroupOffset } from "../gen/kelda/v1/group_pb.js";
import {
  type CancelScheduledRequestSchema,
  type CommitOffsetsRequestSchema,
  type ConsumerGroup,
  CreateGroupRequestSchema,
  type CreateGroupResponse,
  type DeleteGroupRequestSchema,
  type DescribeGroupRequestSchema,
  type DescribeGroupResponse,
  type DescribeRecordRequestSchema,
  type DescribeRecordResponse,
  type FetchOffsetsRequestSchema,
  type GroupLoss,
  GroupService,
  ListGroupsRequestSchema,
  type OffsetReset,
  type PreviewTrimRequestSchema,
  type ResetGroupsPartitionRequestSchema,
  type ResetOffsetsRequestSchema,
  UpdateGroupRequestSchema,
} from "../gen/kelda/v1/group_service_pb.js";
import type { Mode } from "../member/options.js";
import { MODE, MODES, type ModeName, modeOf } from "../mode.js";
import type { CallOptions, Channel } from "../net/channel.js";

const { method } = GroupService;
/** These errors of a call show that the node knows it. */
const PROBE_ANSWERS = ["INVALID_ARGUMENT", "PERMISSION_DENIED"];

/** Manages consumer groups and their dead letters. Most calls throw UNKNOWN_GROUP if there is none. */
export class Groups {
  readonly #channel: Channel;

  /** @internal */
  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /**
   * Creates a consumer group without taking a record. It declares the filter and the settings of the
   * request, so no member changes them. `mode` may be spelled as for a member.
   *
   * @throws KeldaError GROUP_EXISTS without `ifNotExists`; UNIMPLEMENTED until all nodes have this call.
   */
  async create(
    request: Omit<MessageInitShape<typeof CreateGroupRequestSchema>, "mode"> & {
      mode?: GroupMode | Mode | undefined;
    },
    options?: CallOptions,
  ): Promise<CreateGroupResponse> {
    const fields = request as MessageInitShape<typeof CreateGroupRequestSchema>;
    const message = { ...checkedMessage(CreateGroupRequestSchema, fields) };
    if (typeof request.mode === "string") {
      check("mode", request.mode, MODE);
      message.mode = MODES[modeOf(request.mode) as ModeName];
    }
    const call = message.ifNotExists || message.validateOnly ? "call" : "callOnce";
    return this.#channel[call](method.createGroup, message, options);
  }

  /** Yields the consumer groups of all pages in order of name, except damaged ones. */
  async *list(
    request: MessageInitShape<typeof ListGroupsRequestSchema> = {},
    options?: CallOptions,
  ): AsyncGenerator<ConsumerGroup, void> {
    const next = checkedMessage(ListGroupsRequestSchema, request);
    for (let { pageToken } = next; ;) {
      const page = await this.#channel.call(method.listGroups, { ...next, pageToken }, options);
      yield* page.groups;
      if (!page.nextPageToken) return;
      pageToken = page.nextPageToken;
    }
  }

  /** Returns members, assignment and lag. */
  describe(
    request: MessageInitShape<typeof DescribeGroupRequestSchema>,
    options?: CallOptions,
  ): Promise<DescribeGroupResponse> {
    return this.#channel.call(method.describeGroup, request, options);
  }

  /** Returns the state of one record in a consumer group, and why it came again. */
  describeRecord(
    request: MessageInitShape<typeof DescribeRecordRequestSchema>,
    options?: CallOptions,
  ): Promise<DescribeRecordResponse> {
    return this.#channel.call(method.describeRecord, request, options);
  }

  /** Returns the records that each consumer group would lose by `topics.deleteRecords`. */
  async previewTrim(
    request: MessageInitShape<typeof PreviewTrimRequestSchema>,
    options?: CallOptions,
  ): Promise<GroupLoss[]> {
    return (await this.#channel.call(method.previewTrim, request, options)).losses;
  }

  /**
   * Changes topics, filter or configuration, pauses or resumes. It declares the values that it sets;
   * `undeclare` leaves them to the members again. `validateOnly` only checks, and throws UNIMPLEMENTED
   * if a node is too old for that.
   */
  async update(
    request: MessageInitShape<typeof UpdateGroupRequestSchema>,
    options?: CallOptions,
  ): Promise<ConsumerGroup> {
    const { group: name, filter, validateOnly } = checkedMessage(UpdateGroupRequestSchema, request);
    if (validateOnly) {
      // An older node would make the change. It lacks CreateGroup too.
      await this.create({ group: name, validateOnly, ifNotExists: true }, options).catch(
        (error) => {
          if (!KeldaError.is(error) || !PROBE_ANSWERS.includes(error.code)) throw error;
        },
      );
    }
    const { group } = await this.#channel.call(method.updateGroup, request, options);
    if (filter && !validateOnly && !group?.filter) throw ignored("filter");
    if (request.priorities?.topics?.length && !group?.priorities) throw ignored("priorities");
    if (request.keyIntervalMs && !group?.keyIntervalMs) throw ignored("key interval");
    return present(group);
  }

  /** Deletes a consumer group. It throws GROUP_ACTIVE while that has members or leases. */
  async delete(
    request: MessageInitShape<typeof DeleteGroupRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.callOnce(method.deleteGroup, request, options);
  }

  /** Replaces a damaged partition of `__groups` by an empty one, without its consumer groups. */
  async resetPartition(
    request: MessageInitShape<typeof ResetGroupsPartitionRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.callOnce(method.resetGroupsPartition, request, options);
  }

  /** Stores offsets of a log that has no members. */
  async commitOffsets(
    request: MessageInitShape<typeof CommitOffsetsRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.call(method.commitOffsets, request, options);
  }

  /** Returns the stored offsets of a log. */
  async fetchOffsets(
    request: MessageInitShape<typeof FetchOffsetsRequestSchema>,
    options?: CallOptions,
  ): Promise<GroupOffset[]> {
    return (await this.#channel.call(method.fetchOffsets, request, options)).offsets;
  }

  /** Moves a consumer group to another position. */
  async resetOffsets(
    request: MessageInitShape<typeof ResetOffsetsRequestSchema>,
    options?: CallOptions,
  ): Promise<OffsetReset[]> {
    return (await this.#channel.callOnce(method.resetOffsets, request, options)).resets;
  }

  /** Keeps a scheduled record from a queue. It throws NOT_SCHEDULED if the record is due. */
  async cancelScheduled(
    request: MessageInitShape<typeof CancelScheduledRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.call(method.cancelScheduled, request, options);
  }

  /** Returns one dead letter with its whole record. */
  async peekDeadLetter(
    request: MessageInitShape<typeof PeekDeadLetterRequestSchema>,
    options?: CallOptions,
  ): Promise<DeadLetter> {
    return present((await this.#channel.call(method.peekDeadLetter, request, options)).deadLetter);
  }

  /** Deletes dead letters, and returns their number. */
  async purgeDeadLetters(
    request: MessageInitShape<typeof PurgeDeadLettersRequestSchema>,
    options?: CallOptions,
  ): Promise<bigint> {
    return (await this.#channel.callOnce(method.purgeDeadLetters, request, options)).purgedCount;
  }

  /** Yields the dead letters of all pages, oldest first, without values and headers. */
  async *listDeadLetters(
    request: MessageInitShape<typeof ListDeadLettersRequestSchema>,
    options?: CallOptions,
  ): AsyncGenerator<DeadLetter, void> {
    for (let next = checkedMessage(ListDeadLettersRequestSchema, request); ;) {
      const page = await this.#channel.call(method.listDeadLetters, next, options);
      yield* page.deadLetters;
      if (page.nextOffset === undefined) return;
      next = { ...next, startOffset: page.nextOffset, topicId: page.topicId || next.topicId };
    }
  }

  /**
   * Puts dead letters back into their queue alone, and returns their number. The timeout holds for
   * each step. The number lacks those of a step whose answer was lost.
   */
  async retryDeadLetters(
    request: MessageInitShape<typeof RetryDeadLettersRequestSchema>,
    options?: CallOptions,
  ): Promise<bigint> {
    let count = 0n;
    for (let next = checkedMessage(RetryDeadLettersRequestSchema, request); ;) {
      const step = await this.#channel.call(method.retryDeadLetters, next, options);
      count += step.retriedCount;
      if (step.nextOffset === undefined) return count;
      next = { ...next, ...after(step) };
    }
  }

  /**
   * Produces dead letters again, for all readers of their topic, and returns their number. The
   * timeout holds for each step.
   */
  async redriveDeadLetters(
    request: MessageInitShape<typeof RedriveDeadLettersRequestSchema>,
    options?: CallOptions,
  ): Promise<bigint> {
    let count = 0n;
    for (let next = checkedMessage(RedriveDeadLettersRequestSchema, request); ;) {
      const step = await this.#channel.callOnce(method.redriveDeadLetters, next, options);
      count += step.redrivenCount;
      if (step.nextOffset === undefined) return count;
      next = { ...next, ...after(step) };
    }
  }
}

/** The id keeps the offsets from being used on a new topic. An older broker sends none. */
function after(step: { nextOffset?: bigint | undefined; endOffset: bigint; topicId: bigint }) {
  return {
    startOffset: step.nextOffset ?? 0n,
    endOffset: step.endOffset,
    topicId: step.topicId || undefined,
  };
}
