// The cluster: its nodes, the replicas on them, and moves.

import {
  button,
  call,
  card,
  follow,
  h,
  may,
  notice,
  page,
  patch,
  poll,
  sleep,
  stream,
} from "../../kit.js";
import { needs } from "../groups/words.js";
import { Model } from "./model.js";
import { movesCard } from "./moves.js";
import { findings, nodesTable } from "./nodes.js";
import { picture } from "./picture.js";
import { rebalanceDialog } from "./plan.js";

/** Changes within this time are drawn together. */
const DRAW_MS = 250;

/** @param {View} view */
export default function (view) {
  let model = new Model();
  /** @type {v1.GetClusterStatsResponseJson} */
  let figures = {};
  const mayDescribe = may("describe", "cluster");
  const warnings = h("div.status.stack.findings");
  const nodes = nodesTable(() => model);
  const replicas = picture(view, () => model);
  const moves = movesCard(view, () => model);
  function drawNow() {
    model.missing = figures.missingNodeIds ?? [];
    patch(warnings, findings(model));
    const disks = new Map(figures.nodes?.map((it) => [it.nodeId, it.storage]));
    nodes.set(model.byRack().map((it) => ({ ...it, storage: disks.get(it.id) })));
    replicas.draw();
    moves.draw();
  }
  const draw = throttled(view.signal, drawNow);

  const watch = follow(view.signal, async (signal, alive) => {
    const next = new Model();
    const request = { heartbeatIntervalMs: 30_000 };
    for await (const { state, change } of stream("ClusterService/WatchCluster", request, {
      signal,
    })) {
      alive();
      const update = state ?? change;
      if (!update) continue;
      if (!next.nodes.size) Object.assign(next, { finished: model.finished, drains: model.drains });
      next.apply(update);
      // The first state is drawn as it comes. After a break, the old one stays until the new is whole.
      if (next.isComplete || !model.isComplete) model = next;
      if (!update.more) moves.outdate();
      if (state && !update.more) drawNow();
      else draw();
    }
  });
  /** @param {AbortSignal} signal */
  async function measure(signal) {
    figures = await call("StatsService/GetClusterStats", {}, { signal });
    if (model.nodes.size) draw();
  }
  const status = mayDescribe
    ? poll(view.signal, measure, { everyMs: 5000 }).status
    : notice(
        "info",
        "You see only the replicas of your topics",
        h("p", "For totals, disks and the plan, ask an administrator for describe on the cluster."),
      );
  const actions = button("Rebalance", () => rebalanceDialog(model).then(moves.outdate), {
    icon: "refresh",
    ...needs(may("manage", "cluster"), "manage on the cluster"),
  });
  const subtitle = "Nodes, the replicas on them, and moves between them.";
  watch.status.classList.add("watch");
  return page(
    { title: "Cluster", subtitle, actions },
    watch.status,
    status,
    warnings,
    card({ title: "Nodes", flush: true }, nodes.element),
    moves.element,
    replicas.element,
  );
}

/** Runs `work` at once, and then at most once in `DRAW_MS`. @param {AbortSignal} signal @param {() => void} work */
function throttled(signal, work) {
  let [isDue, isRunning] = [false, false];
  return async () => {
    isDue = true;
    if (isRunning) return;
    for (isRunning = true; isDue && !signal.aborted; await sleep(DRAW_MS, signal)) {
      isDue = false;
      work();
    }
    isRunning = false;
  };
}
