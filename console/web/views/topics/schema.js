// The schema of a topic: its versions, and how many records fit it.

import {
  button,
  call,
  card,
  codeBlock,
  empty,
  fill,
  follow,
  format,
  formDialog,
  h,
  href,
  kelda,
  link,
  may,
  notice,
  page,
  patch,
  poll,
  stats,
  table,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { topicTabs } from "./detail.js";
import { operand } from "./input.js";
import { revertDialog, uploadDialog } from "./upload.js";

/** @param {string} topic */
const takesSchema = (topic) => !/^__(audit|groups)$|~|\.dlq$/.test(topic);

/** @param {View} view @param {string} topic */
export function schemaPage(view, topic) {
  const [top, actions, body] = [h("div.stack"), h("div.row"), h("div.stack")];
  let shown = "";
  const live = poll(view.signal, async (signal) => {
    const list = await call("SchemaService/ListSchemaVersions", { topic }, { signal });
    const { current, topicId, versions = [] } = list;
    const counts =
      current && (await call("SchemaService/GetSchema", { topic, withStats: true }, { signal }));
    const change = () => validationDialog(topic, list).then(live.refresh);
    patch(top, current ? figures(current, counts?.stats) : noSchema(topic));
    const [target, manages] = [{ topic, topicId, current }, may("manage", "topic", topic)];
    const upload = () => uploadDialog(target, changed);
    const revert = async (version = 0) => (await revertDialog(target, version)) && changed();
    patch(
      actions,
      manages && current && button("Validation", change, { icon: "edit" }),
      manages && takesSchema(topic) && button("Upload", upload, { kind: "primary", icon: "plus" }),
    );
    const newest = `${topicId}/${current?.version}`;
    if (shown !== newest)
      fill(
        body,
        current && [sourceCard(view, topic), versionsCard(topic, versions, manages && revert)],
      );
    shown = newest;
  });
  function changed() {
    view.setQuery({ version: "" });
    live.refresh();
  }
  const head = { title: topic, subtitle: "The protobuf type of its values.", actions };
  const crumbs = [["Topics", href(["topics"])]];
  return page({ ...head, crumbs }, topicTabs(topic, "Schema"), live.status, top, body);
}

/** @param {string} topic */
function noSchema(topic) {
  const command = kelda("schema", "update", operand(topic, "--proto", "FILE", "--message", "NAME"));
  return card(
    {},
    empty("No schema", "Its values are not checked."),
    takesSchema(topic) && codeBlock(command),
  );
}

/** @param {v1.SchemaSummaryJson} schema */
const modeOf = (schema) => format.label(schema.validation, "VALIDATION_MODE_");

/** @param {v1.SchemaSummaryJson} schema @param {v1.ValidationStatsJson} counts */
function figures(schema, counts = {}) {
  const last = counts.lastViolation;
  const count = (value = "0") => `${counts.incomplete ? "≥ " : ""}${format.count(value)}`;
  const hint = `unknown fields are ${schema.allowUnknownFields ? "valid" : "invalid"}`;
  return [
    stats([
      { label: "Validation", value: modeOf(schema), hint },
      { label: "Checked", value: count(counts.checkedRecords), hint: "by the newest version" },
      { label: "Refused", value: count(counts.refusedRecords) },
      { label: "Invalid, but stored", value: count(counts.countedRecords) },
    ]),
    last &&
      notice(
        "warn",
        `The last invalid record: ${format.ago(counts.lastViolationTimeMs)}`,
        h("p.mono.wrap", visible([last.field, last.cause, last.rule].filter(Boolean).join(" · "))),
      ),
  ];
}

/** @param {View} view @param {string} topic */
function sourceCard(view, topic) {
  const body = h("div.schema-source");
  const request = { topic, version: Number(view.query.get("version")), withText: true };
  const { status } = follow(view.signal, async (signal) => {
    const { version, text = "" } = await call("SchemaService/GetSchema", request, { signal });
    const title = `${version?.schema?.messageName}, version ${version?.version}`;
    fill(
      body,
      card(
        { title, hint: "The broker stores no comments, so changing one makes no new version." },
        codeBlock(visible(text), "schema"),
      ),
    );
  });
  return [status, body];
}

/** @param {string} topic @param {v1.SchemaVersionJson[]} versions @param {false | ((version?: number) => unknown)} revert */
function versionsCard(topic, versions, revert) {
  const path = ["topics", topic, "schema"];
  /** @type {Column<v1.SchemaVersionJson>[]} */
  const columns = [
    { title: "Version", cell: ({ version }) => link(`Version ${version}`, path, { version }) },
    { title: "Added", cell: (it) => format.time(it.createTimeMs) },
    { title: "SHA-256", wide: true, cell: (it) => h("code", it.sha256?.slice(0, 12)) },
    { title: "Size", numeric: true, cell: (it) => format.bytes(it.sizeBytes), wide: true },
    {
      title: "",
      numeric: true,
      cell: ({ version, sha256 }) =>
        revert &&
        sha256 !== versions.at(-1)?.sha256 &&
        button("Revert", () => revert(version), {
          small: true,
          label: `Revert to version ${version}`,
        }),
    },
  ];
  const list = table({ label: "Versions", columns });
  list.set(versions.toReversed());
  return card({ title: "Versions", flush: true }, list.element);
}

/** @param {string} topic @param {v1.ListSchemaVersionsResponseJson} list */
function validationDialog(topic, { topicId, current = {} }) {
  const options = [
    ["enforce", "enforce: refuse invalid records"],
    ["count", "count: store them, and count them"],
  ];
  return formDialog({
    title: `Validation of ${topic}`,
    fields: [{ name: "mode", label: "Mode", type: "select", options, value: modeOf(current) }],
    submit: "Save",
    command: ({ mode }) => kelda("schema", "update", operand(topic, "--validation", mode)),
    async run({ mode }) {
      const validation = mode === "count" ? "VALIDATION_MODE_COUNT" : "VALIDATION_MODE_ENFORCE";
      await call("SchemaService/UpdateSchema", { topic, topicId, config: { validation } });
      return `Set the validation of ${topic} to ${mode}`;
    },
  });
}
