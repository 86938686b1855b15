// Judges the cluster as `kelda cluster health` does, and names the worst finding.

import { plural } from "../../core/format.js";

/**
 * @param {v1.NodeJson[]} nodes @param {v1.PartitionAssignmentJson[]} partitions
 * @param {string[]} missingIds The nodes that have sent no figures.
 * @returns {[tone: Tone, sentence: string, nextStep: string]}
 */
export function health(nodes, partitions, missingIds) {
  /** @param {(node: v1.NodeJson) => unknown} test @param {string} one @param {string} many */
  function names(test, one, many) {
    const found = nodes.filter(test);
    return (
      found.length && `${found.map((it) => it.name).join(", ")} ${found.length > 1 ? many : one}`
    );
  }
  /** @param {(partition: v1.PartitionAssignmentJson) => unknown} test */
  function count(test) {
    const { length } = partitions.filter(test);
    return length && plural(length, "partition has", "partitions have");
  }
  const restart = "Start the nodes that are down, and check the network between them.";
  const leaderless = count((it) => !it.leaderId && !it.leaderUnknown);
  if (leaderless) return ["bad", `${leaderless} no leader.`, restart];
  if (!nodes.some((it) => it.leadsCatalog)) return ["bad", "The catalog has no leader.", restart];
  const full = names((it) => it.alive && it.lacksRoom, "is", "are");
  if (full)
    return [
      "bad",
      `${full} out of disk space.`,
      "Free space, trim topics or shorten their retention.",
    ];
  const silent = names((it) => !it.alive, "does", "do");
  if (silent)
    return ["warn", `${silent} not answer.`, `${restart} Drain a node that is gone for good.`];
  const missing = names((it) => missingIds.includes(it.id ?? "0"), "does", "do");
  if (missing)
    return [
      "warn",
      `${missing} not report.`,
      "Check whether the node is down, overloaded or not yet upgraded.",
    ];
  const broken = count((it) => it.unwell?.some(({ state }) => state !== "REPLICA_STATE_BEHIND"));
  if (broken)
    return [
      "warn",
      `${broken} a damaged or closed replica.`,
      "Check the disk and the log of its node.",
    ];
  const wait = "This passes by itself. If it lasts, read the logs of the nodes.";
  const unready = names((it) => !it.ready, "is", "are");
  if (unready) return ["warn", `${unready} not ready.`, wait];
  const electing = count((it) => !it.leaderId);
  if (electing) return ["warn", `${electing} no known leader yet.`, wait];
  const behind = count((it) => it.unwell?.length);
  if (behind)
    return [
      "warn",
      `${behind} a replica that is behind.`,
      "Let it catch up before you stop a node.",
    ];
  const moving = count((it) => !it.settled);
  if (moving)
    return [
      "info",
      `${moving} replicas to add or remove.`,
      "Let the moves end before you stop a node.",
    ];
  return [
    "ok",
    "The cluster is healthy.",
    "Every node is ready, and every partition has a leader and all its replicas.",
  ];
}
