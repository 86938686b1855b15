// The signed-in user.

import { call } from "./rpc.js";

const KINDS = { topic: "TOPIC", group: "CONSUMER_GROUP", cluster: "CLUSTER" };

export const session = {
  /** @type {v1.WhoAmIResponseJson} */
  me: {},
  /** The node that answered at the sign-in. @type {v1.NodeJson} */
  node: {},
  secured: false,
};

export async function loadSession() {
  // One after the other, so that a wrong token counts as one failed attempt.
  const me = await call("AuthService/WhoAmI", {});
  const { node = {} } = await call("ClusterService/GetStatus", {});
  Object.assign(session, { me, node, secured: me.mode !== "AUTH_MODE_OFF" });
}

/**
 * Whether to offer something. This is a hint that errs towards yes: the node decides.
 * @param {"describe" | "produce" | "consume" | "create" | "manage" | "audit" | "backup" | "admin"} operation
 * @param {keyof typeof KINDS} kind
 * @param {string} [name] Absent: any name.
 */
export function may(operation, kind, name) {
  const { mode, grants = [], grantCount = 0 } = session.me;
  if (mode !== "AUTH_MODE_ENFORCE" || grants.length < grantCount) return true;
  const reads = operation === "describe" || (operation === "consume" && kind === "topic");
  return grants.some(({ permission = {} }) => {
    const held = permission.operation?.replace("OPERATION_", "").toLowerCase();
    if (
      held === "admin" ||
      (reads && (held === "backup" || (held === "audit" && name === "__audit")))
    )
      return true;
    const pattern = permission.name ?? "";
    return (
      permission.resourceKind === `RESOURCE_KIND_${KINDS[kind]}` &&
      (name === undefined || (permission.prefix ? name.startsWith(pattern) : name === pattern)) &&
      (held === operation ||
        operation === "describe" ||
        (held === "manage" && operation === "create"))
    );
  });
}
