// The audit log, which is the topic __audit.

import {
  badge,
  call,
  card,
  empty,
  fill,
  follow,
  format,
  fromBase64,
  h,
  kelda,
  RpcError,
} from "../../kit.js";
import { choice, explorer } from "../records/explorer.js";
import { opener } from "../records/index.js";
import { matcher } from "../records/match.js";
import { flag, parsePartitions } from "../topics/input.js";
import { eventOf } from "./event.js";

const TOPIC = "__audit";
/** By partition. Floods add the last two, which have no option in `kelda audit`. */
const KINDS = ["administrative", "refused", "overflow", "overflow of changes"];
/** @type {Map<string, Tone>} */
const TONES = new Map([
  ["succeeded", "ok"],
  ["refused", "bad"],
]);

/** @param {View} view */
export function auditTab(view) {
  const body = h("div.stack");
  const { status } = follow(view.signal, async (signal) => {
    try {
      const { topic } = await call("TopicService/GetTopic", { name: TOPIC }, { signal });
      const whole = { topic: TOPIC, topicId: topic?.id, partitions: [], rowLengthMax: 65_536 };
      fill(body, events(view, whole, KINDS.slice(0, topic?.partitionCount)).element);
    } catch (error) {
      if (!(error instanceof RpcError && error.reason === "UNKNOWN_TOPIC")) throw error;
      fill(
        body,
        card({}, empty("No events yet", "Refused and administrative calls are recorded here.")),
      );
    }
  });
  return { body: [status, body] };
}

/** @param {View} view @param {import("../records/read.js").Source} whole @param {string[]} kinds */
function events(view, whole, kinds) {
  const partitions = () => parsePartitions(view.query.get("partition") ?? "");
  /** @param {string} title @param {(event: Partial<Values>) => Child} cell @returns {Column<import("../records/read.js").Row>} */
  const column = (title, cell, wide = true) => ({
    title,
    wide,
    cell: (row) => cell(eventOf(row.record)),
  });
  return explorer(view, {
    label: "Audit log",
    modes: ["Newest", "Time", "Live"],
    filters: [
      choice("partition", "Kind of event", [
        ["", "All events"],
        ...kinds.map((it, index) => [String(index), `Only ${it}`]),
      ]),
    ],
    columns: [
      { title: "Time", cell: (row) => opener(whole, row, format.time(row.record.timestampMs)) },
      column(
        "Outcome",
        ({ outcome = "", count }) =>
          badge(
            outcome.replace("_", " ") + (Number(count) > 1 ? ` × ${count}` : ""),
            TONES.get(outcome) ?? "warn",
          ),
        false,
      ),
      column("Principal", (it) => h("div.truncate.record-key", it.principal || "–")),
      column("Call", (it) => it.method?.replace(/^\/?kelda\..*\//, ""), false),
      column("Address", (it) => it.address),
      column("Detail", (it) =>
        h("div.mono.truncate.record-line", it.reason && `${it.reason}: `, it.detail),
      ),
    ],
    source: () => ({
      ...whole,
      partitions: partitions(),
      match: matcher(view.query.get("q") ?? "", "value"),
    }),
    command: ({ start, word, isLive }) =>
      kelda(
        "audit",
        partitions().map((it) => it < 2 && `--${KINDS[it]}`),
        flag("since", start?.timestampMs && word?.slice(1)),
        isLive && "--follow",
      ),
    line: (record) => new TextDecoder().decode(fromBase64(record.value)),
  });
}
