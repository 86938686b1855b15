// Quotas. They also work without authentication.

import {
  badge,
  big,
  button,
  call,
  card,
  contains,
  empty,
  format,
  formDialog,
  h,
  kelda,
  may,
  parseBytes,
  poll,
  searchBox,
  table,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { exactBytes, parseWhole } from "../topics/input.js";

const SCOPES = ["principal", "topic", "address", "node"];
const KINDS = ["requests", "records-in", "bytes-in", "records-out", "bytes-out"];

/** @param {v1.QuotaKeyJson} key */
const subjectOf = ({ scope, name } = {}) =>
  format.label(scope, "QUOTA_SCOPE_") + (name ? `/${name}` : "");
/** @param {v1.QuotaKeyJson} key */
const kindOf = ({ kind } = {}) => format.label(kind, "QUOTA_KIND_").replace(" ", "-");
/** @param {v1.QuotaKeyJson} [key] */
const countsBytes = (key) => kindOf(key).startsWith("bytes");
/** @param {v1.QuotaJson} quota */
const exactRate = ({ key, perSecond }) =>
  countsBytes(key) ? exactBytes(big(perSecond)) : perSecond;
/** @param {v1.QuotaKeyJson} [key] @param {Numeric} [rate] */
const shownRate = (key, rate) =>
  countsBytes(key) ? format.byteRate(rate) : `${format.count(rate)}/s`;

/** @param {View} view */
export function quotasTab(view) {
  const manages = may("manage", "cluster");
  /** @type {v1.QuotaInfoJson[]} */
  let quotas = [];
  const text = () => view.query.get("q") ?? "";
  const show = () => list.set(quotas.filter((it) => contains(subjectOf(it.quota?.key), text())));
  const search = searchBox("Subject contains", text(), (q) => {
    view.setQuery({ q: q.trim() });
    list.reset();
    show();
  });
  /** @type {Table<v1.QuotaInfoJson>} */
  const list = table({
    label: "Quotas",
    view,
    empty: () =>
      quotas.length
        ? empty("No match")
        : empty(
            "No quotas",
            "A quota limits the requests, records or bytes of clients per second.",
          ),
    columns: columns(manages, () => refresh()),
  });
  const { status, refresh } = poll(
    view.signal,
    async (signal) => {
      quotas = (await call("ClusterService/ListQuotas", {}, { signal })).quotas ?? [];
      show();
    },
    { everyMs: 10_000 },
  );
  return {
    body: [status, card({ flush: true }, h("div.toolbar", search), list.element)],
    actions:
      manages &&
      button("Set quota", () => setQuota().then(refresh), { kind: "primary", icon: "plus" }),
  };
}

/** @param {boolean} manages @param {() => void} refresh @returns {Column<v1.QuotaInfoJson>[]} */
function columns(manages, refresh) {
  /** @param {v1.QuotaInfoJson} info */
  const buttons = ({ quota, fromConfiguration }) => {
    const name = `${subjectOf(quota?.key)} ${kindOf(quota?.key)}`;
    return [
      button("", () => setQuota(quota).then(refresh), {
        small: true,
        kind: "ghost",
        icon: "edit",
        label: `Change ${name}`,
      }),
      !fromConfiguration &&
        button("", () => deleteQuota(quota?.key).then(refresh), {
          small: true,
          kind: "ghost",
          icon: "trash",
          label: `Delete ${name}`,
        }),
    ];
  };
  return [
    {
      title: "Subject",
      sort: ({ quota }) => subjectOf(quota?.key),
      cell: ({ quota, fromConfiguration }) =>
        h(
          "span.wrap",
          !quota?.key?.name && "each ",
          visible(subjectOf(quota?.key)),
          " ",
          fromConfiguration && badge("from --quotas"),
        ),
    },
    {
      title: "Kind",
      cell: ({ quota }) => kindOf(quota?.key),
      sort: ({ quota }) => kindOf(quota?.key),
    },
    {
      title: "Rate",
      sort: ({ quota }) => big(quota?.perSecond),
      numeric: true,
      cell: ({ quota }) => shownRate(quota?.key, quota?.perSecond),
    },
    {
      title: "Share of a node",
      numeric: true,
      wide: true,
      cell: (it) => shownRate(it.quota?.key, Math.round(Number(it.nodePerSecond) * 10) / 10),
    },
    { title: "", numeric: true, cell: (it) => manages && buttons(it) },
  ];
}

/** @param {v1.QuotaJson} [old] */
function setQuota(old) {
  /** @param {Values} values @returns {v1.QuotaJson} */
  const quotaOf = ({ scope, name, kind, rate }) => {
    const key =
      old?.key ??
      /** @type {v1.QuotaKeyJson} */ ({
        scope: `QUOTA_SCOPE_${scope.toUpperCase()}`,
        name: (scope !== "node" && name.trim()) || undefined,
        kind: `QUOTA_KIND_${kind.replace("-", "_").toUpperCase()}`,
      });
    const amount = rate.replace(/\/s\s*$/, "");
    return {
      key,
      perSecond: String(countsBytes(key) ? parseBytes(amount) : parseWhole(amount, "rate")),
    };
  };
  return formDialog({
    title: old ? `Change ${subjectOf(old.key)} ${kindOf(old.key)}` : "Set quota",
    intro:
      "Each node allows its clients an equal share of the rate. A quota of nodes is not divided.",
    fields: [
      !old && {
        name: "scope",
        label: "Subject",
        type: "select",
        half: true,
        options: SCOPES.map((it) => [it, it]),
      },
      !old && {
        name: "name",
        label: "Name",
        placeholder: "each one",
        half: true,
        when: (it) => it.scope !== "node",
      },
      !old && {
        name: "kind",
        label: "Kind",
        type: "select",
        half: true,
        options: KINDS.map((it) => [it, it]),
      },
      {
        name: "rate",
        label: "Per second",
        value: old && exactRate(old),
        placeholder: "1000, or 10MiB",
        required: true,
        half: true,
      },
    ],
    submit: "Set",
    command(values) {
      const quota = quotaOf(values);
      return kelda("quota", "set", subjectOf(quota.key), kindOf(quota.key), exactRate(quota));
    },
    async run(values) {
      await call("ClusterService/SetQuota", { quota: quotaOf(values) });
      return "Set the quota";
    },
  });
}

/** @param {v1.QuotaKeyJson} [key] */
function deleteQuota(key) {
  return formDialog({
    title: "Delete quota",
    intro: `This lifts the limit on ${kindOf(key)}. A default from --quotas applies again.`,
    submit: "Delete",
    confirm: subjectOf(key),
    command: () => kelda("quota", "delete", subjectOf(key), kindOf(key)),
    async run() {
      await call("ClusterService/DeleteQuota", { key });
      return "Deleted the quota";
    },
  });
}
