// The dialog that appends one record.

import { call, formDialog, kelda, parseDuration, quote, toBase64 } from "../../kit.js";
import { jsonLine } from "../../values/bytes.js";
import { exactDuration, flag, operand, parsePartitions } from "../topics/input.js";
import { COMMAND_LENGTH_MAX, draft, idempotencyKeys } from "./draft.js";

const ENCODINGS = ["text", "JSON", "hex", "base64", "tombstone"];

/** @param {string} [template] Of a typed topic. @returns {Field[]} */
const fields = (template) => [
  { name: "key", label: "Key", placeholder: "none", half: true },
  {
    name: "encoding",
    label: "Encoding",
    type: "select",
    half: true,
    options: ENCODINGS.slice(template ? 1 : 0).map((it) => [it, it]),
  },
  {
    name: "value",
    label: "Value",
    type: "textarea",
    value: template,
    rows: template ? 10 : 4,
    when: (it) => it.encoding !== "tombstone",
  },
  {
    name: "headers",
    label: "Headers",
    type: "textarea",
    rows: 2,
    placeholder: "name=value, one a line",
  },
  { name: "partition", label: "Partition", placeholder: "by key", half: true },
  { name: "delay", label: "Delay for queues", placeholder: "none, or such as 10m", half: true },
];

/** @param {v1.TopicJson} topic */
export async function produceRecord({ name = "", id: topicId, schema }) {
  const wanted = { topic: name, topicId, withTemplate: true };
  const template = schema && (await call("SchemaService/GetSchema", wanted)).jsonTemplate;
  const keyOf = idempotencyKeys();
  return formDialog({
    title: `Produce to ${name}`,
    intro: schema && `The value is a ${schema.messageName}.`,
    fields: fields(template),
    submit: "Produce",
    command: (values) => command(name, values, Boolean(schema)),
    async run(values) {
      const record = draft(values);
      if (values.delay.trim())
        record.deliverAtMs = String(BigInt(Date.now()) + parseDuration(values.delay));
      const [partition] = parsePartitions(values.partition);
      const request = {
        topic: name,
        topicId,
        partition,
        idempotencyKey: keyOf(values),
        jsonValues: values.encoding === "JSON",
        recordSet: { records: [record] },
      };
      const [ack] = (await call("ProduceService/Produce", request)).partitions ?? [];
      return `Stored at offset ${ack.baseOffset} of partition ${ack.partition ?? 0}`;
    },
  });
}

/** @param {string} topic @param {Values} values @param {boolean} isTyped */
function command(topic, values, isTyped) {
  /** @type {Decoded} */
  const record = draft(values);
  const text = isTyped ? values.value.replace(/\n\s*/g, "") : values.value;
  if (isTyped && values.encoding === "JSON") record.json = toBase64(text);
  else if (isTyped) record.error = "given as bytes";
  const isLine =
    ["text", "JSON"].includes(values.encoding) &&
    !record.headers &&
    !/\p{Cc}/u.test(values.key + text);
  const line = isLine ? text : jsonLine(record);
  if (line.length > COMMAND_LENGTH_MAX)
    throw new Error("For a record this long, use kelda produce --file.");
  const produce = kelda(
    "produce",
    operand(
      topic,
      isLine ? flag("key", values.key) : ["-i", "json"],
      flag("partition", parsePartitions(values.partition).join()),
      flag("delay", values.delay.trim() && exactDuration(parseDuration(values.delay))),
    ),
  );
  return `printf '%s\\n' ${quote(line)} | ${produce}`;
}
