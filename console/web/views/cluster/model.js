// The cluster as one WatchCluster stream tells it.

import { placeOf } from "../groups/words.js";

/**
 * @typedef {v1.PartitionAssignmentJson} Partition
 * @typedef {{name: string, id?: string, partitions: Partition[]}} Topic
 * @typedef {{now: Partition, from?: string[]}} Move `from` is known if this tab saw it begin.
 */

const FINISHED_MAX = 20;

export class Model {
  /** @type {Map<string, v1.NodeJson>} */
  nodes = new Map();
  /** @type {Map<string, Topic>} */
  topics = new Map();
  /** @type {Map<string, Move>} */
  moving = new Map();
  /** Newest first. @type {Move[]} */
  finished = [];
  /** The most replicas that each node had during its drain. @type {Map<string, number>} */
  drains = new Map();
  /** Nodes that missed the last call for figures. The stream may take 30 s to notice. @type {string[]} */
  missing = [];
  isComplete = false;

  /** @param {v1.ClusterUpdateJson} update */
  apply(update) {
    for (const id of update.removedNodeIds ?? []) this.nodes.delete(id);
    for (const node of update.nodes ?? []) {
      const { id = "", replicaCount = 0 } = node;
      this.nodes.set(id, node);
      this.drains.set(id, Math.max(replicaCount, node.draining ? (this.drains.get(id) ?? 0) : 0));
    }
    for (const name of update.removedTopics ?? []) this.topics.delete(name);
    for (const { name = "", id } of update.topics ?? []) {
      if (this.topics.get(name)?.id !== id) this.topics.set(name, { name, id, partitions: [] });
    }
    for (const [key, { now }] of this.moving) {
      if (this.topics.get(now.topic ?? "")?.id !== now.topicId) this.moving.delete(key);
    }
    for (const partition of update.partitions ?? []) this.#place(partition);
    this.isComplete ||= !update.more;
  }

  /** @param {Partition} now */
  #place(now) {
    const partitions = this.topics.get(now.topic ?? "")?.partitions ?? [];
    const before = partitions[now.partition ?? 0]?.replicaIds;
    partitions[now.partition ?? 0] = now;
    const key = placeOf(now);
    const hasChanged = String(before?.toSorted()) !== String(now.replicaIds?.toSorted());
    const from = this.moving.get(key)?.from ?? (hasChanged ? before : undefined);
    // Without a leader, a partition counts as unsettled although nothing moves.
    if (!now.settled && (from || now.leaderId)) this.moving.set(key, { now, from });
    else {
      this.moving.delete(key);
      if (from) this.finished = [{ now, from }, ...this.finished].slice(0, FINISHED_MAX);
    }
  }

  /** A replaced node may have the name of a dead one. */
  name(id = "") {
    const name = this.nodes.get(id)?.name;
    const isShared = [...this.nodes.values()].some((it) => it.name === name && it.id !== id);
    return name && !isShared ? name : `${name ?? "node"} #${id}`;
  }

  isSilent(id = "") {
    const { alive, ready } = this.nodes.get(id) ?? {};
    // A ready node may miss a call, too: it is busy, has just joined, or has an older version.
    return !alive || (!ready && this.missing.includes(id));
  }

  byRack() {
    const key = (/** @type {v1.NodeJson} */ it) => `${it.rack} ${it.name}`;
    return [...this.nodes.values()].sort((a, b) =>
      key(a).localeCompare(key(b), "en", { numeric: true }),
    );
  }
}
