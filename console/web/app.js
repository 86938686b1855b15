// Signs the user in, then opens the view that the address names.

import { token } from "./core/storage.js";
import {
  button,
  currentView,
  empty,
  errorBox,
  fill,
  follow,
  h,
  link,
  loading,
  loadSession,
  observer,
  page,
  poll,
} from "./kit.js";
import { frame, SECTIONS } from "./ui/frame.js";
import { gate, signIn } from "./ui/sign-in.js";

const app = /** @type {HTMLElement} */ (document.getElementById("app"));
let current = new AbortController();

/** Ends the calls and dialogs of the present view. Returns the signal for the next one. */
function leave() {
  current.abort();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  current = new AbortController();
  return current.signal;
}

/** @param {import("./kit.js").RpcError} [refusal] */
function askForToken(refusal) {
  leave();
  window.onhashchange = null;
  observer.refused = () => {};
  const reason = token.get() ? refusal : undefined;
  token.set("");
  signIn(app, reason, enter);
}

function enter() {
  const shell = frame(() => askForToken());
  observer.refused = askForToken;
  observer.reached = shell.setConnected;
  fill(app, shell.element);
  window.onhashchange = () => {
    shell.main.focus();
    scrollTo(0, 0);
    show(shell);
  };
  show(shell);
}

/** @param {{main: Element, select(name: string): void}} shell */
async function show(shell) {
  const view = currentView(leave());
  const section = SECTIONS.find((it) => it.name === view.section);
  document.title = [...view.path, section?.title ?? "Not found", "Kelda"].join(" · ");
  shell.select(view.section);
  if (!section) {
    fill(
      shell.main,
      page(
        { title: "Not found" },
        empty("The console has no such page", "", link("Go to the overview", [])),
      ),
    );
    return;
  }
  const address = new URL(`views/${section.name}/index.js`, import.meta.url).href;
  const { status } = follow(view.signal, async (signal) => {
    const module = await import(address).catch(() => undefined);
    if (signal.aborted) return;
    const content = module ? await module.default(view) : await unloaded(address, view.signal);
    if (!signal.aborted) fill(shell.main, content);
  });
  fill(shell.main, h("div.page.stack", status, loading()));
}

/**
 * A browser never repeats a failed import, so the page reloads when the node is back.
 * @param {string} address @param {AbortSignal} signal
 */
async function unloaded(address, signal) {
  const isServed = () =>
    fetch(address, { signal: AbortSignal.timeout(5000) }).then(
      (it) => it.ok,
      () => false,
    );
  const reload = () => location.reload();
  // If the file is served now, the cause may be another, and reloading might never end.
  if (!(await isServed()))
    poll(signal, async () => (await isServed()) && reload(), { everyMs: 1000 });
  return page(
    { title: "Not loaded", actions: button("Reload", reload) },
    errorBox("This view could not be loaded. Check that the node runs."),
  );
}

observer.refused = askForToken;
const { status } = follow(current.signal, async (signal) => {
  await loadSession();
  if (!signal.aborted) enter();
});
fill(app, gate("Connecting…", status));
