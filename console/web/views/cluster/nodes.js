// The nodes: what each holds, what is wrong, and the drain.

import {
  badge,
  button,
  call,
  codeBlock,
  format,
  formDialog,
  h,
  may,
  meter,
  notice,
} from "../../kit.js";
import { command, needs } from "../groups/words.js";

/** @typedef {import("./model.js").Model} Model */

/** @param {Model} model */
export function troubles(model) {
  /** @param {(node: v1.NodeJson) => unknown} test */
  const names = (test) =>
    model
      .byRack()
      .filter(test)
      .map((it) => model.name(it.id))
      .join(", ");
  const silent = names((it) => model.isSilent(it.id));
  const unready = names((it) => !it.ready && !model.isSilent(it.id));
  const full = names((it) => it.lacksRoom);
  const partitions = [...model.topics.values()].flatMap((it) => it.partitions);
  const leaderless = partitions.filter((it) => !it.leaderId && !it.leaderUnknown).length;
  return [
    leaderless > 0 &&
      notice(
        "bad",
        `${format.plural(leaderless, "partition has", "partitions have")} no leader`,
        h(
          "p",
          "Start the nodes with their replicas. If those are gone for good, see ",
          h("code", "kelda cluster recover-partitions --help"),
        ),
      ),
    silent &&
      notice(
        "bad",
        `No answer from ${silent}`,
        h(
          "p",
          "Start the node again: it keeps its replicas. To replace it, add a node and see ",
          h("code", "kelda cluster remove --help"),
        ),
      ),
    unready &&
      notice(
        "warn",
        `Not ready: ${unready}`,
        h("p", "If this lasts, look at the log of the node."),
      ),
    full &&
      notice(
        "bad",
        `Disk full on ${full}`,
        h("p", "Free disk space, trim a topic, or add a node."),
      ),
  ];
}

/** @param {Model} model @param {v1.GetClusterStatsResponseJson} figures */
export function nodeCards(model, figures) {
  const right = needs(may("manage", "cluster"), "manage on the cluster");
  return model.byRack().map((node) => {
    const name = model.name(node.id);
    const storage = figures.nodes?.find((it) => it.nodeId === node.id)?.storage;
    const numbers = Object.entries({
      Replicas: format.count(node.replicaCount),
      Leaders: format.count(node.leaderCount),
      Stored: storage ? format.bytes(storage.usedBytes) : "–",
      Free: storage?.freeBytes ? format.bytes(storage.freeBytes) : "–",
    }).map(([label, value]) => h("div", h("dt.muted.small", label), h("dd", value)));
    const role = node.leadsCatalog
      ? " · leads the catalog"
      : node.catalogVoter && " · catalog voter";
    const verb = node.draining ? "Cancel drain" : "Drain";
    return h(
      "section.card.node-card",
      { "aria-label": name },
      h(
        "div.row",
        h("h2.wrap", name),
        h("span.grow", stateOf(model, node)),
        button(verb, () => drainDialog(model, node), { small: true, ...right }),
      ),
      h(
        "div.muted.small.wrap",
        h("div", node.rack && `${node.rack} · `, node.address),
        h("div", `Version ${node.version}`, role),
      ),
      // Without this right, the node reports all counts as 0.
      may("describe", "cluster") && [h("dl", numbers), node.draining && drainProgress(model, node)],
    );
  });
}

/** @param {Model} model @param {v1.NodeJson} node */
function stateOf(model, node) {
  if (model.isSilent(node.id)) return badge("silent", "bad");
  if (node.lacksRoom) return badge("disk full", "bad");
  if (!node.ready) return badge("not ready", "warn");
  return node.draining ? badge("draining", "info") : badge("ready", "ok");
}

/** @param {Model} model @param {v1.NodeJson} node */
function drainProgress(model, node) {
  const left = node.replicaCount ?? 0;
  const fraction = 1 - left / (model.drains.get(node.id ?? "") || 1);
  return [
    meter(fraction, "Drain", left ? "info" : "ok"),
    h(
      "div.small",
      left
        ? `${format.plural(left, "replica")} left to move`
        : "It is empty. Remove it, then stop it:",
    ),
    !left && codeBlock(command("cluster remove", [argument(model, node)])),
  ];
}

/** The name, or the id if two nodes share that. @param {Model} model @param {v1.NodeJson} node */
const argument = (model, { id = "", name = "" }) => (model.name(id) === name ? name : id);

/** @param {Model} model @param {v1.NodeJson} node */
function drainDialog(model, node) {
  const [name, undo] = [model.name(node.id), Boolean(node.draining)];
  return formDialog({
    title: undo ? `Cancel the drain of ${name}` : `Drain ${name}`,
    intro: undo
      ? "The node receives replicas again."
      : `Moves ${format.plural(node.replicaCount, "replica")} to the other nodes, a few at a time. Clients go on meanwhile, and you can cancel the drain.`,
    submit: undo ? "Stop draining" : "Drain",
    confirm: undo ? undefined : node.name,
    command: () => command("cluster drain", [argument(model, node)], { undo }),
    async run() {
      await call("ClusterService/DrainNode", { nodeId: node.id, undo });
      return undo ? `${name} receives replicas again` : `Draining ${name}`;
    },
  });
}
