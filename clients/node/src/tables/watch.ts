import type { KeldaError } from "../errors.js";
import { TableService, type WatchKeysRequest } from "../gen/kelda/v1/table_service_pb.js";
import { Log } from "../log.js";
import { Backoff } from "../net/backoff.js";
import type { Call } from "../net/call.js";
import type { Channel } from "../net/channel.js";
import { Patience } from "../net/patience.js";
import { Scope } from "../net/scope.js";
import { Wait } from "../net/wait.js";
import { type Entry, toEntry } from "./entry.js";

const SILENCE_MS_MAX = 15_000;

/**
 * A value or a deletion. `current` comes once: with the entries before it, the watch has all that
 * was written before it began.
 */
export type WatchEvent = { type: "entry"; entry: Entry } | { type: "current" };

/** Yields the events of one stream after another. */
export async function* watch(
  channel: Channel,
  topic: string,
  keys: WatchKeysRequest["keys"],
  signal: AbortSignal | undefined,
): AsyncGenerator<WatchEvent, void> {
  const scope = new Scope(channel.scope, signal);
  const backoff = new Backoff();
  const patience = new Patience();
  const wait = new Wait(new Log(channel.logger, `watch of ${topic}`));
  const first = { scope, backoff, onFailure: (error: KeldaError) => wait.note(error) };
  const later = { ...first, timeoutMs: channel.followTimeoutMs, outlastsRefusals: true };
  let resumeToken = "";
  let isCurrent = false;
  const open = (call: Call) =>
    call.serverStream(TableService.method.watchKeys, { topic, keys, resumeToken }, patience);
  try {
    let stream = await channel.persist(open, first);
    for (let message = stream.first; ;) {
      resumeToken = message.resumeToken;
      for (const entry of message.entries) {
        yield { type: "entry", entry: toEntry(entry) };
        scope.throwIfAborted();
      }
      if (message.current && !isCurrent) yield { type: "current" };
      isCurrent ||= message.current;
      try {
        stream.call.expect(SILENCE_MS_MAX, patience);
        message = await stream.next();
        backoff.reset();
        wait.end();
      } catch (error) {
        await channel.pause(channel.outlast(error), later);
        stream = await channel.persist(open, later);
        message = stream.first;
      }
    }
  } finally {
    scope.abort();
  }
}
