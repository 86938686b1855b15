// The parts of a page that only show something.

import { h } from "../core/dom.js";
import { href } from "../core/route.js";
import { icon } from "./icons.js";

/**
 * @param {{title: Child, subtitle?: Child, crumbs?: string[][], actions?: Child}} head
 * @param {Child[]} children
 */
export function page({ title, subtitle, crumbs, actions }, ...children) {
  const trail = crumbs?.map(([text, href]) => h("a", { href }, text));
  const heading = h(
    "div.grow",
    trail && h("nav.crumbs", { "aria-label": "Breadcrumbs" }, trail),
    h("h1", title),
    subtitle && h("div.subtitle", subtitle),
  );
  return h("div.page.stack", h("header.row", heading, actions && h("div.row", actions)), children);
}

/**
 * @param {{title?: Child, hint?: Child, actions?: Child, flush?: boolean}} head
 * @param {Child[]} children
 */
export function card({ title, hint, actions, flush }, ...children) {
  const heading = h("div.grow", title && h("h2", title), hint && h("div.muted.small", hint));
  return h(
    "section.card",
    (title || actions) && h("header.row", heading, actions),
    h(flush ? "div.flush" : "div.body.stack", children),
  );
}

/** @param {Optional<{label: string, value: Child, hint?: Child, tone?: Tone}>[]} items */
export function stats(items) {
  return h(
    "dl.stats",
    items.map(
      (it) =>
        it &&
        h(
          "div",
          h("dt", it.label),
          h("dd.figure", { class: it.tone }, it.value),
          it.hint && h("dd.muted.small", it.hint),
        ),
    ),
  );
}

/** @param {Optional<Child[]>[]} pairs */
export function facts(pairs) {
  return h(
    "dl.facts",
    pairs.map((pair) => pair && [h("dt", pair[0]), h("dd", pair[1])]),
  );
}

/** @param {Child} text @param {Tone} tone */
export const badge = (text, tone = "muted") => h(`span.badge.${tone}`, text);

/** @param {Tone} tone @param {Child} title @param {Child[]} children */
export function notice(tone, title, ...children) {
  const symbol = tone === "ok" ? "check" : tone === "warn" || tone === "bad" ? "alert" : "info";
  return h(`div.notice.${tone}`, icon(symbol), h("div.grow", h("strong", title), children));
}

/** @param {Child} title @param {Child} [text] @param {Child[]} actions */
export function empty(title, text, ...actions) {
  return h(
    "div.empty",
    icon("inbox"),
    h("strong", title),
    h("p.muted", text),
    h("div.row", actions),
  );
}

/** @param {number} fraction @param {string} label @param {Tone} tone */
export function meter(fraction, label, tone = "info") {
  const percent = Math.round(100 * Math.min(1, Math.max(0, fraction || 0)));
  const attributes = { role: "meter", title: label, "aria-label": label, "aria-valuenow": percent };
  return h(`div.meter.${tone}`, attributes, h("div", { style: { width: `${percent}%` } }));
}

/** @param {Child} text @param {string[]} path @param {Query} [query] */
export const link = (text, path, query) => h("a", { href: href(path, query) }, text);

/** @param {Optional<{label: Child, href: string, current?: boolean}>[]} items */
export function tabs(items) {
  const links = items.map(
    (it) => it && h("a", { href: it.href, "aria-current": it.current ? "page" : null }, it.label),
  );
  return h("nav.tabs", { "aria-label": "Tabs" }, links);
}

export const loading = () => h("div.loading", { role: "status" }, "Loading…");
