import assert from "node:assert/strict";
import { cluster, HOSTILE, scenario } from "../harness/index.js";
import { base64, press, sees } from "../harness/records.js";

scenario("a schedule is shown, paused and deleted", async ({ page, open, submit, audit }) => {
  const [topic, name] = ["scheduled", "-yearly"];
  const listed = async () => (await cluster.call("JobService/ListSchedules", { topic })).schedules;
  await cluster.call("TopicService/CreateTopic", { name: topic });
  const config = { cron: "@yearly", timeZone: "Asia/Tokyo", record: { value: base64(HOSTILE) } };
  await cluster.call("JobService/PutSchedule", { topic, name, config });
  await open("#/schedules");
  await sees(page, "Asia/Tokyo");
  await audit();

  await press(page, `Pause ${name}`);
  const pause = await submit();
  assert((await listed())[0].paused);
  await press(page, `Resume ${name}`);
  await submit();
  assert(!(await listed())[0].paused);
  cluster.shell(pause);
  assert((await listed())[0].paused);

  await press(page, `Delete ${name}`);
  await submit({ [`Type ${name} to confirm`]: name });
  await sees(page, "No schedules");
});
