// #/topics lists the topics, and #/topics/NAME shows one.

import { button, may, page } from "../../kit.js";
import { tablePage } from "../table/index.js";
import { createTopic } from "./actions.js";
import { topicDetail } from "./detail.js";
import { topicList } from "./list.js";
import { schemaPage } from "./schema.js";

/** @param {View} view */
export default function (view) {
  if (view.path[1] === "schema") return schemaPage(view, view.path[0]);
  if (view.path[1] === "table") return tablePage(view, view.path[0]);
  if (view.path[0]) return topicDetail(view, view.path[0]);
  if (view.query.has("create")) {
    view.setQuery({ create: "" });
    // After the page has taken the focus.
    setTimeout(() => view.signal.aborted || createTopic());
  }
  const actions =
    may("create", "topic") &&
    button("Create topic", createTopic, { kind: "primary", icon: "plus" });
  return page(
    { title: "Topics", subtitle: "Rates, sizes, retention and consumer groups.", actions },
    topicList(view, "topics"),
  );
}
