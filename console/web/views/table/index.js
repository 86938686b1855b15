// #/topics/NAME/table shows the keys of a topic, and the state of its compaction.

import {
  button,
  call,
  card,
  empty,
  fill,
  follow,
  h,
  href,
  link,
  may,
  page,
  searchBox,
  toBase64,
} from "../../kit.js";
import { topicTabs } from "../topics/detail.js";
import { putKey } from "./actions.js";
import { entryList, openKey } from "./entries.js";
import { tableState } from "./state.js";

/** @param {View} view @param {string} name */
export function tablePage(view, name) {
  const body = h("div.stack");
  const { status } = follow(view.signal, async (signal) => {
    const { topic = {} } = await call("TopicService/GetTopic", { name }, { signal });
    const { compact, keyIndex } = topic.config ?? {};
    const state = compact || keyIndex ? tableState(view, topic) : undefined;
    const keys = keyIndex
      ? keysCard(view, topic, () => state?.refresh())
      : empty(
          "No key index",
          "Alter the topic to read and write by key.",
          link("Open its settings", ["topics", name]),
        );
    fill(body, state ? [state.summary, keys, state.compaction] : keys);
  });
  return page(
    { title: name, crumbs: [["Topics", href(["topics"])]] },
    topicTabs(name, "Table"),
    status,
    body,
  );
}

/** @param {View} view @param {v1.TopicJson} topic @param {() => void} recount */
function keysCard(view, topic, recount) {
  function changed() {
    list.refresh();
    recount();
  }
  const prefix = () => view.query.get("prefix") ?? "";
  const open = (key = "") => openKey(topic, key, changed);
  const list = entryList(topic, view.signal, {
    label: "Keys",
    load: (request, signal) =>
      call("TableService/ListKeys", { ...request, prefix: toBase64(prefix()) }, { signal }),
    open: (it) => open(it.key),
  });
  const search = searchBox("Key or prefix", prefix(), (prefix) => {
    view.setQuery({ prefix });
    list.restart();
  });
  const toolbar = h(
    "div.toolbar",
    search,
    // A list scans the topic, whereas this asks the index.
    button("Get", () => open(toBase64(search.querySelector("input")?.value ?? ""))),
    button("", list.restart, { icon: "refresh", label: "Refresh" }),
    may("produce", "topic", topic.name) &&
      button("Add key", async () => (await putKey(topic)) && changed(), {
        kind: "primary",
        icon: "plus",
      }),
  );
  return card({ flush: true }, toolbar, list.element);
}
