import { ignored, protocolError } from "../errors.js";
import { ConsumeService } from "../gen/kelda/v1/consume_service_pb.js";
import type { SubscribeHello, SubscribeResponse } from "../gen/kelda/v1/subscribe_pb.js";
import type { Call, Stream } from "../net/call.js";
import { silence } from "../net/failures.js";
import { Mailbox } from "../net/mailbox.js";
import type { Request } from "./session.js";

/** One stream of a member: its heartbeats and its silence. */
export class Link {
  /** When the next message must be sent. */
  heartbeatAt = 0;
  #heardAt = performance.now();
  #hasLeft = false;

  private constructor(
    readonly stream: Stream<SubscribeResponse>,
    private readonly requests: Mailbox<Request>,
    private readonly heartbeatMs: number,
    private readonly silenceMsMax: number,
  ) {}

  static async open(call: Call, hello: SubscribeHello): Promise<Link> {
    const requests = new Mailbox<Request>({ message: { case: "hello", value: hello } });
    const stream = await call.stream(ConsumeService.method.subscribe, requests);
    const { event } = stream.first;
    if (event.case !== "welcome") throw protocolError("a stream began without a welcome");
    const { heartbeatIntervalMs, silenceMsMax } = event.value;
    if (heartbeatIntervalMs <= 0 || silenceMsMax <= 0)
      throw protocolError("a welcome has no intervals");
    // An operator may change the filter later, so only the first welcome must have it.
    const { filter, overrides } = event.value;
    const knowsFilters = filter || overrides.some((it) => it.setting === "filter");
    if (hello.filter && !hello.resumeToken && !knowsFilters) throw ignored("filter");
    return new Link(stream, requests, heartbeatIntervalMs, silenceMsMax);
  }

  /** After the leave, heartbeats must not keep the stream alive. */
  get #silentAt(): number {
    const { call } = this.stream;
    return (this.#hasLeft ? this.#heardAt : call.aliveAt(this.#heardAt)) + this.silenceMsMax;
  }

  /** Without a live stream, another member may own the records by now. */
  isAlive(now: number): boolean {
    return now < this.#silentAt && !this.stream.call.scope.aborted;
  }

  /** Sends all messages that `next` has, or a heartbeat if one is due. */
  send(now: number, next: () => Request["message"] | undefined): void {
    const due = () =>
      this.heartbeatAt <= now ? ({ case: "heartbeat", value: {} } as const) : undefined;
    for (let message = next() ?? due(); message; message = next()) {
      this.requests.push({ message });
      // Early, because timers fire late.
      this.heartbeatAt = now + this.heartbeatMs * 0.75;
    }
  }

  async next(): Promise<SubscribeResponse> {
    const { call } = this.stream;
    call.expect(Math.max(Math.ceil(this.#silentAt - performance.now()), 1));
    const message = await this.stream.next();
    const now = performance.now();
    // If this process was frozen, the message is stale.
    if (now >= this.#silentAt) {
      const error = silence("the stream", this.silenceMsMax);
      call.fail(error);
      throw error;
    }
    if (!this.#hasLeft) this.#heardAt = now;
    return message;
  }

  /** Closes this side, which leaves the consumer group. The broker then closes its own. */
  leave(): void {
    this.#hasLeft = true;
    this.requests.end();
  }
}
