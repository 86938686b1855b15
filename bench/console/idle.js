// The CPU time that a tab costs an idle node, beside the same node without one.

import { setTimeout as sleep } from "node:timers/promises";

const UNIT = "% of a core";
/** Below this, the Raft groups of the node have quiesced. */
const SETTLED_PERCENT = 2;
const SETTLE_SECONDS_MAX = 40;

export async function measureIdle({ broker, inTab, report }, { address, seconds }) {
  async function cpu(seconds) {
    const before = broker.cpuSeconds();
    await sleep(seconds * 1000);
    return ((broker.cpuSeconds() - before) / seconds) * 100;
  }

  // The tab comes first, so that work which is left from before counts against the console.
  const { shown, hidden, calls } = await inTab(async (tab) => {
    const running = new Set();
    tab.page.on("request", (request) => running.add(request));
    for (const end of ["requestfinished", "requestfailed"])
      tab.page.on(end, (request) => running.delete(request));
    await tab.open(address);
    for (let waited = 0; waited < SETTLE_SECONDS_MAX; waited += 4) {
      if ((await cpu(4)) < SETTLED_PERCENT) break;
    }
    const shown = await cpu(seconds);
    await tab.setHidden(true);
    await sleep(500);
    const before = tab.calls.length;
    const hidden = await cpu(seconds);
    return { shown, hidden, calls: tab.calls.length - before + running.size };
  });
  const alone = await cpu(seconds);
  report.add("CPU of the idle node without a console", UNIT, [alone]);
  report.add("CPU that an open tab adds", UNIT, [shown - alone], { at_most: 1 });
  report.add("CPU that a hidden tab adds", UNIT, [hidden - alone]);
  report.add("calls and open streams of a hidden tab", "", [calls], { at_most: 0 });
}
