// The moves that would balance the cluster, and the dialog that starts them.

import { call, format, formDialog, kelda, notice, table } from "../../kit.js";
import { placeOf } from "../groups/words.js";

/** @typedef {import("./model.js").Model} Model */

const MOVES_MAX = 100;

/** @param {AbortSignal} signal */
export async function loadPlan(signal) {
  const plan = await call("ClusterService/GetAssignmentPlan", { movesMax: MOVES_MAX }, { signal });
  return plan.moves ?? [];
}

/** @param {v1.AssignmentMoveJson[]} plan */
export const planSize = ({ length }) =>
  `${length}${length === MOVES_MAX ? " or more" : ""} planned`;

/** @param {v1.AssignmentMoveJson} move */
export const reasonOf = (move) => format.label(move.reason, "ASSIGNMENT_REASON_");

/** A move in words; empty if it changes nothing. @param {Model} model @param {v1.AssignmentMoveJson} move */
export function changeOf(
  model,
  { oldReplicaIds = [], newReplicaIds = [], oldLeaderId, newLeaderId },
) {
  /** @param {string[]} ids @param {string[]} others */
  const only = (ids, others) =>
    ids
      .filter((id) => !others.includes(id))
      .map((id) => model.name(id))
      .join(", ");
  const [from, to] = [only(oldReplicaIds, newReplicaIds), only(newReplicaIds, oldReplicaIds)];
  if (from) return to ? `Replica ${from} → ${to}` : `Replica leaves ${from}`;
  if (to) return `Replicas → ${to}`;
  return newLeaderId
    ? `Leader ${oldLeaderId ? model.name(oldLeaderId) : ""} → ${model.name(newLeaderId)}`
    : "";
}

/** @param {Model} model */
export function rebalanceDialog(model) {
  return formDialog({
    title: "Rebalance the cluster",
    intro: "Starts the planned moves now, instead of at the next periodic check.",
    submit: "Rebalance",
    command: () => kelda("cluster", "rebalance"),
    async preview(_, signal) {
      const plan = await loadPlan(signal);
      /** @type {Table<v1.AssignmentMoveJson>} */
      const grid = table({
        label: "Plan",
        pageSize: 6,
        empty: () => notice("ok", "No moves are planned"),
        columns: [
          { title: "Partition", cell: (it) => placeOf(it) },
          { title: "Move", cell: (it) => changeOf(model, it) },
          { title: "Reason", wide: true, cell: reasonOf },
        ],
      });
      grid.set(plan);
      return grid.element;
    },
    async run() {
      const { moves = [] } = await call("ClusterService/Rebalance", {}, { timeoutMs: 30_000 });
      return `Started ${format.plural(moves.length, "move")}`;
    },
  });
}
