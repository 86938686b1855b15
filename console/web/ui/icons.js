import { svg } from "../core/dom.js";

/** Strokes on a grid of 16 by 16. */
const PATHS = {
  alert: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1",
  check: "M3 8.5l3.5 3.5L13 4.5",
  clock: "M8 1.5a6.5 6.5 0 1 0 .01 0M8 4.5V8l2.5 1.5",
  close: "M4 4l8 8M12 4l-8 8",
  cluster: "M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.8h.1M4.5 11.3h.1",
  copy: "M6 6h8v8H6zM3.5 10H2V2h8v1.5",
  download: "M8 2v8M5 7l3 3 3-3M2.5 13.5h11",
  edit: "M2.5 13.5l1-3.5L11 2.5 13.5 5 6 12.5z",
  groups: "M6 2.5a2.3 2.3 0 1 0 .01 0M1.5 13.5c0-5 9-5 9 0M11 3c2 .7 2 3.3 0 4M12.5 10q2 1 2 3.5",
  inbox: "M2 9l2-6h8l2 6v4H2zM2 9h3.5l1 1.5h3l1-1.5H14",
  info: "M8 1.5a6.5 6.5 0 1 0 .01 0M8 7.5V11M8 5v.1",
  leave: "M6 2.5H2.5v11H6M6.5 8H14M11 5l3 3-3 3",
  lock: "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2M8 10v1",
  menu: "M2 4h12M2 8h12M2 12h12",
  pause: "M5.5 3v10M10.5 3v10",
  play: "M4.5 2.5L13 8l-8.5 5.5z",
  plus: "M8 3v10M3 8h10",
  pulse: "M1.5 8H4l2-5 4 10 2-5h2.5",
  records: "M2 4h.5M2 8h.5M2 12h.5M5.5 4H14M5.5 8H14M5.5 12H11",
  refresh: "M13.2 10a5.5 5.5 0 1 1 0-4M13.5 2.5V6H10",
  search: "M7 2.5a4.5 4.5 0 1 0 .01 0M10.5 10.5L14 14",
  send: "M14 2L2 6.5 7 9l2.5 5zM7 9l7-7",
  terminal: "M2.5 4l4 4-4 4M8.5 12.5h5",
  theme: "M13.5 9.5A5.8 5.8 0 1 1 6.5 2.5a5.2 5.2 0 0 0 7 7",
  topics: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  trash: "M2.5 4.5h11M6 4V2h4v2M4 5l.5 9h7l.5-9",
};

/** @typedef {keyof typeof PATHS} IconName */

/** @param {IconName} name */
export function icon(name) {
  return svg(
    "svg.icon",
    { viewBox: "0 0 16 16", "aria-hidden": true },
    svg("path", { d: PATHS[name] }),
  );
}
