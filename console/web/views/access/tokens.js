// Principals with their tokens. Those with certificates or JWTs are known only by their grants.

import {
  badge,
  button,
  call,
  codeBlock,
  dialog,
  format,
  formDialog,
  h,
  kelda,
  link,
  may,
  notice,
  parseDuration,
  session,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { exactDuration, flag, operand } from "../topics/input.js";
import { listing } from "./listing.js";
import { CLUSTER_OPERATIONS, flagOf, names, permissionsOf, RIGHTS } from "./permissions.js";

const USUAL_RIGHTS = ["produce", "consume", "group", "cluster"];

/** @param {View} view */
export function principalsTab(view) {
  if (!may("admin", "cluster"))
    return {
      body: notice(
        "info",
        "Only administrators see tokens",
        h("p", link("See your own grants", ["access", "grants"])),
      ),
    };
  const columns = tokenColumns(() => refresh());
  const { body, refresh } = listing(view, "Tokens", columns, async (request, signal) => {
    const { tokens, nextPageToken } = await call("AuthService/ListTokens", request, { signal });
    return [tokens, nextPageToken];
  });
  return {
    body: [
      body,
      h(
        "p.muted.small",
        "Principals with a certificate or a JWT need no token. They appear under Grants.",
      ),
    ],
    actions: button("Create token", () => createToken().then(refresh), {
      kind: "primary",
      icon: "plus",
    }),
  };
}

/** @param {() => void} refresh @returns {Column<v1.TokenJson>[]} */
function tokenColumns(refresh) {
  return [
    {
      title: "Principal",
      sort: (it) => it.principal,
      cell: ({ principal = "", description = "" }) => [
        h("div.wrap", link(visible(principal), ["access", "grants"], { principal })),
        h("div.muted.small.wrap", visible(description)),
      ],
    },
    { title: "Token", wide: true, cell: (it) => h("span.mono", it.id) },
    { title: "Member of", wide: true, cell: (it) => visible(it.groups?.join(", ") ?? "–") },
    {
      title: "Created",
      wide: true,
      cell: (it) => format.time(it.createTimeMs),
      sort: (it) => Number(it.createTimeMs),
    },
    {
      title: "Expires",
      sort: (it) => Number(it.expireTimeMs ?? Infinity),
      wide: true,
      cell: (it) => h("span", { title: format.time(it.expireTimeMs) }, format.ago(it.expireTimeMs)),
    },
    {
      title: "State",
      cell: (it) =>
        it.revokeTimeMs
          ? badge("revoked")
          : Number(it.expireTimeMs) < Date.now()
            ? badge("expired", "warn")
            : badge("valid", "ok"),
    },
    {
      title: "",
      numeric: true,
      cell: (it) =>
        !it.revokeTimeMs &&
        button("Revoke", () => revokeToken(it).then(refresh), {
          small: true,
          label: `Revoke token ${it.id}`,
        }),
    },
  ];
}

function createToken() {
  const permissions = (/** @type {Values} */ values) =>
    USUAL_RIGHTS.flatMap((it) => permissionsOf(it, values[it]));
  return formDialog({
    title: "Create token",
    intro:
      "All tokens of a principal share its grants. Separate names by commas; a * at the end makes a prefix.",
    fields: [
      { name: "principal", label: "Principal", required: true, placeholder: "shop", half: true },
      { name: "ttl", label: "Expires in", value: "365d", half: true },
      { name: "description", label: "Description", half: true },
      { name: "teams", label: "Member of", half: true },
      ...RIGHTS.filter(([name]) => USUAL_RIGHTS.includes(name)).map(([name, label]) => ({
        name,
        label,
        half: true,
      })),
      {
        name: "cluster",
        label: "On the cluster",
        type: "select",
        half: true,
        options: ["", ...CLUSTER_OPERATIONS].map((it) => [it, it || "nothing"]),
      },
    ],
    submit: "Create",
    command: (values) =>
      kelda(
        "auth",
        "token",
        "create",
        operand(
          values.principal.trim() || "NAME",
          permissions(values).map(flagOf),
          flag("expires-in", exactDuration(parseDuration(values.ttl))),
          flag("description", values.description),
          names(values.teams).map((it) => flag("member-of", it)),
        ),
      ),
    async run(values) {
      const { token, secret = "" } = await call("AuthService/CreateToken", {
        principal: values.principal.trim(),
        description: values.description,
        groups: names(values.teams),
        ttlMs: String(parseDuration(values.ttl)),
        permissions: permissions(values),
      });
      // Also if the form was closed meanwhile: the token exists, and this is its only copy.
      setTimeout(() =>
        dialog(
          { title: `Secret of ${token?.principal}` },
          notice(
            "warn",
            "Copy it now",
            h("p", "The cluster keeps only a hash, and cannot show it again."),
          ),
          codeBlock(secret, "secret"),
        ),
      );
    },
  });
}

/** @param {v1.TokenJson} token */
function revokeToken({ id, principal }) {
  return formDialog({
    title: `Revoke token ${id}`,
    intro: [
      "Its calls and streams end within seconds. The grants of its principal stay. ",
      id === session.me.tokenId && h("strong", "You are signed in with this token."),
    ],
    submit: "Revoke",
    confirm: principal,
    command: () => kelda("auth", "token", "revoke", id),
    async run() {
      await call("AuthService/RevokeTokens", { id });
      return `Revoked token ${id}`;
    },
  });
}
