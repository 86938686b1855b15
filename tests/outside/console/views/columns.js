// The columns of typed and JSON records, and what consumer groups did with a record.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import { create, enter, press, produce, range, sees } from "../harness/records.js";
import { commit, shows, work } from "../queues.js";

/** The titles between Key and Value. */
const fields = (page, titles) =>
  eventually(async () =>
    assert.deepEqual((await page.locator("th").allTextContents()).slice(4, -2), titles),
  );

scenario(
  "columns show fields exactly, those of the filter first, and are remembered",
  async (tab) => {
    const { page, open, audit } = tab;
    const order = (id, country, padding) =>
      `{"id":${id},"a":"${padding}","b":2,"c":3,"to":{"country":"${country}"},"items":[{"sku":"s"}],${JSON.stringify(HOSTILE)}:"\\u202e<b>"}`;
    await Promise.all([create("tabled"), create("tabled-too")]);
    const large = order("18446744073709551615", "FR", "x".repeat(9000));
    await produce("tabled", 0, [order("18446744073709551614", "DE", ""), large]);
    await produce("tabled-too", 0, ['{"n":1}', "text"]);
    await open("#/records/tabled?from=oldest");
    await fields(page, ["id", "a", "b", "c"]);
    await shows(page, "Records", { id: ["18446744073709551614", "18446744073709551615"] });
    await enter(page, "Filter", 'value.to.country.startsWith("F") && key != "value.b"');
    await fields(page, ["to.country", "id", "a", "b"]);
    await shows(page, "Records", { "to.country": ["FR"] });

    await press(page, "Columns");
    for (const name of ["a", "b"]) await page.getByLabel(name, { exact: true }).uncheck();
    await page.getByLabel(JSON.stringify(HOSTILE)).check();
    await enter(page, "Another field", "items[");
    await sees(page, "items[ is no field");
    await audit();
    await enter(page, "Another field", "items[0].sku");
    const chosen = ["id", `[${JSON.stringify(HOSTILE)}]`, "items[0].sku"];
    await fields(page, ["to.country", ...chosen]);
    await shows(page, "Records", { [chosen[1]]: ["‹U+202E›<b>"], [chosen[2]]: ["s"] });
    await audit();

    await open("#/records/tabled-too");
    await shows(page, "Records", { n: ["–", 1] });
    await open("#/records/tabled?from=live");
    await fields(page, chosen);
    await press(page, "Columns");
    await press(page, "Reset");
    await fields(page, ["id", "a", "b", "c"]);
  },
);

scenario("a column of a typed topic has either name of its field", async ({ page, open }) => {
  const source = `syntax = "proto3"; message Sale { uint64 total_cents = 1; string land = 2 [json_name = "country"]; }`;
  writeFileSync(join(cluster.folder, "sale.proto"), source);
  cluster.cli(["topic", "create", "sales", "--proto=sale.proto", "--message=Sale"]);
  cluster.cli(["produce", "sales", '{"totalCents":"18446744073709551615","country":"DE"}']);
  const token = cluster.token("sales-reader", "--consume", "sales");
  await open("#/records/sales", { token });
  await fields(page, ["totalCents", "country"]);
  await enter(page, "Filter", 'value.land == "DE" && value.total_cents > 5u');
  await fields(page, ["land", "total_cents"]);
  await shows(page, "Records", { land: ["DE"], total_cents: ["18446744073709551615"] });
});

scenario("a record shows what each consumer group did with it", async (tab) => {
  const { page, open, audit } = tab;
  await create("fated");
  await produce("fated", 0, [JSON.stringify(range(0, 200))]);
  await work("fated", 1, { action: "REJECT", detail: HOSTILE });
  await commit("fated-done", "fated", 1);
  await commit("fated-late", "fated", 0);
  await eventually(async () => {
    await open("#/records/fated?partition=0&offset=0");
    await page.locator(".fates td").first().waitFor();
    assert.equal(await page.locator(".fates tbody tr").count(), 3);
    await page.locator(".fates .badge").nth(2).waitFor();
    assert.equal(await page.locator(".fates").getByRole("link", { name: HOSTILE }).count(), 1);
  });
  await shows(page, "Consumer groups", {
    "Consumer group": ["fated", "fated-done", "fated-late"],
    State: ["dead letter", "done", "pending"],
  });
  await audit();
  await page.getByRole("link", { name: HOSTILE }).click();
  await page.getByRole("button", { name: "Retry", exact: true }).waitFor();
  await audit();

  const token = cluster.token("fated", "--consume", "fated", "--describe-group", "fated-done");
  await open("#/records/fated?partition=0&offset=0", { token });
  await shows(page, "Consumer groups", { "Consumer group": ["fated-done"], State: ["done"] });
  await sees(page, "only the consumer groups that you may describe");
});
