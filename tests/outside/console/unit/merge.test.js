import assert from "node:assert/strict";
import { test } from "node:test";
import { Merge, newest, total } from "../../../../console/web/views/records/merge.js";

/** Beyond the integers that a double holds. */
const BASE = 2n ** 60n;

function random(seed) {
  return (below) => {
    seed = (seed * 48271) % 2147483647;
    return seed % below;
  };
}

function logsOf(partitions, count, describe) {
  const logs = Array.from({ length: partitions }, () => []);
  for (let index = 0; index < count; index++) {
    const row = describe(index);
    logs[row.partition].push({ ...row, index, offset: BASE + BigInt(logs[row.partition].length) });
  }
  return logs;
}

function* pages(logs, { backward, match, roundsMax = Infinity }) {
  let ranges = logs.map((log, partition) => ({
    partition,
    from: BASE,
    to: BASE + BigInt(log.length),
  }));
  const read = (range) => {
    const all = logs[range.partition].slice(Number(range.from - BASE), Number(range.to - BASE));
    return { ...range, rows: all.filter(match ?? Boolean), time: all.at(backward ? 0 : -1).time };
  };
  while (ranges.length) {
    const merge = new Merge(ranges, { backward, searches: Boolean(match) });
    const rounds = [];
    while (rounds.length < roundsMax && merge.wanted().length) {
      rounds.push(merge.wanted());
      merge.add(rounds.at(-1).map(read));
    }
    yield { rows: merge.rows, rounds };
    ranges = merge.rest();
  }
}

const allRows = (logs, options) => [...pages(logs, options)].flatMap((it) => it.rows);

test("pages have each matching record once, in the order of time", () => {
  for (let seed = 1; seed <= 60; seed++) {
    const next = random(seed);
    const logs = logsOf(seed, 600, (time) => ({ partition: next(1 + next(seed)), time }));
    const [backward, match] = [seed % 2 === 0, seed % 3 ? undefined : (it) => it.index % 7 === 0];
    const expected = logs
      .flat()
      .filter(match ?? Boolean)
      .sort((a, b) => a.time - b.time);
    assert.deepEqual(
      allRows(logs, { backward, match }),
      backward ? expected.reverse() : expected,
      `seed ${seed}`,
    );
  }
});

test("wild timestamps and stopped searches lose and reorder nothing in a partition", () => {
  for (let seed = 1; seed <= 60; seed++) {
    const next = random(seed);
    const logs = logsOf(9, 600, () => ({ partition: next(9), time: next(seed) }));
    const [backward, match] = [seed % 2 === 0, (it) => it.index % 3 > 0];
    const rows = allRows(logs, { backward, match, roundsMax: 1 + next(4) });
    if (backward) rows.reverse();
    assert.deepEqual(
      rows.sort((a, b) => a.partition - b.partition),
      logs.flat().filter(match),
      `seed ${seed}`,
    );
  }
});

test("a page of 1,000 partitions takes few calls and few records", () => {
  for (const batch of [1, 3, 30]) {
    const logs = logsOf(1000, 30_000, (time) => ({
      partition: Math.floor(time / batch) % 1000,
      time,
    }));
    const [{ rows, rounds }] = pages(logs, { backward: true });
    assert.deepEqual([rows[0].time, rows[49].time], [29_999, 29_950]);
    assert(rounds.length <= 3 && total(rounds.flat()) < 2000n, `batches of ${batch}`);
  }
});

test("a page crosses a hole of a billion offsets in few rounds of bounded size", () => {
  for (const backward of [false, true]) {
    const offsetOf = (index) => BigInt(index + (index < (backward ? 9990 : 10) ? 0 : 1e9));
    const log = Array.from({ length: 10_000 }, (_, time) => ({
      partition: 0,
      time,
      offset: offsetOf(time),
    }));
    const merge = new Merge([{ partition: 0, from: 0n, to: offsetOf(10_000) }], { backward });
    for (let rounds = 0; merge.wanted().length; rounds++) {
      assert(rounds < 80 && merge.recordsMax < 2000);
      const [range] = merge.wanted();
      const rows = log.filter((it) => range.from <= it.offset && it.offset < range.to);
      if (rows.length > merge.recordsMax) merge.narrow();
      else
        merge.add([{ ...range, rows, count: rows.length, time: rows.at(backward ? 0 : -1)?.time }]);
    }
    assert.deepEqual(merge.rows, (backward ? log.toReversed() : log).slice(0, 50));
  }
});

test("a tail skips only beyond its budget, and in the busiest partitions", () => {
  const ranges = [900n, 0n, 10n, 500n].map((to, partition) => ({ partition, from: 0n, to }));
  const starts = (count) =>
    newest(ranges, count)
      .sort((a, b) => a.partition - b.partition)
      .map((it) => it.from);
  assert.deepEqual(starts(1410n), [0n, 0n, 0n, 0n]);
  assert.deepEqual(starts(110n), [850n, 0n, 0n, 450n]);
});
