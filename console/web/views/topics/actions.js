// The dialogs that create, alter and delete a topic.

import { call, formDialog, h, kelda, navigate, notice } from "../../kit.js";
import { operand } from "./input.js";
import { COMPACTION, changes, keepsLess, LIMITS, SWITCHES, TIERING, valuesOf } from "./settings.js";
import { readersAndLosses } from "./trim.js";

/** These calls wait until every new partition has a leader. */
const PATIENT = { timeoutMs: 120_000 };

const DANGER =
  "If such a node is only cut off, it acknowledges records for the deleted topic, and they are lost.";

export async function createTopic() {
  let name = "";
  const isDone = await formDialog({
    title: "Create topic",
    fields: [
      {
        name: "name",
        label: "Name",
        required: true,
        hint: "Letters, digits, dots, underscores and hyphens.",
      },
      ...fields({}),
    ],
    submit: "Create",
    command: (values) =>
      kelda("topic", "create", operand(values.name.trim() || "NAME", changes({}, values).flags)),
    async run(values) {
      name = values.name.trim();
      const request = { name, ...changes({}, values).request };
      const { topic } = await call("TopicService/CreateTopic", request, PATIENT);
      const stale = topic?.staleNodes?.join(", ");
      if (!stale) return `Created topic ${name}`;
      return `Created topic ${name}, but silent nodes (${stale}) may still have a deleted one. ${DANGER}`;
    },
  });
  if (isDone) navigate(["topics", name]);
}

/** @param {v1.TopicJson} shown */
export async function alterTopic({ name = "", id: topicId }) {
  const { topic = {} } = await call("TopicService/GetTopic", { name, topicId });
  const before = valuesOf(topic);
  /** @param {Values} values */
  const changed = (values) => {
    const change = changes(before, values);
    if (!change.flags.length) throw new Error("Change a setting first.");
    return change;
  };
  /** @param {Values} values */
  const isDestructive = (values) => {
    try {
      return keepsLess(before, values);
    } catch {
      return false;
    }
  };
  return formDialog({
    title: `Alter ${name}`,
    intro:
      "An empty limit returns to its default. With more partitions, keys may move to other ones.",
    fields: [
      ...fields(before),
      {
        name: "confirm",
        label: `Type ${name} to confirm`,
        hint: "With this change, the topic may delete records at once.",
        when: isDestructive,
      },
    ],
    submit: "Save",
    command: (values) => kelda("topic", "alter", operand(name, changed(values).flags)),
    async run(values) {
      const { request, updateMask } = changed(values);
      if (isDestructive(values) && values.confirm.trim() !== name)
        throw new Error("Type the name of the topic first.");
      await call("TopicService/UpdateTopic", { name, topicId, updateMask, ...request }, PATIENT);
      return `Altered topic ${name}`;
    },
  });
}

/** @param {v1.TopicJson} topic */
export async function deleteTopic({ name = "", id: topicId, partitions = [] }) {
  const all = partitions.map(({ partition }) => ({ partition, all: true }));
  const isDone = await formDialog({
    title: `Delete ${name}`,
    intro: "This deletes the topic with all its records and quotas. It cannot be undone.",
    submit: "Delete",
    confirm: name,
    preview: (_, signal) =>
      Promise.all([
        silentReplicas(partitions, signal),
        readersAndLosses({ topic: name, topicId, partitions: all }, signal),
      ]),
    command: () => kelda("topic", "delete", operand(name)),
    async run() {
      await call("TopicService/DeleteTopic", { name, topicId });
      return `Deleted topic ${name}`;
    },
  });
  if (isDone) navigate(["topics"]);
}

/** @param {v1.PartitionInfoJson[]} partitions @param {AbortSignal} signal */
async function silentReplicas(partitions, signal) {
  const replicas = partitions.flatMap((it) => it.replicas ?? []);
  // A caller who may not list the nodes may still delete the topic.
  const listed = await call("ClusterService/ListNodes", {}, { signal }).catch(() => undefined);
  const silent = (listed?.nodes ?? []).filter(
    ({ id, ready }) => !ready && replicas.some((it) => it.nodeId === id),
  );
  const names = silent.map((it) => it.name).join(", ");
  return names && notice("warn", `Silent nodes have replicas: ${names}`, h("p", DANGER));
}

/** @param {string} feature @param {boolean} half @returns {Field[]} */
function checkboxes(feature, half) {
  const switches = SWITCHES.filter((it) => it.feature === feature);
  return switches.map(({ name, label, hint }) => ({ name, label, hint, half, type: "checkbox" }));
}

/** @param {Values} values @returns {Field[]} */
function fields(values) {
  const replicas = ["1", "3", "5"].map((it) => [it, it]);
  if (!values.replicas) replicas.unshift(["", "3, or 1 with fewer nodes"]);
  /** @type {Field[]} */
  const all = [
    { name: "partitions", label: "Partitions", placeholder: "1" },
    { name: "replicas", label: "Replicas", type: "select", options: replicas },
    ...LIMITS.map(({ name, label, preset, endless }) => ({
      name,
      label,
      placeholder: name === "retentionMs" ? `${preset}; for a table, forever` : preset,
      hint: endless && `Such as ${name === "retentionMs" ? "12h" : "10GiB"}, or ${endless}.`,
    })),
    ...checkboxes("General", false),
    ...checkboxes("Compaction", true),
    ...checkboxes("KeyIndex", true),
    ...COMPACTION.map(({ name, label, preset }) => ({
      name,
      label,
      placeholder: preset,
      when: (/** @type {Values} */ it) => it.compact,
    })),
    ...checkboxes("Tiering", false),
    ...TIERING.map(({ name, label, preset }) => ({
      name,
      label,
      placeholder: preset,
      when: (/** @type {Values} */ it) => it.tiered,
    })),
  ];
  return all.map((it) => ({ half: true, value: values[it.name], ...it }));
}
