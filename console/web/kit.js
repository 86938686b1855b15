// Everything that a view may use.

export * from "./core/command.js";
export * from "./core/dom.js";
export * as format from "./core/format.js";
export * from "./core/parse.js";
export * from "./core/route.js";
export * from "./core/rpc.js";
export * from "./core/session.js";
export * from "./ui/chart.js";
export * from "./ui/controls.js";
export * from "./ui/dialog.js";
export * from "./ui/errors.js";
export * from "./ui/finder.js";
export * from "./ui/icons.js";
export * from "./ui/layout.js";
export * from "./ui/live.js";
export * from "./ui/table.js";
