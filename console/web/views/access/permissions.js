// Permissions as forms and the command line name them.

import { label } from "../../core/format.js";
import { flag } from "../topics/input.js";

/** The flag of `kelda auth grant`, and its meaning. */
export const RIGHTS = Object.entries({
  produce: "Produce to topics",
  consume: "Consume topics",
  describe: "Describe topics",
  create: "Create topics",
  manage: "Manage topics",
  group: "Join consumer groups",
  "describe-group": "Describe consumer groups",
  "manage-group": "Manage consumer groups",
});

export const CLUSTER_OPERATIONS = ["describe", "manage", "audit", "backup", "admin"];

export const names = (text = "") => text.split(/[\s,]+/).filter(Boolean);

/** @param {string} right One of RIGHTS, or "cluster". @param {string} text @returns {v1.PermissionJson[]} */
export function permissionsOf(right, text) {
  const operation = (word = "") =>
    /** @type {v1.OperationJson} */ (`OPERATION_${word.toUpperCase()}`);
  return names(text).map((name) =>
    right === "cluster"
      ? { operation: operation(name), resourceKind: "RESOURCE_KIND_CLUSTER" }
      : {
          operation: operation(right === "group" ? "consume" : right.split("-")[0]),
          resourceKind: right.endsWith("group")
            ? "RESOURCE_KIND_CONSUMER_GROUP"
            : "RESOURCE_KIND_TOPIC",
          name: name.replace(/\*$/, ""),
          prefix: name.endsWith("*"),
        },
  );
}

/** @param {v1.PermissionJson} permission */
export function inWords({ operation, resourceKind, name = "", prefix } = {}) {
  return {
    operation: label(operation, "OPERATION_"),
    kind: label(resourceKind, "RESOURCE_KIND_"),
    pattern: prefix ? `${name}*` : name,
  };
}

/** @param {v1.PermissionJson} [permission] */
export function flagOf(permission) {
  const { operation, kind, pattern } = inWords(permission);
  if (kind === "cluster") return flag("cluster", operation);
  return flag(kind === "topic" ? operation : `${operation}-group`.replace("consume-", ""), pattern);
}
