// The navigation around every view, the theme and the keys.

import { stored, token } from "../core/storage.js";
import { badge, button, dialog, facts, h, href, icon, navigate, patch, session } from "../kit.js";

/** Each has a folder in views/. */
export const SECTIONS = /** @type {const} */ ([
  { name: "overview", title: "Overview", icon: "pulse", key: "o" },
  { name: "topics", title: "Topics", icon: "topics", key: "t" },
  { name: "records", title: "Records", icon: "records", key: "r" },
  { name: "groups", title: "Consumer groups", icon: "groups", key: "g" },
  { name: "dead-letters", title: "Dead letters", icon: "inbox", key: "d" },
  { name: "schedules", title: "Schedules", icon: "clock", key: "s" },
  { name: "cluster", title: "Cluster", icon: "cluster", key: "c" },
  { name: "access", title: "Access", icon: "lock", key: "a" },
  { name: "start", title: "First steps", icon: "terminal", key: "f" },
]);

const theme = stored("localStorage", "theme");
document.documentElement.style.colorScheme = theme.get();
let isGoing = false;

/** @param {() => void} signIn */
export function frame(signIn) {
  const main = h("main", { tabindex: -1 });
  const links = SECTIONS.map((it) => h("a", { href: href([it.name]) }, icon(it.icon), it.title));
  const connection = h("span", { role: "status" }, badge("Connected", "ok"));
  const expand = (/** @type {boolean} */ isOpen) =>
    menu.setAttribute("aria-expanded", String(isOpen));
  /** @type {HTMLElement} */
  const menu = button("", () => expand(menu.ariaExpanded !== "true"), {
    kind: "ghost",
    icon: "menu",
    label: "Menu",
  });
  const user = session.secured ? session.me.principal : "Authentication is off";
  const sidebar = h(
    "header.sidebar",
    h("button.button.skip", { type: "button", onclick: () => main.focus() }, "Skip to content"),
    h(
      "div.brand.row",
      h("img", { src: "console/logo.svg", alt: "", width: 26 }),
      h("b.grow", "Kelda"),
      connection,
      menu,
    ),
    h("nav", { "aria-label": "Sections" }, links),
    h(
      "div.account.small",
      h("div.truncate", { title: user }, user),
      h("div.muted.truncate", `${session.node.name} · version ${session.node.version}`),
      h(
        "div.row",
        button("", switchTheme, {
          small: true,
          icon: "theme",
          label: "Switch between light and dark",
        }),
        button("", showKeys, { small: true, icon: "info", label: "Keyboard shortcuts" }),
        token.get()
          ? button("Sign out", signOut, { small: true, icon: "leave" })
          : session.secured && button("Sign in", signIn, { small: true }),
      ),
    ),
  );
  document.onkeydown = onKey;
  return {
    element: h("div.frame", sidebar, main),
    main,
    /** @param {string} name */
    select(name) {
      expand(false);
      for (const [index, it] of links.entries())
        it.ariaCurrent = SECTIONS[index].name === name ? "page" : null;
    },
    /** @param {boolean} isConnected */
    setConnected: (isConnected) =>
      patch(connection, isConnected ? badge("Connected", "ok") : badge("Offline", "warn")),
  };
}

function signOut() {
  token.set("");
  // Nothing that this user has seen stays in memory.
  location.reload();
}

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (theme.get() || system) === "dark" ? "light" : "dark";
  theme.set(next === system ? "" : next);
  document.documentElement.style.colorScheme = theme.get();
}

function showKeys() {
  const keys = [
    ["/", "Search"],
    ["Esc", "Close a dialog"],
    ...SECTIONS.map((it) => [`g ${it.key}`, it.title]),
  ];
  dialog({ title: "Keyboard shortcuts" }, facts(keys.map(([key, text]) => [text, h("kbd", key)])));
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  if (
    event.ctrlKey ||
    event.metaKey ||
    event.altKey ||
    document.querySelector("dialog, :is(input, textarea, select):focus")
  )
    return;
  const section = isGoing && SECTIONS.find((it) => it.key === event.key);
  const search = document.querySelector("input[type=search]");
  isGoing = !isGoing && event.key === "g";
  if (section) navigate([section.name]);
  else if (event.key === "?") showKeys();
  else if (event.key === "/" && search instanceof HTMLElement) search.focus();
  else return;
  event.preventDefault();
}
