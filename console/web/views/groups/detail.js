// One consumer group. It is only described and listed, so looking neither leases nor commits.

import {
  badge,
  button,
  call,
  card,
  fill,
  follow,
  formDialog,
  h,
  href,
  may,
  page,
  patch,
  sleep,
} from "../../kit.js";
import { deleteGroup, editGroup } from "./actions.js";
import { recordsCard } from "./records.js";
import { resetDialog } from "./reset.js";
import { findings, headline, lagOf, settings, totals } from "./summary.js";
import { membersTable, partitionsTable } from "./tables.js";
import { outcomes, recentFigures, recentPart } from "./trouble.js";
import { command, isQueue, modeOf, needs, stateOf, topicsOf } from "./words.js";

const REFRESH_MS = 3000;

/** @param {View} view @param {string} name */
export function groupPage(view, name) {
  const [subtitle, actions, body] = [h("div.row"), h("div.row"), h("div.stack")];
  /** @type {v1.NodeJson[]} */
  let nodes = [];
  const nodeName = (id = "") => nodes.find((it) => it.id === id)?.name ?? id;
  follow(view.signal, async (signal) => {
    nodes = (await call("ClusterService/ListNodes", {}, { signal })).nodes ?? [];
  });
  /** @type {ReturnType<typeof sections> | undefined} */
  let parts;
  const live = follow(view.signal, async (signal, alive) => {
    while (!signal.aborted) {
      const [state, figures] = await Promise.all([
        call("GroupService/DescribeGroup", { group: name }, { signal }),
        recentFigures(name, signal),
      ]);
      const { group = {}, partitions = [] } = state;
      // Someone may have deleted it, and created it again in another mode.
      if (parts?.queue !== isQueue(group)) {
        parts = sections(view, group, nodeName);
        fill(body, parts.elements);
      }
      const reads = h("span", "Topics: ", topicsOf(group, 8));
      patch(
        subtitle,
        stateOf({ ...group, stalls: state.stalls, failing: figures.failing }),
        badge(`mode: ${modeOf(group)}`),
        group.filter && badge("filtered", "info"),
        group.kafka && badge(`Kafka: ${group.kafka.state}`, "info"),
        reads,
      );
      patch(actions, buttons(name, state, live.refresh));
      parts.show(state, figures);
      alive();
      // A description asks the leader of each partition, so a large one waits longer.
      await sleep(REFRESH_MS + 5 * partitions.length, signal);
    }
  });
  const crumbs = [["Consumer groups", href(["groups"])]];
  return page({ title: name, crumbs, subtitle, actions }, live.status, body);
}

/** @param {View} view @param {v1.ConsumerGroupJson} group @param {(id?: string) => string} nodeName */
function sections(view, group, nodeName) {
  const [queue, name] = [isQueue(group), group.name ?? ""];
  const [top, bottom] = [h("div.stack"), h("div.grid")];
  const recent = recentPart(name, queue);
  let hasHiddenTopics = false;
  const members = membersTable(queue, nodeName, () => hasHiddenTopics);
  const partitions = partitionsTable(queue);
  const records = recordsCard(view, name, queue);
  return {
    queue,
    elements: [
      top,
      recent.elements,
      card({ title: "Members", flush: true }, members.element),
      card({ title: "Partitions", flush: true }, partitions.element),
      records.element,
      bottom,
    ],
    /** @param {v1.DescribeGroupResponseJson} state @param {v1.GroupStatsJson} figures */
    show(state, figures) {
      hasHiddenTopics = Boolean(state.hasHiddenTopics);
      const now = lagOf(state);
      const isKnown = now.isExact && !hasHiddenTopics;
      recent.show(figures, isKnown ? Number(now.records) : undefined);
      patch(
        top,
        h("div.status.stack", findings(state)),
        queue && outcomes(name, figures, hasHiddenTopics),
        headline(state, figures),
      );
      patch(bottom, totals(state), settings(state, nodeName));
      members.set(state.members ?? []);
      partitions.set(state.partitions ?? []);
      records.show(state);
    },
  };
}

/** @param {string} name @param {v1.DescribeGroupResponseJson} state @param {() => void} refresh */
function buttons(name, state, refresh) {
  const { group = {} } = state;
  const right = needs(may("manage", "group", name), "manage on this consumer group");
  const toggle = () => pauseDialog(name, !group.paused).then(refresh);
  return [
    isQueue(group) && [
      h("a.button", { href: href(["dead-letters", name]) }, "Dead letters"),
      group.paused
        ? button("Resume", toggle, { icon: "play", kind: "primary", ...right })
        : button("Pause", toggle, { icon: "pause", ...right }),
    ],
    button("Edit", () => editGroup(name).then(refresh), { icon: "edit", ...right }),
    button("Reset", () => resetDialog(name, state).then(refresh), { icon: "refresh", ...right }),
    button("Delete", () => deleteGroup(name), { kind: "danger", icon: "trash", ...right }),
  ];
}

/** @param {string} group @param {boolean} paused */
function pauseDialog(group, paused) {
  const verb = paused ? "Pause" : "Resume";
  return formDialog({
    title: `${verb} ${group}`,
    intro: paused
      ? "Workers get no more records, but can settle those that they have. Retention goes on."
      : "Workers get records again.",
    submit: verb,
    command: () => command(`group ${verb.toLowerCase()}`, [group]),
    async run() {
      await call("GroupService/UpdateGroup", { group, paused });
      return `${verb}d ${group}`;
    },
  });
}
