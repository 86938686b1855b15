import { once } from "node:events";
import { createServer, type Http2Session, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { ConnectError, type ConnectRouter } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { Client, type ClientOptions } from "../src/index.js";
import {
  ClusterService,
  ConsumeService,
  type LogRecordSchema,
  type ProduceAppend,
  ProduceService,
  type Status,
  StatusSchema,
  type SubscribeHello,
  type SubscribeResponseSchema,
  type SubscribeWelcomeSchema,
} from "../src/proto.js";

/** Makes a status as the broker does. */
export function status(code: number, reason: string, retryAfterMs?: number): Status {
  const field = (writer: BinaryWriter, number: number) =>
    writer.tag(number, WireType.LengthDelimited);
  const entry = field(field(new BinaryWriter(), 1).string("topic"), 2).string("t").finish();
  const info = field(field(new BinaryWriter(), 1).string(reason), 3).bytes(entry).finish();
  const details = [{ typeUrl: "type.googleapis.com/google.rpc.ErrorInfo", value: info }];
  if (retryAfterMs !== undefined) {
    const delay = new BinaryWriter().tag(1, WireType.Varint).int64(Math.floor(retryAfterMs / 1000));
    delay.tag(2, WireType.Varint).int32((retryAfterMs % 1000) * 1e6);
    const value = field(new BinaryWriter(), 1).bytes(delay.finish()).finish();
    details.push({ typeUrl: "type.googleapis.com/google.rpc.RetryInfo", value });
  }
  return create(StatusSchema, { code, message: reason, details });
}

/** Makes the same as an error for a handler to throw. */
export function refusal(code: number, reason: string, retryAfterMs?: number): ConnectError {
  const error = new ConnectError(reason, code);
  error.details = status(code, reason, retryAfterMs).details.map(({ typeUrl, value }) => ({
    type: typeUrl.slice(typeUrl.indexOf("/") + 1),
    value,
  }));
  return error;
}

/** Starts a scripted broker for one test, and returns its address. */
export async function serve(
  t: TestContext,
  routes: (router: ConnectRouter) => void,
  onStream: (stream: ServerHttp2Stream, path: string) => void = () => {},
): Promise<string> {
  const withStatus = (router: ConnectRouter) => {
    router.rpc(ClusterService.method.getStatus, () => ({ ready: true }));
    routes(router);
  };
  const sessions: Http2Session[] = [];
  const server = createServer(
    { settings: { maxConcurrentStreams: 100 } },
    connectNodeAdapter({ routes: withStatus }),
  );
  server.on("session", (session) => sessions.push(session));
  server.on("stream", (stream, headers) =>
    onStream(stream as ServerHttp2Stream, headers[":path"] ?? ""),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const session of sessions) session.destroy();
  });
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Makes a client of a scripted broker. */
export async function connect(
  t: TestContext,
  routes: (router: ConnectRouter) => void,
  options: Partial<ClientOptions> = {},
): Promise<Client> {
  return new Client({
    servers: await serve(t, routes),
    logger: { warn() {}, error() {} },
    ...options,
  });
}

/** Makes a logger that keeps its lines. */
export function recorder() {
  const lines: string[] = [];
  const keep = (line: string) => void lines.push(line);
  return { lines, warn: keep, error: keep };
}

export async function until(condition: () => unknown): Promise<void> {
  const deadline = performance.now() + 60_000;
  while (!(await condition())) {
    if (performance.now() > deadline) throw new Error(`never true: ${condition}`);
    await setTimeout(5);
  }
}

export const forever = new Promise<never>(() => {});

export const LIMITS = {
  recordBytesMax: 1000,
  batchBytesMax: 2000,
  batchRecordsMax: 100,
  recordHeadersMax: 64,
};

/** A broker that acks an append with the offset that `answer` gives. */
export function producing(answer: (append: ProduceAppend) => Promise<bigint>, limits = LIMITS) {
  return (router: ConnectRouter) =>
    router.rpc(ProduceService.method.produceStream, async function* (requests) {
      for await (const { message } of requests) {
        if (message.case !== "append") {
          yield { message: { case: "welcome", value: { window: 4, partitionCount: 1, limits } } };
          continue;
        }
        const partitions = [{ baseOffset: await answer(message.value) }];
        const result = { case: "ok", value: { partitions } } as const;
        yield {
          message: { case: "ack", value: { correlationId: message.value.correlationId, result } },
        };
      }
    });
}

type SubscribeEvent = MessageInitShape<typeof SubscribeResponseSchema>["event"];

/** Makes the welcome of a member that need not hurry. */
export function welcome(
  fields: Omit<MessageInitShape<typeof SubscribeWelcomeSchema>, "$typeName"> = {},
): SubscribeEvent {
  const value = { resumeToken: "r", heartbeatIntervalMs: 1000, silenceMsMax: 600_000, ...fields };
  return { case: "welcome", value };
}

/** Makes a lease of these records. */
export function lease(...records: MessageInitShape<typeof LogRecordSchema>[]): SubscribeEvent {
  const numbered = records.map((record, index) => ({ offset: BigInt(index), record }));
  return {
    case: "records",
    value: { topic: "t", leaseId: 1n, leaseLeftMs: 600_000n, records: numbered },
  };
}

/** A broker that answers each hello with the events of `greet`, and confirms each settle. */
export function subscribing(
  greet: (hello: SubscribeHello) => Iterable<SubscribeEvent> | AsyncIterable<SubscribeEvent>,
) {
  return (router: ConnectRouter) =>
    router.rpc(ConsumeService.method.subscribe, async function* (requests) {
      for await (const { message } of requests) {
        if (message.case === "hello")
          for await (const event of greet(message.value)) yield { event };
        if (message.case !== "settle") continue;
        yield { event: { case: "confirm", value: { correlationId: message.value.correlationId } } };
      }
    });
}
