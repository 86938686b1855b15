import type { MessageInitShape } from "@bufbuild/protobuf";
import {
  ClusterService,
  type DeleteQuotaRequestSchema,
  type SetQuotaRequestSchema,
} from "../gen/kelda/v1/cluster_service_pb.js";
import type { QuotaInfo } from "../gen/kelda/v1/quota_pb.js";
import type { CallOptions, Channel } from "../net/channel.js";

const { method } = ClusterService;

/** Manages quotas. */
export class Quotas {
  readonly #channel: Channel;

  /** @internal */
  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /** Sets a quota, or changes its rate. */
  async set(
    request: MessageInitShape<typeof SetQuotaRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.call(method.setQuota, request, options);
  }

  /** Deletes a quota. It also succeeds if there is none. */
  async delete(
    request: MessageInitShape<typeof DeleteQuotaRequestSchema>,
    options?: CallOptions,
  ): Promise<void> {
    await this.#channel.call(method.deleteQuota, request, options);
  }

  /** Returns the quotas in force on the answering node. */
  async list(options?: CallOptions): Promise<QuotaInfo[]> {
    return (await this.#channel.call(method.listQuotas, {}, options)).quotas;
  }
}
