// Outputs that wait for their transaction.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeldaError, Output } from "../src/index.js";
import { ConsumeService, SettleAction } from "../src/proto.js";
import { encodeOutputs } from "../src/transaction.js";
import { Play } from "./play.js";
import { connect, lease, recorder, welcome } from "./support.js";

/** The transaction for the offsets 0 and 1 is under way. */
function committing(mode: "log" | "queue"): Play {
  const play = new Play({ mode });
  play.records([0, 1]);
  for (const offset of [0, 1]) {
    const [task] = play.start(offset);
    task.outputs = encodeOutputs([new Output("out", { value: "v" })]);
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
  const [encoded] = encodeOutputs([new Output("out", { value })]);
  value.fill(2);
  assert.equal(encoded?.record.value?.[0], 1);
  for (const wrong of [
    undefined,
    [{ topic: "out", value }],
    [{ topic: "out", record: { value } }],
  ]) {
    assert.throws(() => encodeOutputs(wrong as unknown as Output[]), { code: "INVALID_ARGUMENT" });
  }
});

const output = new Output("out", { value: "v" });
for (const [name, result, action] of [
  ["ends without an ack at an output", output, SettleAction.RELEASE],
  ["ends without an ack at a list of outputs", [undefined, output], SettleAction.RELEASE],
  ["acks and warns at a plain object of that shape", { ...output }, SettleAction.ACK],
] as const) {
  test(`run ${name}`, async (t) => {
    const [logger, stop] = [recorder(), new AbortController()];
    const actions: SettleAction[] = [];
    await using client = await connect(
      t,
      (router) =>
        router.rpc(ConsumeService.method.subscribe, async function* (requests) {
          for await (const { message } of requests) {
            if (message.case === "hello") yield* [{ event: welcome() }, { event: lease({}) }];
            if (message.case !== "settle") continue;
            const { settlements, correlationId } = message.value;
            actions.push(...settlements.map((it) => it.action));
            stop.abort();
            yield { event: { case: "confirm", value: { correlationId } } };
          }
        }),
      { logger },
    );
    const member = client.member({ group: "g", mode: "queue" });
    const run = member.run(() => result, { signal: stop.signal });
    await (action === SettleAction.ACK ? run : assert.rejects(run, /use transform/));
    assert.deepEqual(actions, [action]);
    assert.match(logger.lines.join(), /use transform/);
  });
}
