import type { Channel } from "../net/channel.js";
import { Cluster } from "./cluster.js";
import { Groups } from "./groups.js";
import { Quotas } from "./quotas.js";
import { Schedules } from "./schedules.js";
import { Schemas } from "./schemas.js";
import { Topics } from "./topics.js";

/**
 * Manages a cluster. Requests and answers are the messages of `@kelda/client/proto`; a plain object
 * serves as a request. All calls throw a {@link KeldaError} when they fail. A call that is not
 * idempotent, such as a create or a delete, is not repeated after an unknown outcome.
 */
export class Admin {
  /** Topics and their offsets. */
  readonly topics: Topics;
  /** The schemas of topics. */
  readonly schemas: Schemas;
  /** Consumer groups and their dead letters. */
  readonly groups: Groups;
  /** Repeating jobs. */
  readonly schedules: Schedules;
  /** Quotas. */
  readonly quotas: Quotas;
  /** Nodes and the placement of partitions. */
  readonly cluster: Cluster;

  /** @internal */
  constructor(channel: Channel) {
    this.topics = new Topics(channel);
    this.schemas = new Schemas(channel);
    this.groups = new Groups(channel);
    this.schedules = new Schedules(channel);
    this.quotas = new Quotas(channel);
    this.cluster = new Cluster(channel);
  }
}
