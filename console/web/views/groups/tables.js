// The members and the partitions of a consumer group.

import { badge, big, format, h, link, table } from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { hidden, known, placeOf, recordLink } from "./words.js";

const PAGE_SIZE = 16;

/**
 * @param {boolean} queue @param {(id?: string) => string} nodeName
 * @param {() => boolean} hasHiddenTopics @returns {Table<v1.GroupMemberJson>}
 */
export function membersTable(queue, nodeName, hasHiddenTopics) {
  /** @param {v1.GroupMemberJson} member */
  const load = (member) => big(queue ? member.leasedRecords : member.partitionCount);
  const others = queue ? "Workers that lease with single calls" : "Readers that only commit";
  return table({
    label: "Members",
    pageSize: PAGE_SIZE,
    empty: () => h("p.blank", `No members are connected. ${others} are not listed.`),
    columns: [
      {
        title: "Member",
        sort: (it) => it.memberId,
        cell: (it) => [h("span.mono.wrap", it.memberId), " ", it.isStatic && badge("static")],
      },
      {
        title: "State",
        sort: (it) => it.state,
        cell: ({ state }) =>
          badge(
            format.label(state, "MEMBER_STATE_"),
            state === "MEMBER_STATE_ACTIVE" ? "ok" : "warn",
          ),
      },
      { title: "Client", wide: true, cell: (it) => h("bdi.wrap", visible(it.clientVersion ?? "")) },
      { title: "Address", wide: true, cell: (it) => it.clientAddress },
      { title: "Rack", wide: true, cell: (it) => h("bdi.wrap", visible(it.rack ?? "")) },
      { title: "Node", wide: true, cell: (it) => nodeName(it.nodeId) },
      {
        title: queue ? "Leased" : "Partitions",
        numeric: true,
        sort: load,
        // The node reports 0 for a member that has a hidden topic.
        cell: (it) => (hasHiddenTopics() && !load(it) ? hidden() : format.count(load(it))),
      },
    ],
  });
}

/** @param {boolean} queue @returns {Table<v1.GroupPartitionJson>} */
export function partitionsTable(queue) {
  const waiting = [
    counter("Leased", (it) => it.leasedRecords),
    counter("Delayed", (it) => it.delayedRecords),
    counter("Scheduled", (it) => it.scheduledRecords),
    counter("Blocked", (it) => it.blockedRecords),
  ];
  return table({
    label: "Partitions",
    pageSize: PAGE_SIZE,
    empty: () => h("p.blank", "Its topics do not exist, or you need a grant to describe them."),
    columns: [
      {
        title: "Partition",
        cell: ({ position = {} }) => link(placeOf(position), ["topics", position.topic ?? ""]),
      },
      ...(queue ? [] : [{ title: "Owner", cell: owner }]),
      { title: queue ? "Oldest unsettled" : "Committed", numeric: true, wide: true, cell: offset },
      counter("End", (it) => it.position?.endOffset),
      { ...counter("Lag", (it) => it.position?.lagRecords), wide: false },
      {
        title: "Wait",
        numeric: true,
        wide: !queue,
        sort: (it) => big(it.position?.lagMs),
        cell: (it) => known(it.position?.lagMs, format.duration),
      },
      ...(queue ? waiting : []),
      counter("Lost", (it) => it.lostRecords),
    ],
  });
}

/** @param {v1.GroupPartitionJson} partition */
function owner({ memberId, revoking }) {
  return memberId
    ? [h("span.mono.wrap", memberId), " ", revoking && badge("handing over", "info")]
    : h("span.muted", "none");
}

/** A link only if the log has that record. @param {v1.GroupPartitionJson} partition */
function offset({ position = {}, logStartOffset }) {
  const at = big(position.offset);
  const exists = at >= big(logStartOffset) && at < big(position.endOffset);
  return exists ? recordLink(position, format.count(at)) : format.count(at);
}

/**
 * @param {string} title @param {(row: v1.GroupPartitionJson) => string | undefined} value
 * @returns {Column<v1.GroupPartitionJson>}
 */
function counter(title, value) {
  return {
    title,
    numeric: true,
    wide: true,
    sort: (it) => big(value(it)),
    cell: (it) => h("span", { class: !value(it) && "muted" }, format.count(value(it))),
  };
}
