// Chromium, and a tab that notes everything that a page must not do.

import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { PATIENCE_MS, program } from "./processes.js";

const WEB = fileURLToPath(new URL("../../../../console/web/", import.meta.url));

export function launch() {
  const args = [
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
  ];
  return chromium.launch({ executablePath: program("chromium"), args });
}

export async function newTab(browser, cluster, options) {
  const context = await browser.newContext({
    // The cluster's CA is made for this run.
    ignoreHTTPSErrors: true,
    viewport: { width: 1360, height: 860 },
    permissions: ["clipboard-read", "clipboard-write"],
    ...options,
  });
  context.setDefaultTimeout(PATIENCE_MS);
  if (process.env.CONSOLE_FILES) {
    await context.route("**/console/**", (route) =>
      route.fulfill({ path: WEB + route.request().url().split("/console/")[1] }),
    );
  }
  const page = await context.newPage();
  const [calls, problems] = [[], []];
  page.on("pageerror", (error) => problems.push(error.stack));
  page.on("console", (message) => {
    // Chromium logs violations of the content security policy so, but also each failed call.
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource"))
      problems.push(message.text());
  });
  page.on("request", (request) => {
    const method = request.url().split("/kelda.v1.")[1];
    if (method) calls.push(method);
    if (/\/(Receive|Settle|Subscribe|CommitOffsets)$/.test(method))
      problems.push(`looking must not call ${method}`);
  });

  /** Loads a view anew, signed in. `token: null` is a user without one. */
  async function open(
    hash,
    { token = cluster.adminToken, node = 0, base = `${cluster.nodes[node].url}/` } = {},
  ) {
    await page.goto(`${base}console/logo.svg`);
    await page.evaluate(
      ([key, value]) => sessionStorage.setItem(key, value),
      [`kelda:${new URL(base).pathname}:token`, token ?? ""],
    );
    await page.goto(base + hash);
  }

  return {
    page,
    calls,
    problems,
    open,
    audit: () => audit(page),
    submit: (values, options) => submit(page, values, options),
    setHidden: (isHidden) => page.evaluate(setHidden, isHidden),
  };
}

/** A headless browser has no tab to switch to. */
function setHidden(isHidden) {
  Object.defineProperty(document, "hidden", { value: isHidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}

/** Runs axe-core in the dark theme at 400 px, and in the light one at full width. */
async function audit(page) {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
  const size = page.viewportSize();
  for (const [colorScheme, width] of [
    ["dark", 400],
    ["light", size.width],
  ]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ ...size, width });
    const findings = await page.evaluate(async () => {
      for (const animation of document.getAnimations()) animation.cancel();
      const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false });
      const serious = violations.filter((it) => ["serious", "critical"].includes(it.impact));
      const wide = [...document.querySelectorAll("html, dialog, .card")].filter(
        (it) => it.scrollWidth > it.clientWidth + 1,
      );
      const cut = [
        ...document.querySelectorAll("dialog :is(header, .stack > footer) button"),
      ].filter((it) => {
        const [own, frame] = [it, it.closest("dialog")].map((it) => it.getBoundingClientRect());
        return own.top < frame.top || own.bottom > Math.min(frame.bottom, innerHeight);
      });
      return [
        ...cut.map((it) => `cut off: ${it.textContent || it.ariaLabel}`),
        ...serious.flatMap(({ id, nodes }) =>
          nodes.map((it) => `${id}: ${it.html}: ${it.failureSummary}`),
        ),
        ...wide.map((it) => `too wide: ${it.tagName} ${it.textContent.slice(0, 60)}`),
      ];
    });
    assert.equal(findings.length, 0, `${colorScheme} at ${width} px:\n${findings.join("\n")}`);
  }
}

/** Fills the open form by its labels, and submits it. Returns the command that it showed. */
async function submit(page, values = {}, { confirm } = {}) {
  const form = page.locator("dialog form").last();
  for (const [label, value] of Object.entries(values)) {
    const control = form.getByLabel(label, { exact: true });
    const type = await control.evaluate((it) => it.type);
    if (type === "checkbox") await control.setChecked(Boolean(value));
    else if (type === "select-one") await control.selectOption(value);
    else await control.fill(String(value));
  }
  const button = form.locator("[type=submit]");
  await form.locator(".preview:not([aria-busy])").first().waitFor({ state: "attached" });
  if (confirm !== undefined) {
    await form.getByLabel("to confirm").fill(`${confirm}x`);
    assert(await button.isDisabled(), "a wrong name must not confirm");
    await form.getByLabel("to confirm").fill(confirm);
  }
  const command = await form.locator(".command pre").textContent();
  const element = await form.elementHandle();
  await button.click();
  await page.locator("dialog [type=submit][aria-busy]").waitFor({ state: "detached" });
  const error = await element.evaluate((it) => it.closest("dialog").open && it.textContent);
  assert(!error, `the dialog stays open: ${error}`);
  return command;
}
