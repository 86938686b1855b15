import assert from "node:assert/strict";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";
import { column, create, downloaded, press, sees, shows } from "../harness/records.js";

const grantsOf = async (principal) =>
  (await cluster.call("AuthService/ListGrants", { principal })).grants ?? [];
const whoIs = (token) => cluster.call("AuthService/WhoAmI", {}, { token });

scenario("a token is made, shown once and revoked", async ({ page, open, submit, audit }) => {
  await open("#/access/principals?principal=minted");
  await press(page, "Create token");
  const creation = await submit({
    Principal: "minted",
    "Expires in": "30d",
    Description: HOSTILE,
    "Member of": "crew",
    "Produce to topics": "a, b.*",
    "Join consumer groups": "g",
  });
  const secret = await page
    .getByRole("dialog", { name: "Secret of token:minted" })
    .locator("pre")
    .textContent();
  const { tokenId, grants, groups } = await whoIs(secret);
  assert.deepEqual([grants.length, groups], [3, ["token-group:crew"]]);
  await press(page, "Close");
  await shows(page, "Principal", [`token:minted${HOSTILE}`]);
  await shows(page, "Expires", ["in 30 d"]);
  await audit();
  assert(!(await page.content()).includes(secret));

  await cluster.call("AuthService/RemoveGrants", { grants });
  const second = cluster.shell(creation).trim();
  await press(page, `Revoke token ${tokenId}`);
  const revocation = await submit({}, { confirm: "token:minted" });
  await eventually(() => assert.rejects(whoIs(secret), /CREDENTIALS_REVOKED/));
  await eventually(async () =>
    assert.deepEqual((await column(page, "State")).sort(), ["revoked", "valid"]),
  );
  cluster.shell(revocation);
  assert.deepEqual((await whoIs(second)).grants, grants);
});

scenario(
  "grants are added and revoked, as by the shown commands",
  async ({ page, open, submit, audit }) => {
    const principal = "cert:<b>it's</b>";
    await open(`#/access/grants?principal=${encodeURIComponent(principal)}`);
    const additions = [];
    for (const values of [
      { Permission: "manage-group", Names: "-shop.*" },
      { Permission: "cluster", Operation: "audit" },
    ]) {
      await press(page, "Add grant");
      additions.push(await submit(values));
    }
    await shows(page, "Principal", [principal, principal]);
    await audit();
    const both = await grantsOf(principal);
    await press(page, `Revoke manage on consumer group -shop.* from ${principal}`);
    const revocation = await submit({}, { confirm: principal });
    await shows(page, "Permission", ["auditcluster"]);
    const one = await grantsOf(principal);
    cluster.shell(additions.join("\n"));
    assert.deepEqual(await grantsOf(principal), both);
    cluster.shell(revocation);
    assert.deepEqual(await grantsOf(principal), one);
  },
);

scenario(
  "a quota is set, changed and deleted, as by the shown commands",
  async ({ page, open, submit, audit }) => {
    const rates = async () =>
      (await cluster.call("ClusterService/ListQuotas")).quotas?.map((it) => it.quota.perSecond);
    const subject = "principal/token:limited";
    await open("#/access/quotas");
    await press(page, "Set quota");
    const setting = await submit({ Name: "limited", Kind: "bytes-in", "Per second": "9 MiB/s" });
    await shows(page, "Rate", ["9 MiB/s"]);
    await audit();
    await press(page, `Change ${subject} bytes-in`);
    await submit({ "Per second": "1MB" });
    assert.deepEqual(await rates(), ["1000000"]);
    await press(page, `Delete ${subject} bytes-in`);
    const deletion = await submit({}, { confirm: subject });
    await sees(page, "No quotas");
    cluster.shell(setting);
    assert.deepEqual(await rates(), ["9437184"]);
    cluster.shell(deletion);
    assert.equal(await rates(), undefined);
  },
);

scenario(
  "a user is offered only their rights, and an auditor finds their refusal",
  async ({ page, open, audit }) => {
    await create("guarded");
    await open("#/access", { token: cluster.token("onlooker", "--describe", "guarded") });
    await shows(page, "Permission", ["describetopicguarded"]);
    await page.evaluate(`location.hash = "#/topics/guarded"`);
    await shows(page, "Partition", [0]);
    assert.equal(await page.getByRole("button", { name: /Alter|Trim|Delete/ }).count(), 0);
    await page.evaluate(`location.hash = "#/records/guarded?from=live"`);
    await sees(page, "--consume guarded");
    await eventually(() => assert.match(cluster.cli(["audit", "--refused"]), /onlooker/));

    await open("#/access/audit?q=onlooker", {
      token: cluster.token("auditor", "--cluster", "audit"),
    });
    await shows(page, "Call", ["Consume", "CreateToken"]);
    await audit();
    await page.getByLabel("Kind of event").selectOption("Only refused");
    await press(page, "Time");
    await shows(page, "Principal", ["token:onlooker"]);
    assert.match(cluster.shell(await page.locator(".code pre").textContent()), /onlooker/);
    assert.equal(JSON.parse(await downloaded(page, "Download these rows")).outcome, "refused");
    await page.getByTitle("Open offset").click();
    await sees(page, '"reason": "PERMISSION_DENIED"');
  },
);
