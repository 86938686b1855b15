// Lists of entries, and the dialog of one key.

import {
  button,
  call,
  dialog,
  facts,
  fill,
  follow,
  format,
  h,
  loading,
  may,
  patch,
  table,
} from "../../kit.js";
import { preview } from "../../values/bytes.js";
import { decoder } from "../../values/typed.js";
import { brief, recordViewer } from "../../values/viewer.js";
import { deleteKey, putKey } from "./actions.js";

/**
 * @typedef {v1.KeyEntryJson & Decoded} Entry
 * @typedef {object} Listing
 * @property {string} label
 * @property {(request: v1.ListKeysRequestJson, signal: AbortSignal) => Promise<v1.ListKeysResponseJson>} load
 * @property {(entry: Entry) => void} open
 */

const PAGE_ENTRIES = 50;
/** A call scans for up to a second. After so many, the user decides whether to go on. */
const PAGE_CALLS_MAX = 10;

/** @param {v1.TopicJson} topic @param {AbortSignal} signal @param {Listing} listing */
export function entryList({ name: topic, id: topicId }, signal, { label, load, open }) {
  let next = "";
  const list = table({
    label,
    columns: columns(open),
    onPage: () => live.refresh(),
    empty: () => (next ? "None so far. Next searches further." : `No ${label.toLowerCase()}`),
  });
  const progress = h("div");
  const live = follow(signal, async (signal) => {
    /** @type {Entry[]} */
    const rows = [];
    let pageToken = list.token;
    for (let calls = 0; calls < PAGE_CALLS_MAX && rows.length < PAGE_ENTRIES; calls++) {
      patch(progress, calls > 0 && loading());
      const request = { topic, topicId, pageToken, pageSize: PAGE_ENTRIES - rows.length };
      const {
        entries = [],
        nextPageToken = "",
        schemaVersion,
      } = await load(request, signal).finally(() => patch(progress));
      if (schemaVersion) await decoder(topic)(entries, signal);
      rows.push(...entries);
      pageToken = nextPageToken;
      if (!pageToken) break;
    }
    next = pageToken;
    list.set(rows, next);
  });
  function restart() {
    list.reset();
    live.refresh();
  }
  return {
    element: h("div.results", live.status, progress, list.element),
    refresh: live.refresh,
    restart,
  };
}

/** @param {Listing["open"]} open @returns {Column<Entry>[]} */
const columns = (open) => [
  {
    title: "Key",
    cell: (it) =>
      h(
        "button.record-opener",
        { type: "button", onclick: () => open(it) },
        h("div.mono.truncate.record-key", brief(it.key, "empty", 60)),
      ),
  },
  { title: "Revision", numeric: true, cell: (it) => it.revision },
  {
    title: "Value",
    cell: (it) => h("div.mono.truncate.record-line", brief(it.json ?? it.value, "")),
  },
  { title: "Time", wide: true, cell: (it) => format.time(it.timestampMs) },
];

/** @param {v1.TopicJson} topic @param {string} key In base64. @param {() => void} changed */
export function openKey(topic, key, changed) {
  const closed = new AbortController();
  const body = h("div.stack", loading());
  const live = follow(closed.signal, async (signal) => {
    const request = { topic: topic.name, topicId: topic.id, key };
    const { entry = {}, schemaVersion } = await call("TableService/GetKey", request, {
      signal,
    }).finally(() => fill(body));
    if (schemaVersion) await decoder(topic.name)([entry], signal);
    /** A cancelled form reads the key again, since a mismatch may be the cause. @param {typeof deleteKey} action */
    const change = (action) => async () => {
      if (await action(topic, entry)) element.close();
      else live.refresh();
      changed();
    };
    fill(
      body,
      details(topic, entry),
      h(
        "footer.row",
        // On a compacted topic, a key has only its newest revision.
        !topic.config?.compact && button("History", () => openHistory(topic, key)),
        may("produce", "topic", topic.name) && [
          button("Edit", change(putKey), { icon: "edit" }),
          button("Delete", change(deleteKey), { kind: "danger", icon: "trash" }),
        ],
      ),
    );
  });
  const element = dialog({ title: `Key ${preview(key, 40)}`, wide: true }, live.status, body);
  element.onclose = () => closed.abort();
}

/** @param {v1.TopicJson} topic @param {string} key */
function openHistory(topic, key) {
  const closed = new AbortController();
  const { element } = entryList(topic, closed.signal, {
    label: "Revisions",
    load: (request, signal) =>
      call("TableService/ListKeyRevisions", { ...request, key }, { signal }),
    open: (it) => dialog({ title: `Revision ${it.revision}`, wide: true }, details(topic, it)),
  });
  dialog({ title: "History, oldest first", wide: true }, element).onclose = () => closed.abort();
}

/** @param {v1.TopicJson} topic @param {Entry} entry */
function details({ name }, entry) {
  const { revision, partition = 0, expireTimeMs } = entry;
  return [
    facts([
      ["Revision", `${revision} in partition ${partition}`],
      expireTimeMs && ["Expires", format.time(expireTimeMs)],
    ]),
    recordViewer({ key: "", ...entry }, `${name}-${partition}-${revision}`),
  ];
}
