// Dead letters: `#/dead-letters` lists the queues that have some, and `#/dead-letters/GROUP` theirs.

import { empty, h, link, page } from "../../kit.js";
import { groupList } from "../groups/list.js";
import { byFigure, known, stateOf, topicsOf } from "../groups/words.js";
import { lettersPage } from "./letters.js";

/** @param {View} view */
export default function (view) {
  const [group] = view.path;
  if (group) return lettersPage(view, group);
  const list = groupList(view, {
    label: "Queues",
    rank: () => "deadLetters",
    empty: () => empty("No dead letters", "None wait in the queues that you may describe."),
    columns: [
      {
        title: "Queue",
        sort: (it) => it.name,
        cell: ({ name }) => h("span.group-name", link(name, ["dead-letters", name])),
      },
      { title: "State", wide: true, cell: (it) => stateOf(it.stats ?? it.group) },
      { title: "Topics", wide: true, cell: (it) => topicsOf(it.group, 3) },
      {
        title: "Dead letters",
        numeric: true,
        cell: (it) => known(it.stats?.deadLetters),
        ...byFigure("deadLetters"),
      },
    ],
  });
  const subtitle =
    "Records that a queue has given up on. They stay until you retry, redrive or purge them.";
  return page({ title: "Dead letters", subtitle }, list);
}
