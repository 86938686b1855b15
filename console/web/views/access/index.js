// #/access/TAB: principals with their tokens, grants, quotas and the audit log.

import { card, codeBlock, h, href, may, page, session, tabs } from "../../kit.js";
import { auditTab } from "./audit.js";
import { grantsTab } from "./grants.js";
import { quotasTab } from "./quotas.js";
import { principalsTab } from "./tokens.js";

const TABS = [
  { name: "principals", label: "Principals", render: principalsTab },
  { name: "grants", label: "Grants", render: grantsTab },
  { name: "quotas", label: "Quotas", render: quotasTab },
  { name: "audit", label: "Audit", render: auditTab },
];

/** @param {View} view */
export default function (view) {
  const tab = TABS.find((it) => it.name === view.path[0]) ?? TABS[may("admin", "cluster") ? 0 : 1];
  /** @type {{body: Child, actions?: Child}} */
  const { body, actions } =
    session.secured || tab.name === "quotas" ? tab.render(view) : { body: unsecured() };
  const subtitle =
    session.me.mode === "AUTH_MODE_REPORT"
      ? "This node runs with --auth report: it records missing grants, but allows the calls."
      : "Principals, their rights and limits, and the audit log.";
  return page(
    { title: "Access", subtitle, actions },
    tabs(
      TABS.map((it) => ({ label: it.label, href: href(["access", it.name]), current: it === tab })),
    ),
    body,
  );
}

const unsecured = () =>
  card(
    { title: "Authentication is off" },
    h(
      "p",
      "Anyone who reaches this node may do everything. Tokens, grants and the audit log need a node with secrets:",
    ),
    codeBlock("kelda init secrets --host localhost\nkelda serve --secrets secrets"),
  );
