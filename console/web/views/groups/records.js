// Single records of a consumer group: which wait or were lost, and why.

import {
  badge,
  big,
  button,
  call,
  card,
  codeBlock,
  dialog,
  errorBox,
  facts,
  field,
  fill,
  follow,
  format,
  h,
  link,
  table,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { choice, command, placeOf, recordLink, whole } from "./words.js";

/** @type {Record<string, [Tone, string]>} */
const STATES = {
  pending: ["muted", "The consumer group has not processed it yet"],
  leased: ["info", "A worker has it"],
  delayed: ["warn", "Waits for a retry"],
  scheduled: ["muted", "Waits for its delivery time"],
  blocked: ["muted", "Waits for an earlier record of its key"],
  ready: ["muted", "Waits for a worker"],
  done: ["ok", "Acked or committed"],
  "dead letter": ["bad", "The queue gave up on it"],
  filtered: ["muted", "It did not match the filter"],
  expired: ["warn", "Its time to live ran out"],
  cancelled: ["muted", "Cancelled before it was due"],
  lost: ["bad", "Deleted by retention or a trim before it was processed"],
  dropped: ["warn", "A reset passed over it"],
  damaged: ["bad", "No replica could read it"],
  passed: ["muted", "The consumer group started after it, or no longer knows how it ended"],
};
const OF_LOGS = ["lost", "dropped", "damaged"];
const OF_QUEUES = [
  "unsettled",
  "leased",
  "delayed",
  "scheduled",
  "blocked",
  "ready",
  "expired",
  "cancelled",
  ...OF_LOGS,
];

/** @param {View} view @param {string} group @param {boolean} queue */
export function recordsCard(view, group, queue) {
  const states = queue ? OF_QUEUES : OF_LOGS;
  const chosen = () => states.find((it) => it === view.query.get("state")) ?? states[0];
  /** @type {Table<v1.GroupRecordJson>} */
  const grid = table({
    label: "Records",
    empty: () => h("p.blank", `No ${chosen()} records are known.`),
    onPage: () => live.refresh(),
    columns: [
      { title: "Record", cell: range },
      { title: "State", cell: (it) => stateBadge(it.description) },
      { title: "Why", cell: (it) => h("span.prose", why(it.description)) },
      { title: "Attempts", numeric: true, wide: true, cell: (it) => it.description?.attempts },
    ],
  });
  let isLinkedTo = view.query.has("state");
  const live = follow(view.signal, async (signal) => {
    const name = chosen().replace("unsettled", "unspecified").toUpperCase();
    const state = /** @type {v1.RecordStateJson} */ (`RECORD_STATE_${name}`);
    const request = { group, state, pageSize: 10, pageToken: grid.token };
    const page = await call("GroupService/ListGroupRecords", request, { signal });
    grid.set(page.records ?? [], page.nextPageToken ?? "");
    if (isLinkedTo) grid.element.scrollIntoView({ block: "center" });
    isLinkedTo = false;
  });
  /** @type {v1.GroupPartitionJson[]} */
  let partitions = [];
  const actions = [
    choice(
      "State",
      states.map((it) => [it, it]),
      chosen(),
      (state) => {
        view.setQuery({ state });
        grid.reset();
        live.refresh();
      },
    ),
    button("Look up", () => lookUpDialog(group, partitions), { icon: "search" }),
  ];
  const hint = queue
    ? "The records that the queue has read so far. The rest of the lag waits in the topic."
    : "The latest that were not processed.";
  return {
    element: card({ title: "Records", hint, actions, flush: true }, live.status, grid.element),
    /** @param {v1.DescribeGroupResponseJson} state */
    show(state) {
      partitions = state.partitions ?? [];
      live.refresh();
    },
  };
}

/** @param {v1.GroupRecordJson} record */
function range(record) {
  const [first, last] = [big(record.offset), big(record.endOffset) - 1n];
  const text = `${placeOf(record)} @ ${first}${last > first ? `–${last}` : ""}`;
  return h(
    "span.prose",
    record.description?.state === "RECORD_STATE_LOST" ? text : recordLink(record, text),
  );
}

/** @param {v1.DescribeRecordResponseJson} record */
export function stateBadge({ state } = {}) {
  const name = format.label(state, "RECORD_STATE_");
  return badge(name, STATES[name]?.[0]);
}

/** @param {v1.DescribeRecordResponseJson} record */
export function why({ state, memberId, untilTimeMs, lastCause, isolated } = {}) {
  const name = format.label(state, "RECORD_STATE_");
  const cause = format.label(lastCause, "REDELIVERY_CAUSE_");
  const parts = [
    name === "leased" && memberId ? `${memberId} has it` : STATES[name]?.[1],
    untilTimeMs && `${name === "leased" ? "lease ends" : "due"} ${format.ago(untilTimeMs)}`,
    cause && `came back: ${cause === "redriven" ? "its dead letter was retried" : cause}`,
    isolated && "delivered alone",
  ];
  return parts.filter(Boolean).join(" · ");
}

/** @param {string} group @param {v1.DeadLetterJson} letter */
export function letterLink(group, { detail, reason, offset = "0" }) {
  const text = visible(detail ?? format.label(reason, "DEAD_LETTER_REASON_"));
  return link(h("bdi", text), ["dead-letters", group], { offset });
}

/** @param {string} group @param {v1.GroupPartitionJson[]} partitions */
function lookUpDialog(group, partitions) {
  const options = [...new Set(partitions.map((it) => it.position?.topic ?? ""))].map((it) => [
    it,
    it,
  ]);
  const fields = [
    field({ name: "topic", label: "Topic", type: "select", options, required: true }),
    field({ name: "partition", label: "Partition", value: "0", half: true }),
    field({ name: "offset", label: "Offset", half: true }),
  ];
  const result = h("div.status.stack", { "aria-live": "polite" });
  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    // A late answer to an earlier question goes into an element that is no longer shown.
    const answer = h("div.stack");
    fill(result, answer);
    fill(
      answer,
      await lookUp(
        group,
        fields.map((it) => it.value()),
      ).catch(errorBox),
    );
  }
  const footer = h("footer.row", h("button.button.primary", { type: "submit" }, "Look up"));
  const inputs = h(
    "fieldset.fields",
    fields.map((it) => it.element),
  );
  dialog({ title: "Look up a record" }, h("form.stack", { onsubmit }, inputs, result, footer));
  fields[2].control.focus();
}

/** @param {string} group @param {string[]} typed */
async function lookUp(group, [topic, ...typed]) {
  const [partition, offset] = [whole(typed[0], "partition"), whole(typed[1], "offset")];
  const place = { topic, partition: Number(partition), offset };
  const record = await call("GroupService/DescribeRecord", { group, ...place });
  const letter = record.deadLetter;
  return [
    facts([
      ["Record", recordLink(place)],
      ["State", stateBadge(record)],
      ["Why", why(record)],
      record.attempts !== undefined && ["Attempts", record.attempts],
      letter && ["Dead letter", letterLink(group, letter)],
    ]),
    codeBlock(command("group record", [group, topic, offset], { partition })),
  ];
}
