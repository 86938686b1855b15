// What each consumer group of a topic did with one record.

import { call, follow, h, isAbort, link, patch, table } from "../../kit.js";
import { readersOf } from "../groups/readers.js";
import { letterLink, stateBadge, why } from "../groups/records.js";

/** @typedef {{name: string, record?: v1.DescribeRecordResponseJson, error?: string}} Fate */

/** Only the consumer groups on the page are asked. */
const PAGE_SIZE = 10;

/** @param {v1.DescribeRecordRequestJson & {topic: string}} place @param {AbortSignal} closed */
export function fates(place, closed) {
  /** @type {Table<Fate>} */
  const grid = table({
    label: "Consumer groups",
    pageSize: PAGE_SIZE,
    empty: () => h("p.muted", "No consumer group reads this topic."),
    onPage: () => live.refresh(),
    columns: [
      {
        title: "Consumer group",
        cell: ({ name }) => h("span.group-name", link(name, ["groups", name])),
      },
      { title: "State", cell: ({ record }) => record && stateBadge(record) },
      { title: "Why", cell: explanation },
      { title: "Attempts", numeric: true, wide: true, cell: (it) => it.record?.attempts },
    ],
  });
  const notes = h("div");
  /** @type {Fate[] | undefined} */
  let rows;
  const live = follow(closed, async (signal) => {
    if (!rows) {
      const readers = await readersOf(place.topic, signal);
      rows = readers.groups.map(({ name = "" }) => ({ name }));
      patch(notes, readers.notes);
    }
    grid.set(rows);
    for (const row of grid.visible()) {
      try {
        row.record = await call(
          "GroupService/DescribeRecord",
          { group: row.name, ...place },
          { signal },
        );
      } catch (error) {
        if (isAbort(error)) throw error;
        row.error = /** @type {Error} */ (error).message;
      }
      grid.set(rows);
    }
  });
  return h("section.fates", { "aria-label": "Consumer groups" }, live.status, grid.element, notes);
}

/** @param {Fate} fate */
function explanation({ name, record, error = "Asking…" }) {
  if (!record) return h("span.muted.wrap", error);
  return h(
    "span.wrap",
    why(record),
    record.deadLetter && [": ", letterLink(name, record.deadLetter)],
  );
}
