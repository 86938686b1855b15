import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { cluster, eventually, scenario } from "../harness/index.js";

scenario(
  "an empty cluster shows first steps that run word for word",
  async ({ page, open, audit }) => {
    writeFileSync(join(cluster.folder, "ca.crt"), cluster.ca);
    writeFileSync(join(cluster.folder, "token"), cluster.adminToken);
    await open("");
    const steps = async (name) => {
      await page.getByRole("button", { name, exact: true }).click();
      return page.locator(".steps pre").allTextContents();
    };
    for (const name of ["curl", "Command line"]) {
      const outputs = (await steps(name)).map((command) => cluster.shell(command, cluster.bare));
      assert.match(outputs[2], /hello/);
      await cluster.call("TopicService/DeleteTopic", { name: "demo" });
    }
    for (const name of ["Python", "Go", "TypeScript", "Java", "Rust"]) {
      const program = (await steps(name))[2];
      for (const part of [`127.0.0.1:${cluster.nodes[0].port}`, "ca.crt", "token"])
        assert(program.includes(`"${part}"`), program);
    }
    await page.getByRole("button", { name: "Copy Create a topic" }).click();
    await page.getByText("Copied").waitFor();
    assert.match(
      await page.evaluate(() => navigator.clipboard.readText()),
      /^kelda topic create demo /,
    );
    await audit();
    await open("#/start?client=Go");
    await page.getByText("package main").waitFor();
  },
);

scenario("the address that kelda dev prints opens without a sign-in", async ({ page }) => {
  const chunks = [];
  const dev = cluster.spawn(["dev", "--ephemeral", "--port", "0"], cluster.bare);
  dev.stdout.on("data", (chunk) => chunks.push(chunk));
  await page.goto(await eventually(() => /console +(\S+)\n/.exec(chunks.join(""))[1]));
  await page.getByText("The cluster is healthy.").waitFor();
  await page.getByText("Authentication is off").waitFor();
  await page.locator(".steps").waitFor();
  const script = (await page.locator(".steps pre").allTextContents()).join("\n");
  assert.doesNotMatch(script, /token|ca\.crt/);
  cluster.shell(script, cluster.bare);
  await page.getByRole("link", { name: "the records of demo" }).click();
  await page.getByRole("row").getByText("hello").waitFor();
});
