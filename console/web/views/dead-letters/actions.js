// Retries, redrives and purges the dead letters of a scope.

import { big, button, call, format, formDialog, h, may, meter, notice } from "../../kit.js";
import { command, needs, whole } from "../groups/words.js";
import { collect, selection } from "./scope.js";

/** @typedef {import("./scope.js").Scope} Scope */

const COUNTED_MAX = 1000;
const DESTINATIONS = [
  ["source", "The source topic, for all its readers"],
  ["topic", "Another topic"],
];

/** @param {Scope} scope @param {() => void} changed */
export function actionButtons(scope, changed) {
  const { group, offset, reason, key } = scope;
  const mayManage = may("manage", "group", group);
  const which = offset ? "" : reason || key ? " matching" : " all";
  /** @param {(scope: Scope) => Promise<boolean>} ask */
  const action = (ask) => async () => (await ask(scope)) && changed();
  return [
    button(offset ? "Purge" : "Purge all", action(purgeDialog), {
      icon: "trash",
      ...((reason || key) && {
        disabled: true,
        title: "A purge takes no filter. Clear it, or purge single dead letters.",
      }),
      ...needs(
        mayManage && may("manage", "topic", `${group}.dlq`),
        `manage on ${group} and ${group}.dlq`,
      ),
    }),
    button(
      `Redrive${which}`,
      action((it) => sendDialog(it, "Redrive")),
      {
        icon: "send",
        ...needs(mayManage, `manage on ${group}`),
      },
    ),
    button(
      `Retry${which}`,
      action((it) => sendDialog(it, "Retry")),
      {
        icon: "refresh",
        kind: "primary",
        ...needs(mayManage, `manage on ${group}`),
      },
    ),
  ];
}

/** @param {Scope} scope @param {"Retry" | "Redrive"} verb */
function sendDialog(scope, verb) {
  const { group, offset, reason, key, endOffset, topicId } = scope;
  const isRetry = verb === "Retry";
  return formDialog({
    title: offset ? `${verb} dead letter ${offset}` : `${verb} dead letters of ${group}`,
    intro: isRetry
      ? "A retry hands dead letters to the workers of this queue again. No other reader gets them."
      : "A redrive produces dead letters as new records, so every reader of the topic gets them. For this queue alone, use Retry.",
    fields: [
      !isRetry && { name: "to", label: "Send to", type: "select", options: DESTINATIONS },
      !isRetry && {
        name: "topic",
        label: "Topic",
        required: true,
        when: (it) => it.to === "topic",
      },
      !offset && { name: "rate", label: "Records per second", value: "1000" },
    ],
    preview: extent(scope, "info", isRetry ? "Retries" : "Redrives"),
    submit: verb,
    command(values) {
      const { topic, rate } = read(values);
      const flags = {
        before: !offset && endOffset,
        reason,
        key,
        to: topic,
        rate,
        "topic-id": topicId,
      };
      return command(`dlq ${verb.toLowerCase()}`, offset ? [group, offset] : [group], flags);
    },
    async run(values, { signal, progress }) {
      const { topic, rate } = read(values);
      const request = { ...selection(scope), endOffset, recordsPerSecond: Number(rate ?? 0) };
      // A step is never cut off, so that the count is right after a cancel, too.
      for (let count = 0n; ;) {
        /** @type {v1.RetryDeadLettersResponseJson & v1.RedriveDeadLettersResponseJson} */
        const step = isRetry
          ? await call("GroupService/RetryDeadLetters", request)
          : await call("GroupService/RedriveDeadLetters", { ...request, topic });
        count += big(step.retriedCount ?? step.redrivenCount);
        const done = `${format.plural(count, "dead letter")} ${isRetry ? "retried" : "redriven"}`;
        if (!step.nextOffset) return done;
        if (signal.aborted) return `Stopped: ${done}`;
        request.startOffset = step.nextOffset;
        const left = big(endOffset) - big(step.nextOffset);
        progress([
          h("p", `${done}. Cancel stops here.`),
          meter(Number(count) / Number(count + left), "Progress"),
        ]);
      }
    },
  });
}

/** @param {Values} values */
function read(values) {
  const topic = values.to === "topic" ? values.topic.trim() : undefined;
  // An empty name would mean the source topic.
  if (topic === "") throw new Error("Enter the name of a topic.");
  const rate = values.rate?.trim() ? whole(values.rate, "rate") : undefined;
  if (rate === "0") throw new Error("Enter a rate of at least 1.");
  return { topic, rate };
}

/** @param {Scope} scope */
function purgeDialog(scope) {
  const { group, offset, endOffset, topicId } = scope;
  return formDialog({
    title: offset ? `Purge dead letter ${offset}` : `Purge dead letters of ${group}`,
    intro: "A purged dead letter can never be retried or redriven.",
    preview: extent(scope, "bad", "Deletes"),
    submit: "Purge",
    confirm: group,
    command: () =>
      command("dlq purge", [group], { offset, before: !offset && endOffset, "topic-id": topicId }),
    async run() {
      const count = offset
        ? Number(
            (await call("GroupService/DiscardDeadLetter", { group, offset, topicId })).discarded ??
              0,
          )
        : (await call("GroupService/PurgeDeadLetters", { group, endOffset, topicId })).purgedCount;
      return `${format.plural(count, "dead letter")} purged`;
    },
  });
}

/**
 * Counts the dead letters of all pages, once.
 * @param {Scope} scope @param {Tone} tone @param {string} verb @returns {FormOptions["preview"]}
 */
function extent(scope, tone, verb) {
  if (scope.offset) return undefined;
  /** @type {Awaited<ReturnType<typeof collect>> | undefined} */
  let found;
  return async (_, signal) => {
    found ??= await collect(scope, "", COUNTED_MAX, signal);
    const { length } = found.letters;
    const unread = found.next ? big(scope.endOffset) - big(found.next) : 0n;
    const count = `${unread ? "up to " : ""}${format.plural(big(length) + unread, "dead letter")}`;
    return notice(
      tone,
      `${verb} ${count}`,
      h("p", `Later ones, from offset ${scope.endOffset} on, stay.`),
    );
  };
}
