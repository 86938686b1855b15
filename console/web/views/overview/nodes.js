// The health and the nodes by rack, from one watch of the cluster.

import {
  badge,
  card,
  follow,
  format,
  h,
  link,
  loading,
  may,
  notice,
  patch,
  stream,
} from "../../kit.js";
import { health } from "./health.js";

/** @param {AbortSignal} signal */
export function watchNodes(signal) {
  const banner = h("div.health", { role: "status" }, loading());
  const racks = h("div.grid");
  /** @type {Map<string | undefined, v1.NodeJson>} */
  const nodes = new Map();
  /** @type {Map<string, v1.PartitionAssignmentJson>} */
  const partitions = new Map();
  /** @type {v1.GetClusterStatsResponseJson} */
  let figures = {};
  let isCurrent = false;

  function render() {
    if (!isCurrent) return;
    const all = [...nodes.values()];
    const [tone, sentence, nextStep] = health(
      all,
      [...partitions.values()],
      figures.missingNodeIds ?? [],
    );
    patch(
      banner,
      notice(
        tone,
        sentence,
        h("p", `${nextStep} `, tone !== "ok" && link("See the cluster", ["cluster"])),
      ),
    );
    const names = [...new Set(all.map((it) => it.rack))].sort();
    const tiles = (/** @type {string | undefined} */ rack) =>
      all.filter((it) => it.rack === rack).map((it) => tile(it, figures));
    patch(
      racks,
      names.map((rack) =>
        h("div.zone", h("h3.muted.small", rack ?? "No rack"), h("div.grid", tiles(rack))),
      ),
    );
  }

  const { status } = follow(signal, async (signal, alive) => {
    nodes.clear();
    partitions.clear();
    const request = { onlyUnwell: true, heartbeatIntervalMs: 10_000 };
    try {
      for await (const event of stream("ClusterService/WatchCluster", request, {
        signal,
        silenceMs: 25_000,
      })) {
        const update = event.state ?? event.change ?? {};
        for (const node of update.nodes ?? []) nodes.set(node.id, node);
        for (const id of update.removedNodeIds ?? []) nodes.delete(id);
        const gone = new Set([
          ...(update.removedTopics ?? []),
          ...(update.topics ?? []).map((it) => it.name),
        ]);
        for (const [key, it] of partitions) if (gone.has(it.topic)) partitions.delete(key);
        for (const it of update.partitions ?? []) partitions.set(`${it.topic}/${it.partition}`, it);
        isCurrent = !update.more;
        alive();
        render();
      }
    } finally {
      // An old "healthy" is worse than none.
      isCurrent = false;
      patch(banner);
      patch(racks, h("p.muted", "Not known at the moment."));
    }
  });

  return {
    status,
    banner,
    element: card({ title: "Nodes by rack" }, racks),
    /** @param {v1.GetClusterStatsResponseJson} next */
    setFigures(next) {
      figures = next;
      render();
    },
  };
}

/** @param {v1.NodeJson} node @param {v1.GetClusterStatsResponseJson} figures */
function tile(node, figures) {
  const { storage, tier, uptimeMs } = figures.nodes?.find((it) => it.nodeId === node.id) ?? {};
  const free = storage?.freeBytes ? `used · ${format.bytes(storage.freeBytes)} free` : "in memory";
  return h(
    "div.tile",
    h("div.row", h("b.grow.truncate", node.name), state(node, figures.missingNodeIds ?? [])),
    h("div.muted.small.wrap", node.address, uptimeMs && ` · up ${format.duration(uptimeMs)}`),
    may("describe", "cluster") &&
      h(
        "div.small",
        `${format.plural(node.replicaCount, "replica")} · ${format.plural(node.leaderCount, "leader")}`,
      ),
    storage && h("div.small", `${format.bytes(storage.usedBytes)} ${free}`),
    tier?.damage && h("div", badge("damaged object in the tier", "bad")),
  );
}

/** @param {v1.NodeJson} node @param {string[]} missingIds */
function state(node, missingIds) {
  if (!node.alive) return badge("silent", "bad");
  if (node.lacksRoom) return badge("disk full", "bad");
  if (missingIds.includes(node.id ?? "0")) return badge("no report", "warn");
  if (!node.ready) return badge("not ready", "warn");
  return node.draining ? badge("draining", "info") : badge("ready", "ok");
}
