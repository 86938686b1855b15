// #/schedules: repeating jobs, with their next ticks and failures.

import {
  badge,
  button,
  call,
  card,
  codeBlock,
  empty,
  format,
  formDialog,
  h,
  kelda,
  link,
  may,
  page,
  poll,
  session,
  table,
} from "../../kit.js";
import { preview } from "../../values/bytes.js";

const EFFECTS = {
  Pause: "The ticks of a pause never get jobs.",
  Resume: "The schedule goes on with its next tick.",
  Delete: "The schedule gets no further ticks. Its jobs stay in the topic.",
};

/** @type {Column<v1.ScheduleJson>[]} */
const COLUMNS = [
  { title: "Name", cell: (it) => it.name },
  { title: "Topic", cell: ({ topic = "" }) => link(topic, ["topics", topic]) },
  {
    title: "Ticks",
    cell: ({ config = {} }) =>
      config.cron
        ? [h("code", config.cron), ` ${config.timeZone}`]
        : `every ${format.duration(config.intervalMs)}`,
  },
  { title: "State", cell: state },
  { title: "Value", wide: true, cell: (it) => preview(it.config?.record?.value, 40) },
  { title: "Jobs", numeric: true, wide: true, cell: (it) => format.count(it.jobCount) },
  {
    title: "Last tick",
    wide: true,
    cell: (it) => (it.lastTickTimeMs ? format.ago(it.lastTickTimeMs) : "–"),
  },
  {
    title: "Next tick",
    wide: true,
    cell: (it) => (it.nextTickTimeMs ? format.time(it.nextTickTimeMs) : "–"),
  },
];

/** @param {View} view */
export default function (view) {
  /** @param {v1.ScheduleJson} schedule */
  function buttons(schedule) {
    const verbs = /** @type {const} */ ([schedule.paused ? "Resume" : "Pause", "Delete"]);
    return verbs.map((verb) =>
      button(verb, () => change(verb, schedule).then(live.refresh), {
        kind: "ghost",
        label: `${verb} ${schedule.name}`,
      }),
    );
  }
  /** @type {Table<v1.ScheduleJson>} */
  const list = table({
    label: "Schedules",
    view,
    columns: [...COLUMNS, { title: "", numeric: true, cell: (it) => mayChange(it) && buttons(it) }],
    onPage: () => live.refresh(),
    empty: () =>
      empty(
        "No schedules",
        "Create one with this command.",
        codeBlock(kelda("schedule", "set", "TOPIC", "NAME", "--every", "1h")),
      ),
  });
  const live = poll(view.signal, async (signal) => {
    const { schedules = [], nextPageToken = "" } = await call(
      "JobService/ListSchedules",
      { pageSize: 50, pageToken: list.token },
      { signal },
    );
    list.set(schedules, nextPageToken);
  });
  return page(
    { title: "Schedules", subtitle: "The broker appends one job for each tick of a schedule." },
    live.status,
    card({ flush: true }, list.element),
  );
}

/** @param {v1.ScheduleJson} schedule */
function state({ paused, failure }) {
  if (paused) return badge("Paused", "warn");
  return failure ? [badge("Failing", "bad"), h("p", failure)] : badge("Active", "ok");
}

/** @param {v1.ScheduleJson} schedule */
const mayChange = ({ topic, creator }) =>
  may("manage", "topic", topic) ||
  (creator?.principal === session.me.principal && may("produce", "topic", topic));

/** @param {keyof typeof EFFECTS} verb @param {v1.ScheduleJson} schedule */
function change(verb, { topic = "", name = "" }) {
  return formDialog({
    title: `${verb} ${name}`,
    intro: EFFECTS[verb],
    submit: verb,
    confirm: verb === "Delete" ? name : undefined,
    command: () =>
      kelda(
        "schedule",
        verb.toLowerCase(),
        [topic, name].some((it) => it.startsWith("-")) && "--",
        topic,
        name,
      ),
    async run() {
      if (verb === "Delete") await call("JobService/DeleteSchedule", { topic, name });
      else await call("JobService/PauseSchedule", { topic, name, resume: verb === "Resume" });
      return `${verb}d the schedule`;
    },
  });
}
