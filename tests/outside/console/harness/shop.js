// The topics, consumer groups, users and traffic of a small shop, for screenshots.

import { setTimeout as sleep } from "node:timers/promises";

/** Name, partitions, days of retention, and records in one step of the traffic. */
const TOPICS = [
  ["orders", 6, 30, 25],
  ["payments", 3, 90, 20],
  ["clickstream", 9, 1, 160],
  ["inventory.updates", 3, 7, 40],
  ["shipments", 3, 14, 6],
  ["emails", 2, 3, 0],
  ["users.signups", 1, 365, 1],
];
const FAILURES = [
  "550 mailbox unavailable",
  "template receipt-v2 not found",
  "SMTP timeout after 30 s",
];

let serial = 48_210;

function produce(cluster, topic, count, extra) {
  const records = Array.from({ length: count }, () => {
    const id = serial++;
    const value = {
      id: `ord_${id}`,
      status: ["placed", "paid", "packed", "shipped"][id % 4],
      total: (((id * 7919) % 30_000) + 499) / 100,
      currency: "EUR",
      items: [{ sku: `SKU-${(id * 31) % 9000}`, quantity: 1 + (id % 3) }],
    };
    const headers = [{ key: "source", value: btoa(id % 3 ? "web" : "mobile") }];
    return {
      key: btoa(`customer-${1000 + ((id * 37) % 900)}`),
      value: btoa(JSON.stringify(value)),
      headers,
      ...extra,
    };
  });
  return cluster.call(
    "ProduceService/Produce",
    { topic, recordSet: { records } },
    { node: serial % 3 },
  );
}

export async function seed(cluster) {
  for (const [name, partitionCount, days] of TOPICS) {
    await cluster.call("TopicService/CreateTopic", {
      name,
      partitionCount,
      config: { retentionMs: days * 864e5 },
    });
    await produce(cluster, name, 24);
  }
  await produce(cluster, "emails", 3, { deliverAtMs: Date.now() + 36e5 });
  for (const [topic, group] of [
    ["orders", "billing"],
    ["orders", "billing"],
    ["payments", "fraud-check"],
    ["clickstream", "analytics"],
  ]) {
    cluster.spawn(["consume", topic, "--group", group, "--follow"]);
  }
  const queue = {
    group: "mailer",
    topics: { names: ["emails"] },
    mode: "GROUP_MODE_QUEUE",
    start: { boundary: "BOUNDARY_EARLIEST" },
    config: { leaseMs: 600_000 },
  };
  for (let step = 0; step < 24; step++) {
    const { leases } = await cluster.call("GroupService/Receive", {
      ...queue,
      recordsMax: 1,
      waitMsMax: 20_000,
    });
    const [{ topic, partition, leaseId, records }] = leases;
    const startOffset = Number(records[0].offset ?? 0);
    const action = ["ACK", "REJECT", "ACK", "NACK", "REJECT", "ACK", undefined][step % 7];
    const settlement = {
      topic,
      partition,
      leaseId,
      ranges: [{ startOffset, endOffset: startOffset + 1 }],
      action: `SETTLE_ACTION_${action}`,
    };
    if (action !== "ACK") settlement.detail = FAILURES[step % 3];
    if (action === "NACK") settlement.durationMs = 600_000;
    if (action)
      await cluster.call("GroupService/Settle", { group: queue.group, settlements: [settlement] });
  }
  cluster.token("checkout", "--produce", "orders", "--produce", "payments");
  cluster.token("prometheus", "--monitor");
  const key = { scope: "QUOTA_SCOPE_TOPIC", name: "clickstream", kind: "QUOTA_KIND_BYTES_IN" };
  await cluster.call("ClusterService/SetQuota", { quota: { key, perSecond: 50 << 20 } });
  return { readerToken: cluster.token("billing", "--consume", "orders", "--group", "billing") };
}

export async function traffic(cluster, signal) {
  while (!signal.aborted) {
    const wave = 1 + 0.35 * Math.sin(Date.now() / 6000);
    for (const [name, , , count] of TOPICS)
      if (count) await produce(cluster, name, Math.ceil(count * wave));
    await sleep(400);
  }
}
