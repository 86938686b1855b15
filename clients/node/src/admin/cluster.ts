import type { MessageInitShape } from "@bufbuild/protobuf";
import { checked, SIGNAL } from "../check/options.js";
import { present } from "../errors.js";
import {
  ClusterService,
  type DrainNodeRequestSchema,
  type GetAssignmentPlanRequestSchema,
  type GetAssignmentPlanResponse,
  type GetStatusResponse,
  type Node,
  type RebalanceResponse,
  type RemoveNodeRequestSchema,
  type RemoveNodeResponse,
  type TransferLeadershipRequestSchema,
} from "../gen/kelda/v1/cluster_service_pb.js";
import type { CallOptions, Channel } from "../net/channel.js";
import { type ClusterEvent, watch } from "./watch.js";

const { method } = ClusterService;

/** Describes the cluster, and changes where partitions are. */
export class Cluster {
  readonly #channel: Channel;

  /** @internal */
  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /** Returns the status of the answering node, and of the cluster as that sees it. */
  status(options?: CallOptions): Promise<GetStatusResponse> {
    return this.#channel.call(method.getStatus, {}, options);
  }

  /** Returns the nodes in order of id. */
  async listNodes(options?: CallOptions): Promise<Node[]> {
    return (await this.#channel.call(method.listNodes, {}, options)).nodes;
  }

  /**
   * Yields the state of the cluster, then each change. After a broken or silent stream it opens
   * another, which begins with the state again. Leaving the loop ends it.
   *
   * @throws KeldaError CANCELLED when the client closes; the last error if no node has given it a
   * stream within the client's timeout, which after the first stream counts only if it is set. It
   * throws the reason of an aborted `signal`.
   */
  watch(options: Pick<CallOptions, "signal"> = {}): AsyncGenerator<ClusterEvent, void> {
    const { signal } = checked("the options of a watch", options, { signal: SIGNAL });
    return watch(this.#channel, signal);
  }

  /** Returns the moves that would balance the cluster. */
  assignmentPlan(
    request: MessageInitShape<typeof GetAssignmentPlanRequestSchema> = {},
    options?: CallOptions,
  ): Promise<GetAssignmentPlanResponse> {
    return this.#channel.call(method.getAssignmentPlan, request, options);
  }

  /** Starts those moves now. */
  rebalance(options?: CallOptions): Promise<RebalanceResponse> {
    return this.#channel.call(method.rebalance, {}, options);
  }

  /** Starts to move all replicas off a node, or cancels that. */
  async drainNode(
    request: MessageInitShape<typeof DrainNodeRequestSchema>,
    options?: CallOptions,
  ): Promise<Node> {
    return present((await this.#channel.call(method.drainNode, request, options)).node);
  }

  /** Removes a node for good. It throws NODE_IN_USE while the node has replicas. */
  removeNode(
    request: MessageInitShape<typeof RemoveNodeRequestSchema>,
    options?: CallOptions,
  ): Promise<RemoveNodeResponse> {
    return this.#channel.callOnce(method.removeNode, request, options);
  }

  /** Makes another replica the leader of a partition. */
  async transferLeadership(
    request: MessageInitShape<typeof TransferLeadershipRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.call(method.transferLeadership, request, options);
  }
}
