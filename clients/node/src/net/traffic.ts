import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";
import type { Patience } from "./patience.js";
import { Window } from "./window.js";

/** Silence is counted in ticks of a second, so a blocked event loop does not count as silence. */
const PING_TICKS = 2;
const DEAD_TICKS = 9;
const GAP_MS_MAX = 2000;
const PING_BYTES = 17;
/** The heartbeats of a tick are smaller. */
const BULK_BYTES = 2 << 10;
/** A ping that takes so much longer than the quickest one has waited in a queue. So has such a write. */
const QUEUED_MS = 50;
/** A piece of a write takes about half a second. */
const PIECES_PER_WINDOW = 8;

type Done = (error?: Error | null) => void;

/** Watches the bytes of one session. It finds a dead peer, and a slow link that is at work. */
export class Traffic {
  readonly #written = new Window();
  #silentTicks = 0;
  #tickedAt = performance.now();
  /** The counts of the socket at the last tick, with the answers to pings since then. */
  #bytesRead = 0;
  #bytesWritten = 0;
  /** Its ping may wait behind a bulk of bytes. */
  #isUploading = false;
  #isPinging = false;
  #isQueued = false;
  /** The last tick has seen a bulk of bytes, or a ping that still waited. */
  #wasMoving = false;
  #roundTripMsMin = Number.POSITIVE_INFINITY;

  /** `onMove` gets a time at which bytes moved while any message had to wait behind them. */
  constructor(
    private readonly session: ClientHttp2Session,
    private readonly patience: Patience,
    private readonly onMove: (at: number) => void,
  ) {
    session.once("connect", () => this.#ping());
  }

  /** Call it each second. Returns false if the peer is dead. */
  tick(hasStreams: boolean): boolean {
    const { bytesRead = 0, bytesWritten = 0 } = this.session.connecting ? {} : this.session.socket;
    const read = bytesRead - this.#bytesRead;
    const isBulk = Math.max(read, bytesWritten - this.#bytesWritten) >= BULK_BYTES;
    const now = performance.now();
    const isMoving =
      read > 0 && (this.#isPinging || (this.#isQueued && (isBulk || this.#wasMoving)));
    // After a longer gap, this process may have been frozen since those bytes.
    if (isMoving) this.onMove(now < this.#tickedAt + GAP_MS_MAX ? now : this.#tickedAt);
    this.#wasMoving = isMoving && (this.#isPinging || isBulk);
    this.#tickedAt = now;
    this.#bytesRead = bytesRead;
    this.#bytesWritten = bytesWritten;
    if (read > 0) this.#silentTicks = 0;
    else if (hasStreams || this.#silentTicks >= PING_TICKS) this.#silentTicks++;
    // The queue may have grown behind the last ping.
    if (isBulk || this.#isQueued || this.#silentTicks >= PING_TICKS) this.#ping();
    this.#isQueued = false;
    this.#isUploading = isBulk || (this.#isUploading && this.#isPinging);
    // An older broker or a proxy may send nothing while it receives, and pings wait behind the upload.
    const factor = this.#isUploading ? this.patience.factor(this.#tickedAt) : 1;
    const isAlive = this.#silentTicks < DEAD_TICKS * factor;
    if (this.#isUploading && this.#silentTicks >= DEAD_TICKS) {
      this.patience.need(isAlive ? factor : 2 * factor, this.#tickedAt);
    }
    return isAlive;
  }

  /**
   * Makes a stream write large messages in pieces, since Node reads nothing while a write waits for
   * the socket. `onProgress` hears of each piece that has had to wait.
   */
  pace(stream: ClientHttp2Stream, onProgress: () => void): void {
    const write = stream.write.bind(stream);
    const writePieces = (bytes: Uint8Array, done: Done): boolean => {
      const piece = bytes.subarray(0, this.#written.bytes / PIECES_PER_WINDOW);
      const start = performance.now();
      return write(piece, (error) => {
        const now = performance.now();
        this.#written.note(piece.length, now);
        if (!error && now - start > QUEUED_MS) {
          this.#silentTicks = 0;
          this.onMove(now);
          onProgress();
        }
        if (error || piece.length === bytes.length) done(error);
        else writePieces(bytes.subarray(piece.length), done);
      });
    };
    // Connect calls it in this form, and waits for `done`.
    stream.write = ((bytes: Uint8Array, _encoding: string, done: Done) =>
      bytes.length < BULK_BYTES ? write(bytes, done) : writePieces(bytes, done)) as typeof write;
  }

  #ping(): void {
    if (this.#isPinging || this.session.connecting || this.session.destroyed) return;
    this.#isPinging = true;
    this.session.ping((error, roundTripMs) => {
      this.#isPinging = false;
      if (error) return;
      this.#silentTicks = 0;
      this.#bytesRead += PING_BYTES;
      this.#roundTripMsMin = Math.min(this.#roundTripMsMin, roundTripMs);
      this.#isQueued = roundTripMs > this.#roundTripMsMin + QUEUED_MS;
    });
  }
}
