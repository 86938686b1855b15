// The dialogs that create, edit and delete a consumer group, and the marks of what they have declared.

import { badge, call, format, formDialog, h, kelda, navigate, notice } from "../../kit.js";
import { operand } from "../topics/input.js";
import { changes, FILTER, isChanged, QUEUE_SETTINGS, selects, valuesOf } from "./settings.js";
import { command, isQueue, sum } from "./words.js";

/** The first consumer group of a cluster waits until its coordinator has a leader. */
const PATIENT = { timeoutMs: 60_000 };
const MODES = [
  ["log", "log: in order, by partition"],
  ["queue", "queue: any worker, any record"],
  ["queue-by-key", "queue by key: in order, by key"],
];
const STARTS = [
  ["earliest", "The oldest record"],
  ["latest", "The end"],
];
const DECLARED = "Declared: members cannot change it.";

/** @type {Field} */
const TOPICS = {
  name: "topics",
  label: "Topics",
  hint: "Separate names by commas; a * at the end makes a prefix.",
};

/** @returns {Field[]} */
const settingFields = () => [
  { name: "filter", label: "Filter", type: "textarea", rows: 2, placeholder: "All records" },
  ...QUEUE_SETTINGS.map(({ name, label, preset }) => ({
    name,
    label,
    placeholder: preset,
    hint: name === "retryDelayMsMax" ? "It also limits the first delay." : undefined,
    half: true,
  })),
  { name: "skipDamaged", label: "Skip damaged records that no replica has", type: "checkbox" },
];

/** The settings that each row of the card shows. @type {Record<string, string[]>} */
const SHOWN_IN = {
  Filter: ["filter"],
  Lease: ["lease_ms"],
  Attempts: ["attempts_max"],
  "Retry delay": ["retry_delay_ms", "retry_delay_ms_max"],
  Window: ["window_records"],
  Breaker: ["breaker_percent"],
};

/** @param {v1.ConsumerGroupJson} group @param {Record<string, Child>} rows */
export function markDeclared({ declared = [] }, rows) {
  const all = declared.includes("filter") ? { Filter: "none", ...rows } : rows;
  return Object.entries(all).map(([label, value]) => {
    const names = SHOWN_IN[label] ?? [];
    const count = names.filter((it) => declared.includes(it)).length;
    const mark = badge(count < names.length ? "partly declared" : "declared", "info");
    return [label, [value, count > 0 && h("span", { title: DECLARED }, " ", mark)]];
  });
}

export async function createGroup() {
  let group = "";
  /** @param {Values} values */
  function read(values) {
    const change = changes({}, values, values.mode !== "log");
    if (!change.request.topics) throw new Error("Give at least one topic.");
    return change;
  }
  const isDone = await formDialog({
    title: "Create consumer group",
    intro: "A filter or a setting that you give is declared: members cannot change it.",
    fields: [
      { name: "name", label: "Name", required: true },
      { ...TOPICS, required: true },
      { name: "mode", label: "Mode", type: "select", options: MODES, half: true },
      { name: "from", label: "Start at", type: "select", options: STARTS, half: true },
      ...settingFields().map((it) =>
        it.half ? { ...it, when: (/** @type {Values} */ { mode }) => mode !== "log" } : it,
      ),
    ],
    submit: "Create",
    command(values) {
      const flags = [read(values).flags, "--mode", values.mode, "--from", values.from];
      return kelda("group", "create", operand(values.name.trim() || "NAME", flags));
    },
    async run(values) {
      group = values.name.trim();
      const mode = /** @type {v1.GroupModeJson} */ (
        `GROUP_MODE_${values.mode.replaceAll("-", "_").toUpperCase()}`
      );
      const boundary = values.from === "latest" ? "BOUNDARY_LATEST" : "BOUNDARY_EARLIEST";
      await call(
        "GroupService/CreateGroup",
        { group, mode, start: { boundary }, ...read(values).request },
        PATIENT,
      );
      return `Created consumer group ${group}`;
    },
  });
  if (isDone) navigate(["groups", group]);
}

