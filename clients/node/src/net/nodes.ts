import type { Transport } from "@connectrpc/connect";
import { invalid, KeldaError } from "../errors.js";
import { ClusterService } from "../gen/kelda/v1/cluster_service_pb.js";
import { blamesNode, fromTransport, isUnverified, silence } from "./failures.js";
import { Patience } from "./patience.js";
import { Scope } from "./scope.js";

const PROBE_MS_MAX = 3000;
/** Replaces it after no node has answered, until one answers quickly: all of them may be slow. */
const SLOW_PROBE_MS_MAX = 8000;
/** While some node serves, the others are probed at most this often. */
const PROBE_INTERVAL_MS = 1000;
/** The bytes may be those of other streams, so they extend a wait by at most this. */
const EXTENSION_MS_MAX = 100_000;

export type RequestHeaders = Record<string, string>;

/** A probe finds a node ready, or answering without being ready, or it fails. */
type Finding = "ready" | "unready" | KeldaError;

/** One address, and whether it serves. */
export class Node {
  isReady = false;
  hasConnected = false;
  probedAt = Number.NEGATIVE_INFINITY;
  /** When it has last answered a probe within the usual limit. */
  quickAt = Number.NEGATIVE_INFINITY;
  /** When a slow link to it was last seen at work. A browser does not tell. */
  movedAt = Number.NEGATIVE_INFINITY;
  #probe: Promise<Finding> | undefined;

  constructor(
    readonly address: string,
    readonly transport: Transport,
    /** Returns another object once the files of TLS have changed. */
    readonly tls?: (refused: boolean) => object,
    /** Whether large uploads have met silence. The nodes of a client share it, as they do their link. */
    readonly uploads = new Patience(),
  ) {}

  /** Returns the last sign of life for a wait that began at `start`. */
  aliveAt(start: number): number {
    return Math.max(start, Math.min(this.movedAt, start + EXTENSION_MS_MAX));
  }

  /** Asks for the status. Callers share a probe that is under way. */
  probe(parent: Scope, headers: RequestHeaders, limitMs: number): Promise<Finding> {
    const start = performance.now();
    this.#probe ??= this.#ask(new Scope(parent), headers, limitMs).then((finding) => {
      this.#probe = undefined;
      this.probedAt = performance.now();
      if (!KeldaError.is(finding) && this.probedAt - start < PROBE_MS_MAX) {
        this.quickAt = this.probedAt;
      }
      this.isReady = finding === "ready";
      return finding;
    });
    return this.#probe;
  }

  async #ask(scope: Scope, headers: RequestHeaders, limitMs: number): Promise<Finding> {
    // The user may just have corrected the CA file.
    if (!this.hasConnected) this.tls?.(true);
    const controller = new AbortController();
    scope.onAbort(() => controller.abort());
    const start = performance.now();
    scope.abortAfter(
      limitMs,
      () => silence(this.address, limitMs),
      () => this.aliveAt(start),
    );
    try {
      const method = ClusterService.method.getStatus;
      const answer = this.transport.unary(method, controller.signal, undefined, headers, {});
      return (await scope.race(answer)).message.ready ? "ready" : "unready";
    } catch (thrown) {
      const error = KeldaError.is(thrown) ? thrown : fromTransport(thrown, this.address);
      // A refusal, such as PERMISSION_DENIED, is an answer.
      return blamesNode(error) ? error : "ready";
    } finally {
      scope.abort();
    }
  }
}

/** Chooses the node for each call. */
export class Nodes {
  #turn = 0;
  #unansweredAt = Number.NEGATIVE_INFINITY;

  constructor(
    readonly all: readonly Node[],
    private readonly scope: Scope,
  ) {
    if (all.length === 0) throw invalid("servers must have at least one address");
  }

  /** When a slow link was last seen at work. */
  get movedAt(): number {
    return Math.max(...this.all.map((node) => node.movedAt));
  }

  /** Returns the ready nodes in turn. If none is known, it returns the first that answers. */
  async next(headers: RequestHeaders): Promise<Node> {
    const ready = this.all.filter((node) => node.isReady);
    const chosen = ready[this.#turn++ % ready.length];
    if (!chosen) return this.firstToAnswer(headers);
    for (const node of this.all) {
      const isDue = !node.isReady && performance.now() - node.probedAt >= PROBE_INTERVAL_MS;
      if (isDue) void this.#probe(node, headers);
    }
    return chosen;
  }

  /** Probes all nodes. One that is not ready is the last resort: it may still serve some calls. */
  async firstToAnswer(headers: RequestHeaders): Promise<Node> {
    const ready = await this.#firstReady(this.all, headers);
    if (ready.node) return ready.node;
    const spares = this.all.filter((_, index) => ready.findings[index] === "unready");
    const spare = spares[this.#turn++ % spares.length];
    if (spare) return spare;
    this.#unansweredAt = performance.now();
    const error = ready.findings.find((finding) => KeldaError.is(finding));
    // After a first connection, a bad certificate may pass: a CA may be in rotation.
    if (this.all.some((node) => node.hasConnected) || !ready.findings.every(isUnverified))
      throw error;
    const advice = "check the CA file, and that the certificate names the host";
    const details = { cause: error, retryable: false };
    throw new KeldaError("UNAVAILABLE", `${error?.message}: ${advice}`, details);
  }

  /** Finds out whether `node` does not serve while another one does. */
  async isOutdone(node: Node, headers: RequestHeaders): Promise<boolean> {
    const others = this.all.filter((other) => other !== node);
    if (others.length === 0 || (await this.#probe(node, headers)) === "ready") return false;
    return (await this.#firstReady(others, headers)).node !== undefined;
  }

  #probe(node: Node, headers: RequestHeaders): Promise<Finding> {
    const areSlow = this.all.every(({ quickAt }) => quickAt < this.#unansweredAt);
    return node.probe(this.scope, headers, areSlow ? SLOW_PROBE_MS_MAX : PROBE_MS_MAX);
  }

  #firstReady(
    nodes: readonly Node[],
    headers: RequestHeaders,
  ): Promise<{ node?: Node; findings: Finding[] }> {
    return new Promise((resolve) => {
      const probes = nodes.map(async (node) => {
        const finding = await this.#probe(node, headers);
        if (finding === "ready") resolve({ node, findings: [] });
        return finding;
      });
      void Promise.all(probes).then((findings) => resolve({ findings }));
    });
  }
}
