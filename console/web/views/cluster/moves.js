// Moves that run, that are planned, and that this tab has seen end.

import { badge, call, card, format, h, may, meter, patch, poll, table } from "../../kit.js";
import { placeOf } from "../groups/words.js";
import { changeOf, loadPlan, planSize, reasonOf } from "./plan.js";

/**
 * @typedef {import("./model.js").Model} Model
 * @typedef {{move: v1.AssignmentMoveJson, state: "moving" | "planned" | "done", now?: v1.PartitionAssignmentJson}} Row
 */

const TONES = /** @type {const} */ ({ moving: "info", planned: "muted", done: "ok" });
/** A plan looks at every partition. Without a change of the cluster, only load can alter it. */
const PLAN_MS = 60_000;

/** @param {View} view @param {() => Model} current */
export function movesCard(view, current) {
  /** @type {v1.AssignmentMoveJson[] | undefined} */
  let plan;
  let planDue = 0;
  /** The partitions of the topics whose moves are visible. @type {Map<string | undefined, v1.PartitionInfoJson[]>} */
  let details = new Map();
  const hint = h("span");
  /** @type {Table<Row>} */
  const grid = table({
    label: "Moves",
    pageSize: 6,
    empty: () =>
      h("p.blank", plan ? "Nothing is moving, and no moves are planned." : "Nothing is moving."),
    columns: [
      { title: "Partition", cell: (it) => placeOf(it.move) },
      { title: "Move", wide: true, cell: (it) => changeOf(current(), it.move) },
      { title: "State", cell: (it) => badge(it.state, TONES[it.state]) },
      {
        title: "Progress or reason",
        cell: ({ move, now }) =>
          now
            ? progress(current(), now, details.get(now.topic)?.[now.partition ?? 0])
            : reasonOf(move),
      },
    ],
  });

  function draw() {
    const model = current();
    if (!model.isComplete) return;
    patch(hint, `${format.count(model.moving.size)} moving`, plan && ` · ${planSize(plan)}`);
    grid.set(rowsOf(model, plan ?? []));
  }

  /** @param {AbortSignal} signal */
  async function load(signal) {
    if (may("describe", "cluster") && performance.now() >= planDue) {
      planDue = performance.now() + PLAN_MS;
      plan = await loadPlan(signal).catch((error) => {
        planDue = 0;
        throw error;
      });
    }
    const fresh = new Map();
    for (const { now } of grid.visible()) {
      if (!now?.unwell || fresh.has(now.topic)) continue;
      // The topic may be gone by now. Then the move only lacks its size.
      const answer = await call("TopicService/GetTopic", { name: now.topic }, { signal }).catch(
        () => null,
      );
      fresh.set(now.topic, answer?.topic?.partitions);
    }
    details = fresh;
    draw();
  }
  const { status } = poll(view.signal, load, { everyMs: 2000 });
  const outdate = () => {
    planDue = 0;
  };
  return {
    element: card({ title: "Moves", hint, flush: true }, status, grid.element),
    draw,
    outdate,
  };
}

/** @param {Model} model @param {v1.AssignmentMoveJson[]} plan @returns {Row[]} */
function rowsOf(model, plan) {
  /** @param {import("./model.js").Move} move @returns {Row} */
  const seen = ({ now, from }) => {
    const move = { ...now, oldReplicaIds: from, newReplicaIds: now.replicaIds };
    return now.settled ? { move, state: "done" } : { move, state: "moving", now };
  };
  /** @type {Row[]} */
  const planned = plan
    .filter((it) => !model.moving.has(placeOf(it)))
    .map((move) => ({ move, state: "planned" }));
  return [...[...model.moving.values()].map(seen), ...planned, ...model.finished.map(seen)];
}

/** @param {Model} model @param {v1.PartitionAssignmentJson} now @param {v1.PartitionInfoJson} [details] */
export function progress(model, now, { sizeBytes, replicas = now.unwell } = {}) {
  const silent = now.replicaIds?.find((id) => model.isSilent(id));
  if (silent) return `waits for ${model.name(silent)}`;
  if (!now.leaderId) return "waits for a leader";
  if (!now.unwell) return "changing replicas";
  if (!sizeBytes) return "copying";
  // The leader reports the missing bytes only once a replica has been behind for 10 s.
  const behind = Math.max(0, ...(replicas ?? []).map((it) => Number(it.behindBytes ?? 0)));
  if (!behind) return `copying ${format.bytes(sizeBytes)}`;
  const copied = Math.max(0, Number(sizeBytes) - behind);
  return [
    `${format.bytes(copied)} of ${format.bytes(sizeBytes)}`,
    meter(copied / Number(sizeBytes), "Copied"),
  ];
}
