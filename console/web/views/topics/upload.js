// The dialogs that give a schema a new version: from a descriptor set, or from an earlier version.

import {
  call,
  codeBlock,
  dialog,
  errorBox,
  fill,
  format,
  formDialog,
  h,
  kelda,
  notice,
  RpcError,
  toBase64,
} from "../../kit.js";
import { visible } from "../../values/bytes.js";
import { namesOf } from "../../values/descriptors.js";
import { flag, operand } from "./input.js";

/** As base64, this still fits into a request. */
const SET_BYTES_MAX = 3_000_000;
const NO_SET =
  "This file is no descriptor set. Compile a .proto file with one of the commands above.";

/** @typedef {{topic: string, topicId?: string, current?: v1.SchemaSummaryJson}} Target */

/** @param {Target} target @param {() => void} changed */
export function uploadDialog(target, changed) {
  const outcome = h("div.status");
  const input = h("input", { type: "file", "aria-label": "Descriptor set" });
  input.onchange = async () => {
    const file = input.files?.[0];
    if (!file) return;
    try {
      const set = await readSet(file);
      if (!element.open) return;
      const chosen = messageDialog(target, file.name, set);
      element.close();
      if (await chosen) changed();
    } catch (error) {
      fill(outcome, errorBox(error));
      // Otherwise the corrected file of the same name would be no change.
      input.value = "";
    }
  };
  const element = dialog(
    { title: `Upload a schema for ${target.topic}` },
    h(
      "p",
      "Choose a descriptor set with all its imports. You see its effects before anything changes. Either command writes one:",
    ),
    codeBlock("buf build -o schema.binpb\nprotoc --include_imports -o schema.binpb order.proto"),
    input,
    outcome,
  );
}

/** @param {File} file */
async function readSet(file) {
  const start = new Uint8Array(await file.slice(0, 2).arrayBuffer()).join();
  if (start === "40,181")
    throw new Error("A browser cannot read zstd. Decompress this file first.");
  const stream =
    start === "31,139" ? file.stream().pipeThrough(new DecompressionStream("gzip")) : file.stream();
  const reader = stream.getReader();
  const chunks = [];
  for (let size = 0; ;) {
    const { value } = await reader.read().catch(() => Promise.reject(new Error(NO_SET)));
    if (!value) break;
    chunks.push(value);
    size += value.length;
    if (size > SET_BYTES_MAX) {
      await reader.cancel();
      throw new Error(
        "The console takes at most 3 MB. Use kelda schema update, or buf build --exclude-source-info.",
      );
    }
  }
  const bytes = new Uint8Array(await new Blob(chunks).arrayBuffer());
  try {
    const { messages } = namesOf(bytes);
    if (messages.length) return { messages, descriptorSet: toBase64(bytes) };
  } catch {}
  throw new Error(NO_SET);
}

/** @param {Target} target @param {string} fileName @param {{messages: string[], descriptorSet: string}} set */
function messageDialog(target, fileName, { messages, descriptorSet }) {
  const own = target.current?.messageName;
  if (own && !messages.includes(own))
    throw new Error(`This file lacks ${own}, the message of this topic.`);
  // All versions have one message. Otherwise those of libraries come last.
  const isImported = (name = "") => Number(/^(google|buf)\./.test(name));
  const offered = own ? [own] : messages.toSorted((a, b) => isImported(a) - isImported(b));
  return versionDialog(target, {
    title: `Upload a schema for ${target.topic}`,
    submit: "Upload",
    fields: [
      {
        name: "message",
        label: "Message",
        type: "select",
        options: offered.map((it) => [it, visible(it)]),
      },
    ],
    request: ({ message }) => ({ schema: { descriptorSet, messageName: message } }),
    words: ({ message }) => ["update", flag("descriptor-set", fileName), flag("message", message)],
  });
}

/** @param {Target} target @param {number} version */
export const revertDialog = (target, version) =>
  versionDialog(target, {
    title: `Revert ${target.topic} to version ${version}`,
    intro: `This adds version ${version} again as the newest. Fields of later versions stay, without their rules, since stored records may need them.`,
    submit: "Revert",
    request: () => ({ revertToVersion: version }),
    words: () => ["revert", "--to", version],
  });

