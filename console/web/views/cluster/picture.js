// Replicas on nodes: a row for each topic, a column for each node, and a square for each replica.
// Only one page of topics is drawn, and those in trouble come first.

import { card, empty, format, h, link, searchBox, table } from "../../kit.js";
import { placeOf } from "../groups/words.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {import("./model.js").Partition} Partition
 * @typedef {import("./model.js").Topic} Topic
 */

/** A topic with more partitions gets one square for each role, with a count. */
const SQUARES_MAX = 48;
const ROLES = ["leader", "follower", "behind", "down"];

/** @param {View} view @param {() => Model} current */
export function picture(view, current) {
  const text = () => view.query.get("topic") ?? "";
  /** @type {Column<Topic>[]} */
  const columns = [{ title: "Topic", cell: ({ name }) => link(name, ["topics", name]) }];
  const grid = table({
    label: "Replicas",
    columns,
    pageSize: 20,
    empty: () => empty(text() ? "No topic matches" : "No topics"),
  });
  grid.element.classList.add("picture");

  function draw() {
    const model = current();
    columns.length = 1;
    for (const { id = "" } of model.byRack()) {
      columns.push({ title: model.name(id), cell: (topic) => squares(model, topic, id) });
    }
    const wanted = text().toLowerCase();
    const topics = [...model.topics.values()]
      .filter((it) => it.name.toLowerCase().includes(wanted))
      .map((it) => ({ ...it, urgency: urgency(it) }))
      .sort((a, b) => b.urgency - a.urgency || (a.name < b.name ? -1 : 1));
    if (topics.length || model.isComplete) grid.set(topics);
  }

  const search = searchBox("Topic contains", text(), (topic) => {
    view.setQuery({ topic: topic.trim() });
    grid.reset();
    draw();
  });
  const hint = h(
    "div.row",
    ROLES.map((role) => h("span", h(`i.square.is-${role}`), ` ${role}`)),
  );
  return {
    element: card({ title: "Replicas", hint, actions: search, flush: true }, grid.element),
    draw,
  };
}

/** @param {Topic} topic */
function urgency({ name, partitions }) {
  if (partitions.some((it) => !it.leaderId)) return 3;
  if (partitions.some((it) => it.unwell || !it.settled)) return 2;
  return name.startsWith("__") ? 0 : 1;
}

/** The role of a node in a partition, and its cause. @param {Model} model @param {Partition} partition @param {string} id */
function roleOf(model, { replicaIds, leaderId, leaderUnknown, unwell }, id) {
  // A leader that is about to leave is no longer among the replicas.
  if (!replicaIds?.includes(id) && leaderId !== id) return ["none", "no replica"];
  if (model.isSilent(id)) return ["down", "its node is silent"];
  const state = format.label(unwell?.find((it) => it.nodeId === id)?.state, "REPLICA_STATE_");
  if (state) return [state === "behind" ? "behind" : "down", state];
  if (!leaderId && !leaderUnknown) return ["down", "no leader"];
  return [leaderId === id ? "leader" : "follower"];
}

/** @param {Model} model @param {Topic} topic @param {string} id */
function squares(model, { partitions }, id) {
  const roles = partitions.map((it) => roleOf(model, it, id));
  const counts = ROLES.map((role) => ({
    role,
    count: roles.filter((it) => it[0] === role).length,
  })).filter((it) => it.count);
  const label = counts.map((it) => `${it.role}: ${it.count}`).join(", ") || "no replicas";
  const content =
    roles.length > SQUARES_MAX
      ? counts.map((it) =>
          h("span.small", h(`i.square.is-${it.role}`), ` ${format.count(it.count)}`),
        )
      : roles.map(([role, cause = role], index) =>
          h(`i.square.is-${role}`, { title: `${placeOf(partitions[index])}: ${cause}` }),
        );
  return h("div.squares", { role: "img", "aria-label": label }, content);
}
