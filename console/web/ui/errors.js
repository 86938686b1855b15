// Errors, each with the next step.

import { h } from "../core/dom.js";
import { RpcError } from "../core/rpc.js";
import { notice } from "./layout.js";

/** By reason, otherwise by code. @type {Record<string, string>} */
const ADVICE = {
  CHANGE_UNKNOWN: "The change may have been made. Check before you try again.",
  DISK_FULL: "Free disk space on the node, or trim a topic.",
  FILTER_FAILED: "Guard the field with has(), or leave this offset out in the filter.",
  ORIGIN_NOT_ALLOWED:
    "Let the proxy pass the Host header on, or name this origin in --allowed-origins.",
  QUOTA_EXCEEDED: "Wait a moment, or raise the quota under Access.",
  RECORD_COMPACTED: "Search for the newest record of its key.",
  REPLICAS_FULL: "Free disk space on these nodes, or trim a topic.",
  REVISION_MISMATCH: "Cancel, and look at the present value.",
  TOPIC_REPLACED: "Reload the page to see the new topic of this name.",
  already_exists: "Choose another name.",
  data_loss: "Look for damaged replicas under Cluster.",
  deadline_exceeded: "A change may still have been made. Check before you try again.",
  failed_precondition: "Resolve this first, then try again.",
  invalid_argument: "Correct the input and try again.",
  not_found: "Check the name. Someone may have deleted it.",
  out_of_range: "Choose a position that the partition still has.",
  permission_denied: "Ask an administrator for the grant, or sign in with another token.",
  resource_exhausted: "Wait a moment and try again.",
  unauthenticated: "Sign in with a valid token.",
  unavailable: "This passes after a restart or an election. If it lasts, run kelda cluster health.",
  unimplemented: "Upgrade all nodes to the same version.",
  unknown: "Check the settings and the log of the proxy.",
};

/** @param {unknown} error */
export function errorBox(error) {
  const message = error instanceof Error ? error.message : String(error);
  const failure = error instanceof RpcError ? error : undefined;
  const box = notice(
    failure?.retryable ? "warn" : "bad",
    message,
    failure?.place?.(),
    failure &&
      h(
        "p",
        ADVICE[failure.reason] ?? ADVICE[failure.code] ?? "Look at the log of the node.",
        " ",
        h("code.muted", failure.reason),
      ),
  );
  box.role = "alert";
  return box;
}

/** Whether the user has left the view or closed the dialog. @param {unknown} error */
export const isAbort = (error) => error instanceof DOMException && error.name === "AbortError";
