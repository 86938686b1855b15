// One node with tokens, many topics and many consumer groups. Without TLS, a browser has only six connections to it.

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import {
  eventually,
  freePort,
  program,
  start,
  temporaryFolder,
} from "../../tests/outside/console/harness/processes.js";

const AT_ONCE = 64;
const RECORD = { value: btoa(JSON.stringify({ note: "x".repeat(89) })) };
/** Linux reports CPU time in these, whatever its own rate is. */
const TICKS_PER_SECOND = 100;

export async function startBroker() {
  const [kelda, cwd, port] = [resolve(program("kelda")), temporaryFolder(), await freePort()];
  const options = { cwd, env: { XDG_CONFIG_HOME: cwd }, stdio: "pipe" };
  execFileSync(kelda, ["init", "secrets", "--host", "localhost", "--no-context"], options);
  const adminToken = readFileSync(join(cwd, "secrets/operator/admin.token"), "utf8").trim();
  const { pid } = start(
    kelda,
    ["dev", `--port=${port}`, "--data-dir=data", "--admin-hash-file=secrets/admin.sha256"],
    options,
  );
  const url = `http://127.0.0.1:${port}`;

  async function call(method, message) {
    const response = await fetch(`${url}/kelda.v1.${method}`, {
      method: "POST",
      headers: { "content-type": "application/json", authorization: `Bearer ${adminToken}` },
      body: JSON.stringify(message),
    });
    if (!response.ok) throw new Error(`${method}: ${await response.text()}`);
    return response.json();
  }

  const produce = (topic, count) =>
    call("ProduceService/Produce", { topic, recordSet: { records: Array(count).fill(RECORD) } });

  function cpuSeconds() {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
    const [user, system] = fields.slice(11).map(Number);
    return (user + system) / TICKS_PER_SECOND;
  }

  await eventually(() => call("TopicService/ListTopics", {}));
  const marker = JSON.parse(readFileSync(join(cwd, "data/kelda.marker"), "utf8"));
  const storageFormat = marker.format_version;
  return { nodes: [{ url }], adminToken, storageFormat, call, produce, cpuSeconds };
}

/** Each consumer group lags behind a topic of its own. The first is a queue with dead letters. */
export async function fill({ call, produce }, { topics, groups }) {
  await each(topics, (number) => call("TopicService/CreateTopic", { name: `topic-${number}` }));
  await each(groups, (number) => produce(`topic-${number}`, 100));
  await call("TopicService/CreateTopic", { name: "topic-table", config: { keyIndex: true } });
  await each(100, (number) =>
    call("TableService/PutKey", { topic: "topic-table", key: btoa(number), ...RECORD }),
  );
  const [group, topic] = ["group-0", "topic-0"];
  const receive = { group, topics: { names: [topic] }, recordsMax: 50, waitMsMax: 30_000 };
  const { leases } = await call("GroupService/Receive", receive);
  const settlements = leases.map(({ leaseId, records }) => {
    const ranges = records.map(({ offset = 0 }) => ({
      startOffset: offset,
      endOffset: Number(offset) + 1,
    }));
    return { topic, leaseId, ranges, action: "SETTLE_ACTION_REJECT" };
  });
  await call("GroupService/Settle", { group, settlements });
  await each(groups - 1, (number) => {
    const offsets = [{ topic: `topic-${number + 1}`, offset: 50 }];
    return call("GroupService/CommitOffsets", { group: `group-${number + 1}`, offsets });
  });
}

function each(count, work) {
  let next = 0;
  const worker = async () => {
    while (next < count) await work(next++);
  };
  return Promise.all(Array.from({ length: AT_ONCE }, worker));
}
