// The modules that all views share, and the arithmetic of the overview, called in the browser.

import assert from "node:assert/strict";
import { cluster, HOSTILE, scenario } from "../harness/index.js";

/** Returns a function that calls its argument in the page, with the exports of the modules. */
async function load({ page, open }, ...names) {
  await open("#/nothing");
  await page.getByRole("heading", { name: "Not found" }).waitFor();
  const all = await page.evaluateHandle(
    async (names) =>
      Object.assign({}, ...(await Promise.all(names.map((it) => import(`/console/${it}.js`))))),
    names,
  );
  return (use, argument) => all.evaluate(use, argument);
}

scenario("numbers stay exact, and a shell reads quoted words as they were", async (tab) => {
  const run = await load(tab, "kit");
  for (const [name, input, expected] of [
    ["count", "9223372036854775807", "9,223,372,036,854,775,807"],
    ["count", undefined, "0"],
    ["bytes", "1023", "1023 B"],
    ["bytes", 1536, "1.5 KiB"],
    ["rate", 12_345, "12.3K/s"],
    ["duration", 0.254, "0.25 ms"],
    ["duration", "5400000", "1.5 h"],
    ["time", "9223372036854775807", "9223372036854775807 ms"],
    ["parseDuration", " 1.5h 30m 5ms", 7_200_005n],
    ["parseBytes", "9007199254740993", 9007199254740993n],
    ["parseBytes", "1.5 GiB", 1_610_612_736n],
    ["parseDuration", "1 day 2 minutes 3 sec", 86_523_000n],
    ["parseBytes", "2kb", 2000n],
    ["toBase64", "é", "w6k="],
    ["href", ["a/b?#"], "#/a%2Fb%3F%23"],
  ]) {
    assert.equal(
      await run((kit, [name, input]) => (kit[name] ?? kit.format[name])(input), [name, input]),
      expected,
    );
  }
  for (const text of ["", "7", "-1d", "1 month"])
    await assert.rejects(
      run((kit, text) => kit.parseDuration(text), text),
      /not a duration/,
    );
  const words = [
    "",
    "a b",
    "it's",
    "$HOME",
    "`echo x`",
    "*",
    "~",
    "a\nb",
    "\\",
    "#",
    "a\x15\t\u202e1",
  ];
  const line = await run((kit, words) => kit.kelda("", false, "--", words), words);
  assert.match(line, /^[ -~\n]+$/);
  const seen = cluster.shell(`printf '%s|' ${line}`);
  assert.equal(seen, ["kelda", "--server", cluster.nodes[0].url, "--", ...words, ""].join("|"));
});

scenario(
  "a table pages and sorts, and a refresh keeps the focus and renews the handlers",
  async (tab) => {
    const { page } = tab;
    const run = await load(tab, "kit");
    await run((kit, hostile) => {
      const cell = (row) => kit.button(row, () => Promise.reject(new Error(`${row} ${hostile}`)));
      window.rows = kit.table({
        label: "Rows",
        pageSize: 2,
        columns: [{ title: "Size", numeric: true, cell, sort: (row) => row }],
      });
      window.rows.set([9, 10, 1]);
      kit.fill(document.querySelector("main"), window.rows.element);
    }, HOSTILE);
    const cells = () => page.locator("td").allTextContents();
    await page.getByRole("button", { name: "Size" }).click();
    assert.deepEqual(await cells(), ["10", "9"]);
    await page.getByRole("button", { name: "Next" }).click();
    assert.deepEqual(await cells(), ["1"]);
    await page.focus("td button");
    await run(() => window.rows.set([7]));
    await page.keyboard.press("Enter");
    await page.getByText(`7 ${HOSTILE}`).waitFor();
  },
);

scenario(
  "the health names the worst finding, and rates survive a restart of a node",
  async (tab) => {
    const run = await load(tab, "views/overview/health", "views/overview/rates");
    const node = { id: "1", name: "n", alive: true, ready: true, leadsCatalog: true };
    const partition = { leaderId: "1", settled: true };
    for (const [ofNode, ofPartition, expected, missing = []] of [
      [{}, {}, /^ok/],
      [{ alive: false }, { leaderId: undefined }, /^bad,1 partition has no leader/],
      [{ leadsCatalog: false }, {}, /^bad,The catalog/],
      [{ lacksRoom: true }, {}, /^bad,n is out of disk/],
      [{ alive: false }, { settled: false }, /^warn,n does not answer/],
      [{}, {}, /^warn,n does not report/, ["1"]],
      [{ ready: false }, {}, /^warn,n is not ready/],
      [{}, { leaderId: undefined, leaderUnknown: true }, /^warn.*no known leader/],
      [{}, { unwell: [{ state: "REPLICA_STATE_DAMAGED" }] }, /^warn.*damaged/],
      [{}, { unwell: [{ state: "REPLICA_STATE_BEHIND" }] }, /^warn.*behind/],
      [{}, { settled: false }, /^info/],
    ]) {
      const input = [[{ ...node, ...ofNode }], [{ ...partition, ...ofPartition }], missing];
      assert.match(await run((it, input) => it.health(...input).join(), input), expected);
    }

    const reading = (nodeId, startTimeMs, uptimeMs, producedRecords, counts) => ({
      nodeId,
      startTimeMs,
      uptimeMs,
      producedRecords,
      produceLatency: ["1000", "5000", undefined].map((upperBoundUs, index) => ({
        upperBoundUs,
        count: counts[index],
      })),
    });
    const before = [
      reading("1", "5", "1000", "9007199254740993", ["50"]),
      reading("2", "5", "1000", "900", []),
    ];
    const after = [
      reading("1", "5", "3000", "9007199254741003", ["51", "8", "1"]),
      reading("2", "6", "1500", "1", ["70"]),
    ];
    const figures = (it, readings) => {
      const { perSecond, latencyMs } = it.rates(...readings);
      return [perSecond("producedRecords"), latencyMs(0.5), latencyMs(0.99)];
    };
    assert.deepEqual(await run(figures, [before, after]), [5, 3, 5]);
    assert.deepEqual(await run(figures, [[], after]), [undefined, undefined, undefined]);
  },
);
