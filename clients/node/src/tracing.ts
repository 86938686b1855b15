import type * as Api from "@opentelemetry/api";
import { messageOf } from "./errors.js";
import type { ConsumedRecord, NewRecord } from "./record.js";
import { VERSION } from "./version.js";

const TRACEPARENT = /^(?!ff)[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})/;
const decoder = new TextDecoder();

/** Ends a span, with the error of its work if that has failed. */
export type EndSpan = (error?: unknown) => void;

/** A record with its trace headers, and the end of its span if that is recorded. */
export interface Traced {
  record: NewRecord;
  endSpan?: EndSpan;
}

/** Spans and trace headers. It exists only if the application has OpenTelemetry's API. */
export class Tracing {
  readonly #api: typeof Api;
  readonly #tracer: Api.Tracer;

  private constructor(api: typeof Api) {
    this.#api = api;
    this.#tracer = api.trace.getTracer("@kelda/client", VERSION);
  }

  static async load(): Promise<Tracing | undefined> {
    try {
      return new Tracing(await import("@opentelemetry/api"));
    } catch {
      // The API is an optional peer.
      return undefined;
    }
  }

  /** Starts the span of a record, and puts its context into the headers if there is room. */
  send(topic: string, record: NewRecord, headersMax: number): Traced {
    const span = this.#tracer.startSpan(`send ${topic}`, {
      kind: this.#api.SpanKind.PRODUCER,
      attributes: attributes("send", topic),
    });
    const traced: Traced = { record };
    if (span.isRecording()) traced.endSpan = (error) => this.#end(span, error);
    const context = span.spanContext();
    const headers = record.headers ?? [];
    if (!this.#api.isSpanContextValid(context)) return traced;
    if (headers.some(({ key }) => key === "traceparent")) return traced;
    const flags = context.traceFlags.toString(16).padStart(2, "0");
    const added = [
      { key: "traceparent", value: `00-${context.traceId}-${context.spanId}-${flags}` },
    ];
    const state = context.traceState?.serialize();
    if (state) added.push({ key: "tracestate", value: state });
    if (headers.length + added.length <= headersMax) {
      traced.record = { ...record, headers: [...headers, ...added] };
    }
    return traced;
  }

  /** Runs a handler in a span below the context of its record. That of a batch only links to them. */
  async process(group: string, records: ConsumedRecord[], handle: () => unknown): Promise<void> {
    const { context, trace, ROOT_CONTEXT, SpanKind } = this.#api;
    const remotes = records.flatMap((record) => this.#remoteContext(record) ?? []);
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

  #remoteContext(record: ConsumedRecord): Api.SpanContext | undefined {
    const [, traceId, spanId, flags] = TRACEPARENT.exec(headerText(record, "traceparent")) ?? [];
    if (!traceId || !spanId || !flags) return undefined;
    const traceState = this.#api.createTraceState(headerText(record, "tracestate"));
    return { traceId, spanId, traceFlags: Number.parseInt(flags, 16), traceState, isRemote: true };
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
