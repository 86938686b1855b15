// Warns of a member that waits for topics which do not exist.

import { KeldaError, present } from "../errors.js";
import type { GroupTopics } from "../gen/kelda/v1/group_pb.js";
import { GroupService } from "../gen/kelda/v1/group_service_pb.js";
import { TopicService } from "../gen/kelda/v1/topic_service_pb.js";
import type { CallOptions, Channel } from "../net/channel.js";
import type { Scope } from "../net/scope.js";
import type { Session } from "./session.js";

/** A program may create its topics just after it has started its members. */
const FIRST_PAUSE_MS = 5000;
const PAUSE_MS = 300_000;

/** Runs until `scope` is aborted, and never throws. The topics of records need no question. */
export async function warnOfMissing(
  channel: Channel,
  scope: Scope,
  session: Session,
  warn: (missing: string) => void,
): Promise<void> {
  const calls = new AbortController();
  scope.onAbort(() => calls.abort());
  for (let pauseMs = FIRST_PAUSE_MS; !scope.aborted; pauseMs = PAUSE_MS) {
    try {
      await scope.sleep(pauseMs);
      const options = { signal: calls.signal };
      const topics = session.hello.topics ?? (await topicsOf(channel, session, options));
      for await (const it of missing(channel, topics, session.seenTopics, options)) warn(it);
    } catch {
      // An outage has its own warnings.
    }
    session.seenTopics.clear();
  }
}

async function topicsOf(channel: Channel, { hello }: Session, options: CallOptions) {
  const request = { group: hello.group };
  const { group } = await channel.call(GroupService.method.describeGroup, request, options);
  return present(group?.topics);
}

async function* missing(
  channel: Channel,
  { names, prefix }: GroupTopics,
  seen: Set<string>,
  options: CallOptions,
): AsyncGenerator<string, void> {
  const { getTopic, listTopics } = TopicService.method;
  for (const name of names.filter((it) => !seen.has(it))) {
    const result = await channel.call(getTopic, { name }, options).catch((error) => error);
    if (KeldaError.is(result, "UNKNOWN_TOPIC")) yield `the topic ${name}, which does not exist`;
  }
  if (!prefix || [...seen].some((name) => name.startsWith(prefix))) return;
  const page = await channel.call(listTopics, { prefix, pageSize: 1 }, options);
  if (page.topics.length === 0 && !page.nextPageToken) {
    yield `topics with the prefix ${prefix}, which matches none`;
  }
}
