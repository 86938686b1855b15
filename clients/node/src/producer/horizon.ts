import { DELAY_MS_MAX } from "../check/record.js";
import { invalid } from "../errors.js";
import { TopicService } from "../gen/kelda/v1/topic_service_pb.js";
import type { Channel } from "../net/channel.js";

const AGE_MS_MAX = 60_000;
/** An operator may just have raised the retention for this record. */
const AGE_MS_MAX_TO_REFUSE = 1000;
const READ_TIMEOUT_MS = 5000;

/** How far ahead a topic takes a `deliverAtMs`. That depends on its retention, which no welcome has. */
export class Horizon {
  #delayMsMax = DELAY_MS_MAX;
  #readAt = Number.NEGATIVE_INFINITY;
  #isReading = false;

  constructor(
    private readonly channel: Channel,
    private readonly topic: string,
    private readonly onRead: () => void,
  ) {}

  /**
   * Whether a record may go now. If not, it must wait for `onRead`.
   *
   * @throws KeldaError if the broker would refuse its whole batch.
   */
  allows(deliverAtMs: number): boolean {
    const delayMs = deliverAtMs - Date.now();
    if (delayMs <= 0) return true;
    if (delayMs > DELAY_MS_MAX) {
      throw invalid("deliverAtMs may be at most 366 days ahead, in milliseconds since 1970");
    }
    const isFar = delayMs > this.#delayMsMax;
    if (performance.now() - this.#readAt > (isFar ? AGE_MS_MAX_TO_REFUSE : AGE_MS_MAX)) {
      if (!this.#isReading) void this.#read();
      return false;
    }
    if (!isFar) return true;
    const cause = `${this.topic} keeps records for ${this.#delayMsMax} ms`;
    throw invalid(`the record is due in ${delayMs} ms, but ${cause}: raise its retention`);
  }

  /** The topic may have changed. */
  forget(): void {
    this.#readAt = Number.NEGATIVE_INFINITY;
  }

  async #read(): Promise<void> {
    this.#isReading = true;
    const options = { timeoutMs: READ_TIMEOUT_MS };
    const answer = this.channel.call(TopicService.method.getTopic, { name: this.topic }, options);
    // Without an answer, the retention is left to the broker.
    const config = (await answer.catch(() => undefined))?.topic?.config;
    const retentionMs = config?.keepUntilSettled ? 0 : Number(config?.retentionMs ?? 0);
    this.#delayMsMax = retentionMs > 0 ? retentionMs : DELAY_MS_MAX;
    this.#readAt = performance.now();
    this.#isReading = false;
    this.onRead();
  }
}
