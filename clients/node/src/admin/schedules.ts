import type { MessageInitShape } from "@bufbuild/protobuf";
import { checkedMessage } from "../check/message.js";
import { explained, present } from "../errors.js";
import {
  type DeleteScheduleRequestSchema,
  JobService,
  ListSchedulesRequestSchema,
  type PauseScheduleRequestSchema,
  type PutScheduleRequestSchema,
  type PutScheduleResponse,
  type Schedule,
} from "../gen/kelda/v1/job_service_pb.js";
import type { CallOptions, Channel } from "../net/channel.js";

const { method } = JobService;

/** Manages schedules, each of which appends a job to its topic at every tick. */
export class Schedules {
  readonly #channel: Channel;

  /** @internal */
  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /** Creates or replaces a schedule. Its ticks have the rights of this caller. */
  put(
    request: MessageInitShape<typeof PutScheduleRequestSchema>,
    options?: CallOptions,
  ): Promise<PutScheduleResponse> {
    return explained(this.#channel.call(method.putSchedule, request, options));
  }

  /** Yields the schedules of one topic or all. */
  async *list(
    request: MessageInitShape<typeof ListSchedulesRequestSchema> = {},
    options?: CallOptions,
  ): AsyncGenerator<Schedule, void> {
    const next = checkedMessage(ListSchedulesRequestSchema, request);
    for (let { pageToken } = next; ;) {
      const page = await explained(
        this.#channel.call(method.listSchedules, { ...next, pageToken }, options),
      );
      yield* page.schedules;
      if (!page.nextPageToken) return;
      pageToken = page.nextPageToken;
    }
  }

  /** Pauses or resumes a schedule. It throws UNKNOWN_SCHEDULE if there is none. */
  async pause(
    request: MessageInitShape<typeof PauseScheduleRequestSchema>,
    options?: CallOptions,
  ): Promise<Schedule> {
    const { schedule } = await explained(
      this.#channel.call(method.pauseSchedule, request, options),
    );
    return present(schedule);
  }

  /** Deletes a schedule, but not its jobs. It throws UNKNOWN_SCHEDULE if there is none. */
  async delete(
    request: MessageInitShape<typeof DeleteScheduleRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await explained(this.#channel.callOnce(method.deleteSchedule, request, options));
  }
}
