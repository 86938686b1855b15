// The first steps, which the overview of an empty cluster shows too.

import { card, codeBlock, fill, h, href, icon, link, page, segmented, session } from "../../kit.js";
import { snippets } from "./snippets.js";

/** @param {View} view */
export default function start(view) {
  return page({ title: "First steps" }, firstSteps(view));
}

/** @param {View} view */
export function firstSteps(view) {
  const all = snippets();
  const content = h("div.stack");
  /** @param {string | null} name */
  function show(name) {
    const chosen = all.find((it) => it.name === name) ?? all[0];
    const steps = chosen.steps.map(([title, code]) =>
      h("li", h("h3", title), codeBlock(code, title)),
    );
    const last = h(
      "li",
      h("h3", "See it here"),
      h("p", "Open ", link("the records of demo", ["records", "demo"]), "."),
    );
    fill(content, h("ol.steps", steps, last));
    return chosen.name;
  }
  const choice = segmented(
    "Client",
    all.map((it) => [it.name, it.name]),
    show(view.query.get("client")),
    (name) => view.setQuery({ client: show(name) }),
  );
  const actions = h(
    "a.button.primary",
    { href: href(["topics"], { create: 1 }) },
    icon("plus"),
    "Create a topic",
  );
  return card(
    {
      title: "Write and read your first record",
      hint: "Choose a client. The address is that of this cluster.",
      actions,
    },
    choice,
    session.secured &&
      h(
        "p.muted",
        "Put your token into the file ",
        h("code", "token"),
        ". With TLS, put the cluster's ",
        h("code", "ca.crt"),
        " beside it.",
      ),
    content,
  );
}