/**
 * @param {Target} target
 * @param {Pick<FormOptions, "title" | "intro" | "submit" | "fields"> &
 *   {request(values: Values): v1.UpdateSchemaRequestJson, words(values: Values): Word[]}} options
 */
function versionDialog({ topic, topicId }, { request, words, ...form }) {
  /** @param {Values} values @param {AbortSignal} signal */
  function check(values, signal) {
    const trial = { validateOnly: true, force: true, listIncompatibilities: true };
    return call(
      "SchemaService/UpdateSchema",
      { topic, topicId, ...request(values), ...trial },
      { signal, timeoutMs: 30_000 },
    );
  }
  /** The consumer groups that the preview has named. */
  let stalled = "";
  return formDialog({
    ...form,
    async preview(values, signal) {
      stalled = "";
      const checked = await check(values, signal);
      const { current, created, incompatibilities, dependents, warnings } = checked;
      signal.throwIfAborted();
      if (incompatibilities) throw refusal(incompatibilities);
      stalled = signature(dependents);
      const warned = warnings && notice("warn", "Warnings", causes(warnings));
      const same = `This changes nothing: version ${current?.version} stays the newest`;
      if (!created) return [notice("info", same), warned];
      const title = `This adds version ${current?.version}`;
      return stalled
        ? [h("strong", title), stalls(dependents), warned]
        : [notice("ok", title, h("p", "No filter of a consumer group fails with it.")), warned];
    },
    consent: () => stalled && "Stall these consumer groups",
    command(values) {
      const [verb, ...flags] = words(values);
      return kelda("schema", verb, operand(topic, flags, stalled !== "" && "--force"));
    },
    async run(values, { signal }) {
      // The consent covers only those that the user has seen.
      if (stalled && signature((await check(values, signal)).dependents) !== stalled)
        throw new Error("The consumer groups have changed meanwhile. Check the preview again.");
      const change = { topic, topicId, ...request(values), force: stalled !== "" };
      const { current } = await call("SchemaService/UpdateSchema", change, { timeoutMs: 30_000 });
      return `The schema of ${topic} has version ${current?.version}`;
    },
  });
}

/** Empty if none stalls. @param {v1.SchemaDependentsJson} dependents */
const signature = ({ groups = [], otherCount, incomplete } = {}) =>
  [...groups.map((it) => it.group), otherCount, incomplete].filter(Boolean).join();

/** @param {v1.SchemaDependentsJson} dependents */
function stalls({ groups = [], otherCount = 0, incomplete } = {}) {
  const count = groups.length + otherCount;
  return notice(
    "bad",
    count ? `It stalls ${format.plural(count, "consumer group")}` : "It may stall consumer groups",
    groups.map(({ group, filter = "", cause = "" }) =>
      h("p.wrap", h("b", group), " ", h("code", visible(filter)), cause && `: ${visible(cause)}`),
    ),
    otherCount > 0 && h("p", `Not named here, or hidden from you: ${format.count(otherCount)}.`),
    incomplete && h("p", "Some may be missing: a coordinator has not answered."),
    h("p", "They get no records of this topic until their filters fit. Change those first."),
  );
}

/** @param {v1.SchemaIncompatibilityJson[]} warnings */
const causes = (warnings) =>
  warnings.map(({ path = "", cause = "" }) =>
    h("p.wrap", h("code", visible(path)), `: ${visible(cause)}`),
  );

/** @param {v1.SchemaIncompatibilityJson[]} incompatibilities */
function refusal(incompatibilities) {
  const error = new RpcError({
    code: "failed_precondition",
    message: "this schema cannot read the values of an earlier version",
  });
  error.place = () =>
    incompatibilities.map(({ version, path = "", cause = "" }) =>
      h("p.wrap", h("code", visible(path)), `: ${visible(cause)} (version ${version})`),
    );
  return error;
}
