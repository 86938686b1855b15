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
  table,
} from "../../kit.js";
import { command, known, needs } from "../groups/words.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {v1.NodeJson & {storage?: v1.StorageStatusJson}} Row
 */

/** @param {Model} model */
export function findings(model) {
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
    may("describe", "cluster") &&
      model.byRack().map((it) => it.draining && drainProgress(model, it)),
  ];
}

/** @param {() => Model} current @returns {Table<Row>} */
export function nodesTable(current) {
  const right = needs(may("manage", "cluster"), "manage on the cluster");
  /** @type {Column<Row>[]} */
  const figures = [
    {
      title: "Replicas",
      cell: (it) => format.count(it.replicaCount),
      sort: (it) => it.replicaCount ?? 0,
      wide: false,
    },
    {
      title: "Leaders",
      cell: (it) => format.count(it.leaderCount),
      sort: (it) => it.leaderCount ?? 0,
    },
    {
      title: "Stored",
      cell: (it) => known(it.storage?.usedBytes, format.bytes),
      sort: (it) => Number(it.storage?.usedBytes ?? 0),
    },
    {
      title: "Free",
      cell: (it) => known(it.storage?.freeBytes, format.bytes),
      sort: (it) => Number(it.storage?.freeBytes ?? 0),
    },
  ];
  return table({
    label: "Nodes",
    pageSize: 12,
    columns: [
      {
        title: "Node",
        sort: (it) => it.name,
        cell: (it) => h("strong", { title: `Version ${it.version}` }, current().name(it.id)),
      },
      { title: "State", cell: (it) => stateOf(current(), it) },
      { title: "Rack", wide: true, cell: (it) => it.rack, sort: (it) => it.rack },
      { title: "Address", wide: true, cell: (it) => it.address },
      {
        title: "Catalog",
        wide: true,
        cell: (it) => (it.leadsCatalog ? "leader" : it.catalogVoter && "voter"),
      },
      // Without this right, the node reports all counts as 0.
      ...(may("describe", "cluster") ? figures : []).map((it) => ({
        numeric: true,
        wide: true,
        ...it,
      })),
      {
        title: "",
        numeric: true,
        cell: (it) =>
          button(it.draining ? "Cancel drain" : "Drain", () => drainDialog(current(), it), {
            small: true,
            ...right,
          }),
      },
    ],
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
  const [name, left] = [model.name(node.id), node.replicaCount];
  if (!left && [...model.topics.values()].some((it) => it.partitions.some((it) => !it.leaderId))) {
    const advice = h(
      "p",
      "It may still have a replica of a partition without a leader. Keep it running.",
    );
    return notice("info", `Draining ${name}`, advice);
  }
  if (!left) {
    const remove = codeBlock(command("cluster remove", [argument(model, node)]));
    return notice("ok", `${name} is empty`, h("p", "Remove it, then stop it:"), remove);
  }
  const bar = meter(1 - left / (model.drains.get(node.id ?? "") || left), "Drain");
  return notice("info", `Draining ${name}: ${format.plural(left, "replica")} left`, bar);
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
