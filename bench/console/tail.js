// A live tail of a topic that gets more records than a tab can show.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../tests/outside/console/harness/processes.js";

const TOPIC = "flood";
const RECORDS_PER_SECOND = 50_000;
const BATCH_RECORDS = 2500;
const WARM_UP_SECONDS = 3;
const SECONDS = 10;

export async function measureTail({ broker, inTab, report }) {
  await broker.call("TopicService/CreateTopic", { name: TOPIC, partitionCount: 4 });
  await inTab(async ({ page, open }) => {
    await open(`#/records/${TOPIC}?from=live`);
    await page.getByText("following", { exact: true }).waitFor();
    const devTools = await page.context().newCDPSession(page);
    await flood(broker, WARM_UP_SECONDS);
    const before = await heapMegabytes(devTools);
    const gaps = await page.evaluateHandle(watchFrames);
    const rate = await flood(broker, SECONDS);
    const longest = Math.max(...(await gaps.jsonValue()));
    const after = await heapMegabytes(devTools);
    const skipped = await eventually(() => skippedShare(page));

    report.add("tail, produced", "records/s", [rate], { at_least: 0.98 * RECORDS_PER_SECOND });
    // Up to 200 ms, Core Web Vitals count the response to an input as good.
    report.add("tail, longest time between two frames", "ms", [longest], { at_most: 200 });
    report.add("tail, JavaScript heap", "MB", [after]);
    report.add(`tail, growth of the heap in ${SECONDS} s`, "MB", [after - before], { at_most: 2 });
    report.add("tail, records that the tab reports as skipped", "%", [100 * skipped]);
  });
}

/** Returns the rate that it reached. */
async function flood(broker, seconds) {
  const [started, total] = [performance.now(), seconds * RECORDS_PER_SECOND];
  for (let sent = BATCH_RECORDS; sent <= total; sent += BATCH_RECORDS) {
    await broker.produce(TOPIC, BATCH_RECORDS);
    await sleep(Math.max(0, started + (sent / RECORDS_PER_SECOND) * 1000 - performance.now()));
  }
  return (total / (performance.now() - started)) * 1000;
}

async function heapMegabytes(devTools) {
  await devTools.send("HeapProfiler.collectGarbage");
  return (await devTools.send("Runtime.getHeapUsage")).usedSize / 1e6;
}

/** Runs in the page. The array grows with each frame. */
function watchFrames() {
  const gaps = [];
  const next = (last) =>
    requestAnimationFrame(() => {
      gaps.push(performance.now() - last);
      next(performance.now());
    });
  next(performance.now());
  return gaps;
}

async function skippedShare(page) {
  const text = (await page.locator(".result-bar").textContent()).replaceAll(",", "");
  const [read, skipped] = [/(\d+) read/, /(\d+) skipped/].map((it) =>
    Number(text.match(it)?.[1] ?? 0),
  );
  const total = (WARM_UP_SECONDS + SECONDS) * RECORDS_PER_SECOND;
  assert.equal(read + skipped, total, `the tab does not account for ${total} records: ${text}`);
  return skipped / total;
}
