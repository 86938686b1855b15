// Buttons, inputs and the feedback that they give.

import { h } from "../core/dom.js";
import { errorBox, isAbort } from "./errors.js";
import { icon } from "./icons.js";
import { notice } from "./layout.js";

const TOASTS_MAX = 3;

/**
 * Ignores clicks while `action` runs, and shows its error.
 * @param {Child} text @param {(event: MouseEvent) => unknown} action
 * @param {{kind?: "primary" | "danger" | "ghost", icon?: import("./icons.js").IconName,
 *   small?: boolean, disabled?: boolean, title?: string, label?: string}} options
 */
export function button(text, action, options = {}) {
  const { kind = "", small, disabled, label, title = label } = options;
  /** @param {MouseEvent} event */
  async function onclick(event) {
    const target = /** @type {Element} */ (event.currentTarget);
    if (target.ariaBusy) return;
    target.ariaBusy = "true";
    try {
      await action(event);
    } catch (error) {
      if (!isAbort(error)) announce(errorBox(error), 15_000);
    }
    target.ariaBusy = null;
  }
  const attributes = {
    type: "button",
    class: small && "small",
    onclick,
    disabled,
    title,
    "aria-label": label,
  };
  return h(`button.button.${kind}`, attributes, options.icon && icon(options.icon), text);
}

/**
 * @template {string} V
 * @param {string} label @param {(readonly [V, string] | V[])[]} options @param {string} value
 * @param {(value: V) => void} onchange
 */
export function segmented(label, options, value, onchange) {
  const buttons = options.map(([option, text]) => {
    /** @param {Event} event */
    function onclick(event) {
      const chosen = /** @type {Element} */ (event.currentTarget);
      for (const it of chosen.parentElement?.children ?? []) it.ariaPressed = String(it === chosen);
      onchange(option);
    }
    return h("button", { type: "button", "aria-pressed": option === value, onclick }, text);
  });
  return h("div.segmented", { role: "group", "aria-label": label }, buttons);
}

/** @param {string} label @param {string} value @param {(value: string) => void} onchange */
export function searchBox(label, value, onchange) {
  const input = h("input", {
    type: "search",
    "aria-label": label,
    placeholder: label,
    spellcheck: "false",
    value,
  });
  let timer = 0;
  input.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => input.isConnected && onchange(input.value), 150);
  };
  return h("div.search", icon("search"), input);
}

/** @param {string} text */
export function codeBlock(text, label = "command") {
  const action = button("", () => copy(text), {
    kind: "ghost",
    icon: "copy",
    small: true,
    label: `Copy ${label}`,
  });
  return h("div.code", h("pre", { tabindex: 0 }, text), action);
}

/** @param {string} text */
export async function copy(text) {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else {
    // Over plain HTTP, only localhost has the clipboard API.
    document.oncopy = (event) => {
      event.clipboardData?.setData("text/plain", text);
      event.preventDefault();
    };
    const isCopied = document.execCommand("copy");
    document.oncopy = null;
    if (!isCopied) throw new Error("The browser refused to copy. Select the text instead.");
  }
  toast("Copied");
}

/** @param {string} name @param {Uint8Array | string} data */
export function download(name, data) {
  // With this type, no browser renders a record as a page of the console's origin.
  const blob = new Blob([/** @type {BlobPart} */ (data)], { type: "application/octet-stream" });
  const href = URL.createObjectURL(blob);
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}

/** @param {string} text @param {Tone} tone */
export const toast = (text, tone = "ok") => announce(notice(tone, text), 5000);

/** @param {Element} message @param {number} ms */
function announce(message, ms) {
  const toasts = /** @type {HTMLElement} */ (document.getElementById("toasts"));
  if (toasts.children.length >= TOASTS_MAX) toasts.firstChild?.remove();
  // Showing it anew puts it above an open dialog.
  toasts.togglePopover(false);
  toasts.togglePopover(true);
  toasts.append(message);
  setTimeout(() => message.remove(), ms);
}
