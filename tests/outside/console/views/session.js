import assert from "node:assert/strict";
import { cluster, eventually, HOSTILE, scenario } from "../harness/index.js";

async function signIn(page, token) {
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.keyboard.press("Enter");
}

const heading = (page, name) => page.getByRole("heading", { name, level: 1 }).waitFor();

scenario(
  "a token signs in one tab, at the shared address, until the user signs out",
  async ({ page, open, audit }) => {
    await open("#/start", { token: null });
    await signIn(page, "tökén");
    await page.getByText("This is not a token").waitFor();
    await signIn(page, "wrong");
    await page.getByText("CREDENTIALS_INVALID").waitFor();
    await audit();
    await signIn(page, `\ufeff Bearer ${cluster.adminToken} `);
    await heading(page, "First steps");
    await page.reload();
    await page.getByText("bootstrap:admin").waitFor();
    assert.deepEqual(await page.context().storageState(), { cookies: [], origins: [] });
    assert(!(page.url() + (await page.content())).includes(cluster.adminToken));
    await page.getByRole("button", { name: "Sign out" }).click();
    await heading(page, "Sign in");
    assert.equal(await page.evaluate(() => sessionStorage.length), 0);
  },
);

scenario(
  "a user with one grant sees that topic, and nothing after the revocation",
  async ({ page, open, calls }) => {
    for (const name of ["session-own", "session-other"])
      await cluster.call("TopicService/CreateTopic", { name });
    await open("", { token: cluster.token("session-reader", "--consume", "session-own") });
    await page.getByRole("link", { name: "session-own" }).waitFor();
    await page.getByText("The cluster is healthy.").waitFor();
    assert.doesNotMatch(await page.textContent("main"), /session-other|PERMISSION_DENIED/);
    assert(!calls.includes("StatsService/GetClusterStats"));
    cluster.shell(await page.textContent("pre"));
    await eventually(async () => {
      await page.reload();
      await heading(page, "Overview");
      assert.match(await page.textContent("main"), /Throughput/);
    });
    await cluster.call("AuthService/RevokeTokens", { principal: "token:session-reader" });
    await heading(page, "Sign in");
    await page.getByText("CREDENTIALS_REVOKED").waitFor();
    await signIn(page, cluster.adminToken);
    await heading(page, "Overview");
  },
);

scenario("the keyboard, the menu of a phone and the theme work", async ({ page, open }) => {
  await open(`#/%zz${encodeURIComponent(HOSTILE)}`);
  await heading(page, "Not found");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.locator("main:focus").waitFor();
  await page.keyboard.type("?");
  await page.getByRole("dialog", { name: "Keyboard shortcuts" }).waitFor();
  await page.keyboard.press("Escape");
  await page.locator("dialog").waitFor({ state: "detached" });
  await page.keyboard.type("gt");
  await heading(page, "Topics");
  await page.keyboard.type("/go");
  assert.equal(await page.getByRole("searchbox").inputValue(), "go");

  const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await background();
  await page.getByRole("button", { name: "light and dark" }).click();
  await page.reload();
  await heading(page, "Topics");
  assert.notEqual(await background(), light);

  await page.setViewportSize({ width: 400, height: 800 });
  const sections = page.getByRole("navigation", { name: "Sections" });
  await page.getByRole("button", { name: "Menu" }).click();
  await sections.getByText("First steps").click();
  await heading(page, "First steps");
  assert(await sections.isHidden());
});
