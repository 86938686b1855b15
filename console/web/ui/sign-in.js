// The page for a user without valid credentials.

import { token } from "../core/storage.js";
import { card, codeBlock, errorBox, field, fill, h, kelda, loadSession, notice } from "../kit.js";

/** @param {string} title @param {Child[]} children */
export function gate(title, ...children) {
  return h(
    "main.gate.stack",
    h("img", { src: "console/logo.svg", alt: "", width: 44 }),
    h("h1", title),
    children,
  );
}

/** @param {Element} parent @param {Error | undefined} reason @param {() => void} done */
export function signIn(parent, reason, done) {
  const hint = "A token of Kelda or a JWT. It stays in this tab.";
  const input = field({ name: "token", label: "Token", type: "password", required: true, hint });
  const outcome = h("div.status", reason && errorBox(reason));
  const submit = h("button.button.primary", { type: "submit" }, "Sign in");

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    submit.disabled = true;
    try {
      const text = input
        .value()
        .trim()
        .replace(/^Bearer\s+/i, "");
      if (!/^[!-~]+$/.test(text))
        throw new Error("This is not a token. Copy it again, without other text.");
      token.set(text);
      await loadSession();
      done();
    } catch (error) {
      token.set("");
      fill(outcome, errorBox(error));
      input.control.focus();
    }
    submit.disabled = false;
  }

  const warning =
    !isSecureContext && notice("warn", "Without HTTPS, others on the network can read the token.");
  const help = h(
    "details.small.muted",
    h("summary", "Where do I get a token?"),
    h(
      "p",
      h("code", "kelda init"),
      " wrote the administrator's to ",
      h("code", "operator/admin.token"),
      ". This makes one that may only look:",
    ),
    codeBlock(kelda("auth", "token", "create", "viewer", "--monitor")),
  );
  document.title = "Sign in · Kelda";
  fill(
    parent,
    gate(
      "Sign in to Kelda",
      card({}, h("form.stack", { onsubmit }, warning, input.element, outcome, submit)),
      help,
    ),
  );
  input.control.focus();
}
