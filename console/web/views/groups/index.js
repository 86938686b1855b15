// Consumer groups: `#/groups` lists them, and `#/groups/NAME` shows one.

import {
  badge,
  button,
  codeBlock,
  empty,
  format,
  h,
  kelda,
  link,
  may,
  page,
  sparkline,
} from "../../kit.js";
import { createGroup } from "./actions.js";
import { groupPage } from "./detail.js";
import { groupList } from "./list.js";
import { failedPart, percent, rateOf, shown } from "./trouble.js";
import { byFigure, isQueue, known, modeOf, stateOf, topicsOf } from "./words.js";

/** @param {View} view */
export default function (view) {
  const [name] = view.path;
  if (name) return groupPage(view, name);
  const list = groupList(view, {
    label: "Consumer groups",
    choices: [
      ["", "All"],
      ["lag", "Most lag"],
    ],
    rank: () => (view.query.get("order") === "lag" ? "lagRecords" : undefined),
    empty: (isRanked) =>
      isRanked
        ? empty("No consumer group has lag")
        : empty(
            "No consumer groups",
            "Create one, or let its first member do so. You see those that you may describe.",
            codeBlock(kelda("consume", "orders", "--group", "billing")),
          ),
    columns: columns(),
  });
  const subtitle = "The members of a consumer group share the records of its topics.";
  const actions =
    (may("manage", "group") || may("consume", "group")) &&
    button("Create consumer group", createGroup, { kind: "primary", icon: "plus" });
  return page({ title: "Consumer groups", subtitle, actions }, list);
}

/** @returns {Column<import("./list.js").Row>[]} */
function columns() {
  return [
    {
      title: "Name",
      sort: (it) => it.name,
      cell: ({ name }) => h("span.group-name", link(name, ["groups", name])),
    },
    {
      title: "State",
      isMeasured: true,
      sort: ({ group, stats }) =>
        stats?.stalls ? -3 : stats?.failing ? -2 : group.paused ? -1 : (group.memberCount ?? 0),
      cell: (it) => stateOf(it.stats ?? it.group),
    },
    { title: "Mode", sort: (it) => it.group.mode, wide: true, cell: (it) => modeOf(it.group) },
    { title: "Topics", wide: true, cell: (it) => topicsOf(it.group, 3) },
    {
      title: "Acks",
      numeric: true,
      wide: true,
      isMeasured: true,
      sort: (it) => rateOf(it.stats, "acked"),
      cell: (it) => isQueue(it.group) && shown(rateOf(it.stats, "acked"), format.rate),
    },
    {
      title: "Failures",
      numeric: true,
      wide: true,
      isMeasured: true,
      sort: (it) => failedPart(it.stats?.lastMinute),
      cell: (it) => isQueue(it.group) && shown(failedPart(it.stats?.lastMinute), percent),
    },
    { title: "Trend", wide: true, cell: (it) => sparkline(it.lags) },
    {
      title: "Lag",
      numeric: true,
      cell: (it) => known(it.stats?.lagRecords),
      ...byFigure("lagRecords"),
    },
    {
      title: "Dead letters",
      numeric: true,
      wide: true,
      cell: deadLetters,
      ...byFigure("deadLetters"),
    },
  ];
}

/** @param {import("./list.js").Row} row */
function deadLetters({ name, group, stats }) {
  const count = stats?.deadLetters;
  if (Number(count) > 0) return link(badge(format.count(count), "bad"), ["dead-letters", name]);
  return isQueue(group) && known(count);
}
