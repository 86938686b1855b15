import { GroupMode } from "./gen/kelda/v1/group_pb.js";
import type { Mode } from "./member/options.js";

export const MODES = {
  log: GroupMode.LOG,
  queue: GroupMode.QUEUE,
  "queue-by-key": GroupMode.QUEUE_BY_KEY,
} satisfies Partial<Record<Mode, GroupMode>>;

export type ModeName = keyof typeof MODES;
const NAMES = Object.keys(MODES) as ModeName[];

export const MODE = [
  `one of ${NAMES.join(", ")}`,
  (it: unknown) => modeOf(it) !== undefined,
] as const;

/** Returns this library's name of a mode, however it is spelled. */
export function modeOf(spelled: unknown): ModeName | undefined {
  if (typeof spelled !== "string") return undefined;
  const letters = (text: string) =>
    text
      .toLowerCase()
      .replace(/[-_]/g, "")
      .replace(/^groupmode/, "");
  return NAMES.find((name) => letters(name) === letters(spelled.trim()));
}
