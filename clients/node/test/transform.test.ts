// Outputs that wait for their transaction.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeldaError, type Output } from "../src/index.js";
import { Deferred } from "../src/net/scope.js";
import { encodeOutputs } from "../src/transaction.js";
import { Play } from "./play.js";
import { connect, lease, refusal, subscribing, welcome } from "./support.js";

/** The transaction for the offsets 0 and 1 is under way. */
function committing(mode: "log" | "queue"): Play {
  const play = new Play({ mode });
  play.records([0, 1]);
  for (const offset of [0, 1]) {
    const [task] = play.start(offset);
    task.outputs = encodeOutputs([{ topic: "out", record: { value: "v" } }]);
    play.finish(task);
  }
  const { work, hello } = play.session;
  assert.equal(work.results.seal(hello)?.appends[0]?.records.length, 2);
  return play;
}

test("leases are extended until an old broker ends the member, which costs no attempt", () => {
  const play = committing("queue");
  play.now = 300;
  assert.deepEqual(play.verdicts(), ["EXTEND 0..2"]);
  const error = new KeldaError("UNIMPLEMENTED", "too old");
  play.session.work.refused(error);
  assert.deepEqual([play.verdicts(), play.session.work.failure], [["RELEASE 0..2"], { error }]);
});

test("the commit past a gap waits for the transaction before it", () => {
  const play = committing("log");
  play.take({ case: "gap", value: { topic: "t", fromOffset: 2n, toOffset: 9n } });
  assert.deepEqual(play.verdicts(), []);
  play.session.work.transacted();
  assert.deepEqual(play.verdicts(), ["commit 0=9"]);
});

test("outputs are copied, and a wrong shape is refused", () => {
  const value = Uint8Array.of(1);
  const [encoded] = encodeOutputs([{ topic: "out", record: { value } }]);
  value.fill(2);
  assert.equal(encoded?.record.value?.[0], 1);
  for (const wrong of [undefined, [{ topic: "out", value }], [{ record: { value } }]]) {
    assert.throws(() => encodeOutputs(wrong as Output[]), { code: "INVALID_ARGUMENT" });
  }
});

for (const shape of ["a list", "one output"]) {
  test(`run warns when it drops ${shape}`, async (t) => {
    const warned = new Deferred<string>();
    const logger = { warn: warned.resolve, error() {} };
    const broker = subscribing(async function* () {
      yield* [welcome(), lease({})];
      await warned.promise;
      throw refusal(9, "MEMBER_FENCED");
    });
    await using client = await connect(t, broker, { logger });
    const member = client.member({ group: "g", mode: "queue" });
    const output = { topic: "out", record: { value: "v" } };
    await assert.rejects(member.run(() => (shape === "a list" ? [output] : output)));
    assert.match(await warned.promise, /use transform/);
  });
}
