// All grants for an administrator, and their own for everybody else.

import {
  badge,
  button,
  call,
  card,
  format,
  formDialog,
  h,
  kelda,
  may,
  session,
  table,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { operand } from "../topics/input.js";
import { listing } from "./listing.js";
import { CLUSTER_OPERATIONS, flagOf, inWords, permissionsOf, RIGHTS } from "./permissions.js";

/** @type {Column<v1.GrantJson>[]} */
const COLUMNS = [
  {
    title: "Principal",
    cell: (it) => h("span.wrap", visible(it.principal ?? "")),
    sort: (it) => it.principal,
  },
  {
    title: "Permission",
    sort: (it) => Object.values(inWords(it.permission)).join(" "),
    cell({ permission }) {
      const { operation, kind, pattern } = inWords(permission);
      return h(
        "div.row",
        badge(operation, operation === "admin" ? "warn" : "info"),
        h("span.muted", kind),
        h("span.mono.wrap", pattern),
      );
    },
  },
];

/** @param {View} view */
export function grantsTab(view) {
  if (!may("admin", "cluster")) return { body: ownGrants() };
  /** @type {Column<v1.GrantJson>} */
  const revoke = {
    title: "",
    numeric: true,
    cell: (it) =>
      button("Revoke", () => revokeGrant(it).then(refresh), {
        small: true,
        label: `Revoke ${sentence(it)}`,
      }),
  };
  const { body, refresh } = listing(
    view,
    "Grants",
    [...COLUMNS, revoke],
    async (request, signal) => {
      const { grants, nextPageToken } = await call("AuthService/ListGrants", request, { signal });
      return [grants, nextPageToken];
    },
  );
  const add = () => addGrants(view.query.get("principal") ?? "").then(refresh);
  return { body, actions: button("Add grant", add, { kind: "primary", icon: "plus" }) };
}

function ownGrants() {
  const list = table({ label: "Grants", columns: COLUMNS, empty: "You have no grants" });
  list.set(session.me.grants ?? []);
  return card(
    { title: "Your grants", hint: "Ask an administrator for more.", flush: true },
    list.element,
  );
}

/** @param {v1.GrantJson} grant */
function sentence({ principal = "", permission }) {
  const { operation, kind, pattern } = inWords(permission);
  return `${operation} on ${`${kind} ${pattern}`.trim()} from ${visible(principal)}`;
}

/** @param {string} principal */
function addGrants(principal) {
  /** @param {Values} values */
  const permissions = ({ right, names, operation }) => {
    const all = permissionsOf(right, right === "cluster" ? operation : names);
    if (!all.length) throw new Error("Give a name, or * for all.");
    return all;
  };
  return formDialog({
    title: "Add grant",
    fields: [
      {
        name: "principal",
        label: "Principal",
        value: principal,
        required: true,
        hint: "A token's name, or a full name such as cert:shop or oidc-group:ops. anonymous is every caller.",
      },
      {
        name: "right",
        label: "Permission",
        type: "select",
        half: true,
        options: [...RIGHTS, ["cluster", "On the cluster"]],
      },
      {
        name: "names",
        label: "Names",
        placeholder: "orders, shop.*",
        half: true,
        when: (it) => it.right !== "cluster",
      },
      {
        name: "operation",
        label: "Operation",
        type: "select",
        half: true,
        options: CLUSTER_OPERATIONS.map((it) => [it, it]),
        when: (it) => it.right === "cluster",
      },
    ],
    submit: "Add",
    command: (values) =>
      kelda(
        "auth",
        "grant",
        operand(values.principal.trim() || "NAME", permissions(values).map(flagOf)),
      ),
    async run(values) {
      const grants = permissions(values).map((permission) => ({
        principal: values.principal.trim(),
        permission,
      }));
      await call("AuthService/AddGrants", { grants });
      return `Added ${format.plural(grants.length, "grant")}`;
    },
  });
}

/** @param {v1.GrantJson} grant */
function revokeGrant(grant) {
  const { principal = "", permission } = grant;
  return formDialog({
    title: "Revoke grant",
    intro: `This takes ${sentence(grant)}. Calls that no other grant allows end within seconds.`,
    submit: "Revoke",
    confirm: principal,
    command: () => kelda("auth", "revoke", operand(principal, flagOf(permission))),
    async run() {
      await call("AuthService/RemoveGrants", { grants: [grant] });
      return "Revoked the grant";
    },
  });
}
