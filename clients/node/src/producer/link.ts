import type { MessageInitShape } from "@bufbuild/protobuf";
import { protocolError } from "../errors.js";
import type { Limits } from "../gen/kelda/v1/limits_pb.js";
import {
  type ProduceHelloSchema,
  ProduceService,
  type ProduceStreamRequestSchema,
  type ProduceStreamResponse,
} from "../gen/kelda/v1/produce_service_pb.js";
import type { Call, Stream } from "../net/call.js";
import { Mailbox } from "../net/mailbox.js";
import { RECENT_MAX } from "./outbox.js";

export type Hello = MessageInitShape<typeof ProduceHelloSchema>;

/** The facts of a topic that may change while a producer runs. */
export interface TopicShape {
  limits: Limits;
  partitionCount: number;
}

/** One produce stream, and what its welcome says. */
export interface Link extends TopicShape {
  stream: Stream<ProduceStreamResponse>;
  requests: Mailbox<MessageInitShape<typeof ProduceStreamRequestSchema>>;
  epoch: number;
  window: number;
  topicId: bigint;
}

export async function openLink(call: Call, hello: Hello): Promise<Link> {
  const requests: Link["requests"] = new Mailbox({ message: { case: "hello", value: hello } });
  const stream = await call.stream(ProduceService.method.produceStream, requests);
  const { message } = stream.first;
  if (message.case !== "welcome") throw protocolError("a produce stream began without a welcome");
  const { window, limits, partitionCount, topicId } = message.value;
  if (window < 1 || partitionCount < 1 || !limits) {
    throw protocolError("a welcome lacks its window, limits or partitions");
  }
  const epoch = hello.sessionEpoch ?? 0;
  return {
    stream,
    requests,
    epoch,
    window: Math.min(window, RECENT_MAX),
    limits,
    partitionCount,
    topicId,
  };
}