/** @param {string} name */
export async function editGroup(name) {
  const state = await call("GroupService/DescribeGroup", { group: name });
  const { group = {}, partitions = [] } = state;
  const before = valuesOf(group);
  /** @param {Values} values */
  function read(values) {
    const change = changes(before, values, isQueue(group));
    if (!change.flags.length) throw new Error("Change a setting first.");
    return change;
  }
  const topics = [...new Set(partitions.map((it) => it.position?.topic ?? ""))];
  /** @type {string[]} */
  let dropped = [];
  return formDialog({
    title: `Edit ${name}`,
    intro: [
      "A filter or a setting that you change is declared: members cannot change it. ",
      isPartlyHidden(state) &&
        "To edit its topics and its filter, you need describe on all its topics.",
    ],
    fields: editFields(state, before),
    submit: "Save",
    async preview(values) {
      const wanted = isChanged(before, values, "topics") && read(values).request.topics;
      dropped = wanted ? topics.filter((it) => !selects(wanted, it)) : [];
      const loss = h("p", "It forgets which records are done there.");
      return dropped.length > 0 && notice("warn", `It stops reading ${dropped.join(", ")}`, loss);
    },
    consent: () => dropped.length > 0 && "Forget its position in these topics",
    command(values) {
      const { request, flags } = read(values);
      // Without --force, the command refuses topics that are left out, or may not exist yet.
      const isForced =
        dropped.length > 0 || request.topics?.names?.some((it) => !topics.includes(it));
      return kelda("group", "alter", operand(name, flags, isForced && "--force"));
    },
    async run(values) {
      await call("GroupService/UpdateGroup", { group: name, ...read(values).request });
      return `Altered consumer group ${name}`;
    },
  });
}

/** @param {v1.DescribeGroupResponseJson} state */
const isPartlyHidden = ({ group, hasHiddenTopics }) =>
  hasHiddenTopics || group?.filter === "(hidden)";

/** @param {v1.DescribeGroupResponseJson} state @param {Values} before @returns {Field[]} */
function editFields(state, before) {
  const { group = {} } = state;
  // A form that showed only some of the topics would drop the others.
  const fields = [TOPICS, ...settingFields()].filter(({ name, half }) =>
    half ? isQueue(group) : !isPartlyHidden(state) || name === "skipDamaged",
  );
  const declared = [FILTER, ...QUEUE_SETTINGS].filter(
    (it) => group.declared?.includes(it.declared) && fields.some(({ name }) => name === it.name),
  );
  return [
    ...fields.map((it) => ({
      ...it,
      value: before[it.name],
      hint: declared.some(({ name }) => name === it.name) ? DECLARED : it.hint,
    })),
    ...declared.map(({ name, label }) => ({
      name: `undeclare-${name}`,
      label: `Undeclare ${label.toLowerCase()}`,
      type: /** @type {const} */ ("checkbox"),
      half: true,
      when: (/** @type {Values} */ values) => !isChanged(before, values, name),
    })),
  ];
}

/** @param {string} name */
export async function deleteGroup(name) {
  const isDone = await formDialog({
    title: `Delete ${name}`,
    intro:
      "This deletes the consumer group with its offsets and settings. Its topics and its dead-letter topic stay. It cannot be undone.",
    submit: "Delete",
    confirm: name,
    async preview(_, signal) {
      const {
        members,
        partitions = [],
        hasHiddenTopics,
      } = await call("GroupService/DescribeGroup", { group: name }, { signal });
      const lag = sum(partitions, (it) => it.position?.lagRecords);
      const isActive = members || partitions.some((it) => it.leasedRecords);
      return [
        isActive &&
          notice("warn", "This consumer group is in use", h("p", "Stop its workers first.")),
        lag > 0n &&
          notice(
            "warn",
            `It has not processed ${hasHiddenTopics ? "at least " : ""}${format.plural(lag, "record")}`,
          ),
      ];
    },
    command: () => command("group delete", [name]),
    async run() {
      await call("GroupService/DeleteGroup", { group: name }, PATIENT);
      return `Deleted consumer group ${name}`;
    },
  });
  if (isDone) navigate(["groups"]);
}
