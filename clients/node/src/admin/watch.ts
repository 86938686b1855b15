import { type KeldaError, protocolError } from "../errors.js";
import {
  ClusterService,
  type ClusterUpdate,
  type WatchClusterResponse,
} from "../gen/kelda/v1/cluster_service_pb.js";
import { Log } from "../log.js";
import { Backoff } from "../net/backoff.js";
import type { Call, Stream } from "../net/call.js";
import type { Channel } from "../net/channel.js";
import { Patience } from "../net/patience.js";
import { Scope } from "../net/scope.js";
import { Wait } from "../net/wait.js";

const HEARTBEAT_MS = 2000;
const SILENCE_MS_MAX = 3 * HEARTBEAT_MS;

/** The cluster, or a change of it. */
export interface ClusterEvent {
  /** A `state` replaces all that came before. A `change` has everything that differs. */
  type: "state" | "change";
  /** All parts of it in one message. */
  update: ClusterUpdate;
}

/** Yields the events of one stream after another. */
export async function* watch(
  channel: Channel,
  signal: AbortSignal | undefined,
): AsyncGenerator<ClusterEvent, void> {
  const scope = new Scope(channel.scope, signal);
  const backoff = new Backoff();
  const patience = new Patience();
  const open = (call: Call) =>
    call.serverStream(
      ClusterService.method.watchCluster,
      { heartbeatIntervalMs: HEARTBEAT_MS },
      patience,
    );
  const wait = new Wait(new Log(channel.logger, "watch of the cluster"));
  const onFailure = (error: KeldaError) => wait.note(error);
  const persistence = { scope, backoff, onFailure, timeoutMs: channel.timeoutMs };
  try {
    for (;;) {
      const stream = await channel.persist(open, persistence);
      persistence.timeoutMs = channel.followTimeoutMs;
      wait.end();
      try {
        yield* events(stream, backoff, patience);
      } catch (error) {
        stream.call.scope.abort(error);
        await channel.pause(error, persistence);
      }
    }
  } finally {
    scope.abort();
  }
}

/** Joins the parts, so that a broken stream leaves no half of a state behind. */
async function* events(
  stream: Stream<WatchClusterResponse>,
  backoff: Backoff,
  patience: Patience,
): AsyncGenerator<ClusterEvent, never> {
  if (stream.first.event.case !== "state") throw protocolError("a watch began without the state");
  let earlier: ClusterUpdate | undefined;
  for (let message = stream.first; ; message = await stream.next()) {
    const { event } = message;
    if (event.case !== "state") backoff.reset();
    if (event.case === "state" || event.case === "change") {
      const update = earlier ? join(earlier, event.value) : event.value;
      earlier = update.more ? update : undefined;
      if (!update.more) yield { type: event.case, update };
    }
    stream.call.expect(SILENCE_MS_MAX, patience);
  }
}

function join(first: ClusterUpdate, second: ClusterUpdate): ClusterUpdate {
  return {
    ...second,
    nodes: first.nodes.concat(second.nodes),
    removedNodeIds: first.removedNodeIds.concat(second.removedNodeIds),
    topics: first.topics.concat(second.topics),
    removedTopics: first.removedTopics.concat(second.removedTopics),
    partitions: first.partitions.concat(second.partitions),
  };
}
