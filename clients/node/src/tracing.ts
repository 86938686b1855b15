import { AsyncLocalStorage } from "node:async_hooks";
import type * as Api from "@opentelemetry/api";
import { messageOf } from "./errors.js";
import type { ConsumedRecord, NewRecord } from "./record.js";
import { VERSION } from "./version.js";

const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})/;
const decoder = new TextDecoder();

/** The context of a span, as the trace headers carry it. */
interface Carried {
  traceId: string;
  spanId: string;
  traceFlags: number;
  state: string | undefined;
}

/** Takes the trace of a handler's input to its outputs, also without OpenTelemetry. */
const input = new AsyncLocalStorage<Carried | undefined>();

/** Ends a span, with the error of its work if that has failed. */
export type EndSpan = (error?: unknown) => void;

/** A record with its trace headers, and the end of its span if that is recorded. */
export interface Traced {
  record: NewRecord;
  endSpan?: EndSpan;
}

/** Trace headers, and spans if the application has OpenTelemetry's API. */
export class Tracing {
  private constructor(private readonly spans: Spans | undefined) {}

  static async load(): Promise<Tracing> {
    try {
      return new Tracing(new Spans(await import("@opentelemetry/api")));
    } catch {
      // The API is an optional peer.
      return new Tracing(undefined);
    }
  }

  /** Starts the span of a record, and puts its context into the headers if there is room. */
  send(topic: string, record: NewRecord, headersMax: number): Traced {
    const parent = input.getStore();
    return (
      this.spans?.send(topic, record, headersMax, parent) ?? {
        record: inject(record, parent, headersMax),
      }
    );
  }

  /** Runs a handler in the trace of its first record. */
  process(group: string, records: ConsumedRecord[], handle: () => unknown): unknown {
    const { spans } = this;
    const run = spans ? () => spans.process(group, records, handle) : handle;
    const carried = records[0] && extract(records[0]);
    // A store makes each promise dearer, so only a trace gets one.
    return carried || input.getStore() ? input.run(carried, run) : run();
  }
}

class Spans {
  readonly #api: typeof Api;
  readonly #tracer: Api.Tracer;

  constructor(api: typeof Api) {
    this.#api = api;
    this.#tracer = api.trace.getTracer("@kelda/client", VERSION);
  }

  /** Without an active span, as without a context manager, the span is below `carried`. */
  send(topic: string, record: NewRecord, headersMax: number, carried?: Carried): Traced {
    const { context, trace, isSpanContextValid, INVALID_SPAN_CONTEXT, SpanKind } = this.#api;
    let parent = context.active();
    if (carried && !isSpanContextValid(trace.getSpanContext(parent) ?? INVALID_SPAN_CONTEXT)) {
      parent = trace.setSpanContext(parent, this.#remote(carried));
    }
    const options = { kind: SpanKind.PRODUCER, attributes: attributes("send", topic) };
    const span = this.#tracer.startSpan(`send ${topic}`, options, parent);
    const traced: Traced = { record };
    if (span.isRecording()) traced.endSpan = (error) => this.#end(span, error);
    const own = span.spanContext();
    if (isSpanContextValid(own)) {
      traced.record = inject(record, { ...own, state: own.traceState?.serialize() }, headersMax);
    }
    return traced;
  }

  /** Runs a handler in a span below the context of its record. That of a batch only links to them. */
  async process(group: string, records: ConsumedRecord[], handle: () => unknown): Promise<void> {
    const { context, trace, ROOT_CONTEXT, SpanKind } = this.#api;
    const remotes = records.flatMap((it) => extract(it) ?? []).map((it) => this.#remote(it));
    const single = records.length === 1 ? records[0] : undefined;
    const remote = single && remotes[0];
    const topic = records[0]?.topic ?? "";
    const parent = remote ? trace.setSpanContext(ROOT_CONTEXT, remote) : ROOT_CONTEXT;
    const options = {
      kind: SpanKind.CONSUMER,
      links: remotes.map((linked) => ({ context: linked })),
      attributes: {
        ...attributes("process", topic),
        "messaging.consumer.group.name": group,
        ...(single
          ? { "messaging.destination.partition.id": String(single.partition) }
          : { "messaging.batch.message_count": records.length }),
      },
    };
    const span = this.#tracer.startSpan(`process ${topic}`, options, parent);
    try {
      await context.with(trace.setSpan(parent, span), handle);
      span.end();
    } catch (error) {
      this.#end(span, error);
      throw error;
    }
  }

  #remote({ state, ...ids }: Carried): Api.SpanContext {
    return { ...ids, traceState: this.#api.createTraceState(state), isRemote: true };
  }

  #end(span: Api.Span, error: unknown): void {
    if (error !== undefined) {
      span.setAttribute("error.type", error instanceof Error ? error.name : "_OTHER");
      span.setStatus({ code: this.#api.SpanStatusCode.ERROR, message: messageOf(error) });
    }
    span.end();
  }
}

function attributes(operation: string, topic: string): Api.Attributes {
  return {
    "messaging.system": "kelda",
    "messaging.operation.name": operation,
    "messaging.operation.type": operation,
    "messaging.destination.name": topic,
  };
}

function headerText({ headers }: ConsumedRecord, name: string): string {
  const header = headers.find(({ key }) => key === name);
  return header ? decoder.decode(header.value) : "";
}

function extract(record: ConsumedRecord): Carried | undefined {
  if (record.headers.length === 0) return undefined;
  const [, traceId, spanId, flags] = TRACEPARENT.exec(headerText(record, "traceparent")) ?? [];
  if (!traceId || !spanId || !flags) return undefined;
  const state = headerText(record, "tracestate");
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16), state };
}

/** A record keeps its own trace, and must not be refused for the number of its headers. */
function inject(record: NewRecord, carried: Carried | undefined, headersMax: number): NewRecord {
  if (!carried) return record;
  const { headers = [] } = record;
  const has = (name: string) => headers.some(({ key }) => key === name);
  if (has("traceparent")) return record;
  const { traceId, spanId, traceFlags, state } = carried;
  const flags = traceFlags.toString(16).padStart(2, "0");
  const all = [...headers, { key: "traceparent", value: `00-${traceId}-${spanId}-${flags}` }];
  if (state && !has("tracestate")) all.push({ key: "tracestate", value: state });
  return all.length <= headersMax ? { ...record, headers: all } : record;
}
