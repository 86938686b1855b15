// The dialogs that put and delete a key. Neither overwrites a value that the user has not seen.

import { call, formDialog, fromBase64, kelda, parseDuration, quote, toBase64 } from "../../kit.js";
import { asProse, preview } from "../../values/bytes.js";
import { COMMAND_LENGTH_MAX, encode, idempotencyKeys } from "../records/draft.js";
import { exactDuration, flag } from "../topics/input.js";

/** @typedef {import("./entries.js").Entry} Entry */

const ENCODINGS = ["text", "JSON", "hex", "base64"];

/** @param {v1.TopicJson} topic @param {Entry} [shown] Absent: the key is new. */
export async function putKey({ name: topic, id: topicId, schema }, shown) {
  const wanted = { topic, topicId, withTemplate: true };
  const template =
    schema && !shown ? (await call("SchemaService/GetSchema", wanted)).jsonTemplate : "";
  const [encoding, value] = shown ? editable(shown, Boolean(schema)) : [undefined, template];
  const secondsLeft = Math.max(1, Math.ceil((Number(shown?.expireTimeMs) - Date.now()) / 1000));
  const keyOf = idempotencyKeys();
  /** @param {Values} values @returns {v1.PutKeyRequestJson} */
  const request = (values) => ({
    topic,
    topicId,
    ...(shown
      ? { key: shown.key ?? "", ifRevision: shown.revision, headers: shown.headers }
      : { key: toBase64(values.key), ifAbsent: true }),
    value: encode(values.value, values.encoding),
    jsonValue: values.encoding === "JSON",
    ttlMs: values.ttl.trim() ? String(parseDuration(values.ttl)) : undefined,
  });
  return formDialog({
    title: shown ? `Edit ${preview(shown.key, 40)}` : "Add key",
    intro: shown && condition(shown),
    fields: [
      !shown && { name: "key", label: "Key", required: true },
      { name: "value", label: "Value", type: "textarea", value, rows: 8 },
      {
        name: "encoding",
        label: "Encoding",
        type: "select",
        value: encoding,
        half: true,
        options: ENCODINGS.slice(schema ? 1 : 0).map((it) => [it, it]),
      },
      {
        name: "ttl",
        label: "Time to live",
        value: secondsLeft ? `${secondsLeft}s` : "",
        placeholder: "none, or such as 10m",
        half: true,
      },
    ],
    submit: "Save",
    command(values) {
      const put = request(values);
      if (values.value.length > COMMAND_LENGTH_MAX)
        throw new Error("For a value this long, pipe a file into kelda kv put.");
      const isText = put.jsonValue || values.encoding === "text";
      const input = isText ? quote(values.value) : `'${put.value}' | base64 -d`;
      return `printf %s ${input} | ${command("put", put, schema && !isText && "--raw")}`;
    },
    async run(values) {
      const put = { ...request(values), idempotencyKey: keyOf(values) };
      return `Stored revision ${(await call("TableService/PutKey", put)).revision}`;
    },
  });
}

/** @param {v1.TopicJson} topic @param {Entry} shown */
export function deleteKey({ name: topic, id: topicId }, shown) {
  const idempotencyKey = idempotencyKeys()({});
  const request = {
    topic,
    topicId,
    key: shown.key ?? "",
    ifRevision: shown.revision,
    idempotencyKey,
  };
  return formDialog({
    title: `Delete ${preview(shown.key, 40)}`,
    intro: condition(shown),
    submit: "Delete",
    command: () => command("delete", request),
    run: () => call("TableService/DeleteKey", request).then(() => "Deleted the key"),
  });
}

/** @param {Entry} shown */
const condition = ({ revision }) => `This succeeds only if the key still has revision ${revision}.`;

/** An encoding and a text that give the same value again. A text area drops carriage returns. @param {Entry} entry @param {boolean} isTyped */
function editable({ json, value }, isTyped) {
  const text = asProse(fromBase64(json ?? value));
  if (json) return ["JSON", text];
  return isTyped || text === undefined || text.includes("\r") ? ["base64", value] : ["text", text];
}

/** @param {string} verb @param {v1.PutKeyRequestJson} request @param {Word} [more] */
function command(verb, { topic, topicId, key, ifRevision, ttlMs, headers = [] }, more) {
  return kelda(
    "kv",
    verb,
    ifRevision ? ["--if-revision", ifRevision, "--topic-id", topicId] : "--if-absent",
    ttlMs && ["--ttl", exactDuration(BigInt(ttlMs))],
    headers.map((it) => flag("header", `${it.key}=${argument(it.value)}`)),
    [more, "--", topic, argument(key)],
  );
}

function argument(base64 = "") {
  const text = asProse(fromBase64(base64));
  if (text === undefined) throw new Error("A command cannot show a binary key or header.");
  return text;
}
