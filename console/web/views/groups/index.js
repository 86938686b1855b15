// Consumer groups: `#/groups` lists them, and `#/groups/NAME` shows one.

import { badge, codeBlock, empty, format, h, kelda, link, page, sparkline } from "../../kit.js";
import { groupPage } from "./detail.js";
import { groupList } from "./list.js";
import { isQueue, known, modeOf, stateOf, topicsOf } from "./words.js";

/** @param {View} view */
export default function (view) {
  const [name] = view.path;
  if (name) return groupPage(view, name);
  const list = groupList(view, {
    label: "Consumer groups",
    choices: [
      ["", "By name"],
      ["lag", "Most lag"],
    ],
    rank: () => (view.query.get("order") === "lag" ? "lagRecords" : undefined),
    empty: (isRanked) =>
      isRanked
        ? empty("No consumer group has lag")
        : empty(
            "No consumer groups",
            "The first member creates its consumer group. You see those that you may describe.",
            codeBlock(kelda("consume", "orders", "--group", "billing")),
          ),
    columns: [
      { title: "Name", cell: ({ name }) => h("span.group-name", link(name, ["groups", name])) },
      { title: "State", cell: (it) => stateOf(it.stats ?? it.group) },
      { title: "Mode", wide: true, cell: (it) => modeOf(it.group) },
      { title: "Topics", wide: true, cell: (it) => topicsOf(it.group, 3) },
      { title: "Trend", wide: true, cell: (it) => sparkline(it.lags) },
      { title: "Lag", numeric: true, cell: (it) => known(it.stats?.lagRecords) },
      { title: "Dead letters", numeric: true, wide: true, cell: deadLetters },
    ],
  });
  const subtitle = "The members of a consumer group share the records of its topics.";
  return page({ title: "Consumer groups", subtitle }, list);
}

/** @param {import("./list.js").Row} row */
function deadLetters({ name, group, stats }) {
  const count = stats?.deadLetters;
  if (Number(count) > 0) return link(badge(format.count(count), "bad"), ["dead-letters", name]);
  return isQueue(group) && known(count);
}
