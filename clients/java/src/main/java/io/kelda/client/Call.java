package io.kelda.client;

import com.google.protobuf.MessageLite;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;

/**
 * One attempt of a call or a stream: chooses a node, sends the first message, and notices silence.
 *
 * <p>Nothing here blocks but {@link #finish}. One thread at a time owns it: that thread polls, and
 * waits for its signal until {@link #wakeAt}.
 */
final class Call<Q, R> implements AutoCloseable {
  /** Longest silence of a stream that owes an answer. */
  static final long ANSWER_MS = 9_000;

  /** After so long without the answer, a probe asks whether the node still serves. */
  private static final long DOUBT_MS = 1_000;

  /** Messages that gRPC may hand over before the owner takes them. */
  private static final int PREFETCH = 2;

  /** Unlike a deadline of gRPC, this header alone does not end the call on this side. */
  private static final Metadata.Key<String> TIMEOUT =
      Metadata.Key.of("grpc-timeout", Metadata.ASCII_STRING_MARSHALLER);

  private static final long TIMEOUT_VALUE_MAX = 99_999_999;

  private final Nodes nodes;
  private final MethodDescriptor<Q, R> method;
  private final Q first;
  private final Signal signal;
  private final Queue<R> inbox = new ConcurrentLinkedQueue<>();
  private volatile KeldaException end;
  private volatile boolean hasEndedWell;

  private final long startAt;
  private long deadline;
  private boolean isElastic;
  private CompletableFuture<Node.Health> choice;
  private Node node;
  private ClientCall<Q, R> call;
  private String bearer;
  private ChannelCredentials credentials;

  private long heardAt;

  /** The bytes that must reach the node before it can answer. */
  private long uploadBytes;

  private long silenceMax = Clock.NEVER;
  private boolean mayDoubt = true;
  private long doubtAt = Clock.NEVER;
  private CompletableFuture<Boolean> doubt;

  /** An attempt that begins at {@code startAt}, and has its first answer by {@code deadline}. */
  Call(
      Nodes nodes,
      MethodDescriptor<Q, R> method,
      Q first,
      Signal signal,
      long startAt,
      long deadline) {
    this.nodes = nodes;
    this.method = method;
    this.first = first;
    this.signal = signal;
    this.startAt = startAt;
    this.deadline = deadline;
  }

  /**
   * The next message, or null if none has come.
   *
   * @throws KeldaException if the call has ended, even with OK, or is given up
   */
  R poll() {
    nodes.requireOpen();
    long now = Clock.now();
    // Read first: a message that came before the end is in the inbox by then.
    KeldaException ended = end;
    R message = inbox.poll();
    if (message != null) {
      call.request(1);
      if (deadline != Clock.NEVER) {
        node.traffic().uploaded(uploadBytes, now - heardAt);
        uploadBytes = 0;
      }
      deadline = Clock.NEVER;
      heard(now);
      return message;
    }
    if (ended != null) {
      blame(ended);
      blameLink(ended, now);
      throw ended;
    }
    if (now >= giveUpAt()) {
      throw node == null ? KeldaException.timeout("no node answered in time") : fellSilent();
    }
    if (call != null) {
      requireAlive(now);
      pursueDoubt(now);
    } else if (now >= startAt) {
      start(now);
    }
    return null;
  }

  /** When {@link #poll} has something to do that no signal announces. */
  long wakeAt() {
    return Math.min(giveUpAt(), choice == null ? startAt : Math.min(silentAt(), doubtAt));
  }

  /** Since when its owner has waited, if it has failed with this error now. */
  long waitedSince(KeldaException error, long now) {
    return call != null && error.code() == Status.Code.DEADLINE_EXCEEDED ? heardAt : now;
  }

  /** Whether it has not ended, and has not been silent for too long. */
  boolean isAlive(long now) {
    return end == null && now < silentAt();
  }

  /** Throws if the call has been silent for too long, also if messages wait: they may be stale. */
  void requireAlive(long now) {
    if (now >= silentAt()) {
      throw fellSilent();
    }
  }

  /** The time of the last message, or of the last bytes behind which the next may wait. */
  long aliveAt() {
    return node == null ? heardAt : node.traffic().aliveAt(heardAt, silenceMax);
  }

  /** Whether bytes have moved since the last message. */
  boolean isInTransfer() {
    return aliveAt() > heardAt;
  }

  /** Takes the time from the start of an upload on this stream to its answer. */
  void uploaded(long bytes, long took) {
    node.traffic().uploaded(bytes, took);
  }

  /**
   * Says whether the node owes an answer, and how many bytes it needs for that. The silence counts
   * from when it began to owe one.
   */
  void expectAnswer(boolean isOwed, long uploadBytes) {
    this.uploadBytes = uploadBytes;
    long limit = isOwed ? ANSWER_MS : Clock.NEVER;
    if (limit != silenceMax) {
      silenceMax = limit;
      mayDoubt = isOwed;
      heard(Clock.now());
    }
  }

  /** From now on, messages come by themselves. */
  void expectHeartbeats(long silenceMax) {
    this.silenceMax = silenceMax;
    mayDoubt = false;
    heard(Clock.now());
  }

  /** Only before the first answer. */
  void postpone(long deadline) {
    this.deadline = deadline;
  }

  /** Lets a request or a response that is still on the way outlast the deadline. */
  void spareTransfers() {
    isElastic = true;
  }

  /** Waits for the answer until the deadline, because no other node could be asked instead. */
  void commit() {
    mayDoubt = false;
  }

  /** Only after the first answer. */
  void send(Q message) {
    call.sendMessage(message);
  }

  /** Whether the transport has taken the earlier messages. */
  boolean isReady() {
    return call.isReady();
  }

  /**
   * Closes this side, and waits a while for the broker to close its own. Returns whether that has
   * settled the matter, with OK or a final error.
   */
  boolean finish(long timeout) {
    call.halfClose();
    long until = Clock.now() + timeout;
    while (end == null && Clock.now() < until) {
      if (inbox.poll() == null) {
        signal.await(until);
      } else {
        call.request(1);
      }
    }
    return end != null && (hasEndedWell || !end.isRetryable());
  }

  /** Whether a node may have got the first message. */
  boolean wasSent() {
    KeldaException ended = end;
    return call != null && (ended == null || !Proxies.isUnprocessed(ended));
  }

  /** Whether another attempt may end otherwise than this one. */
  boolean mayRepeat(KeldaException error) {
    if (error.code() == Status.Code.UNAUTHENTICATED) {
      return nodes.token().hasReplaced(bearer) || nodes.tls().hasReplaced(credentials);
    }
    return error.isRetryable();
  }

  /** Lets the next attempt go to another node, if the error may be this node's. */
  void blame(KeldaException error) {
    if (node != null && error.code() == Status.Code.UNAVAILABLE) {
      node.shun();
    }
  }

  /** Cancels. That does not close this side, which would make a member leave. */
  @Override
  public void close() {
    if (call != null) {
      call.cancel("given up by the client", null);
    }
  }

  private void start(long now) {
    if (choice == null) {
      choice = nodes.choose();
      choice.thenRun(signal::raise);
    }
    Node.Health chosen = choice.getNow(null);
    if (chosen == null) {
      return;
    }
    nodes.requireAnswer(chosen);
    node = chosen.node();
    heardAt = now;
    uploadBytes = first instanceof MessageLite it ? it.getSerializedSize() : 0;
    var headers = new Metadata();
    if (method.getType() == MethodDescriptor.MethodType.UNARY) {
      long left = giveUpAt() - now;
      headers.put(
          TIMEOUT,
          left <= TIMEOUT_VALUE_MAX ? left + "m" : Math.min(left / 1_000, TIMEOUT_VALUE_MAX) + "S");
    } else {
      silenceMax = ANSWER_MS;
    }
    bearer = nodes.token().current();
    credentials = nodes.tls().current();
    call = node.start(method, headers, bearer, first, new Listener());
    call.request(PREFETCH);
    heard(Clock.now());
  }

  private void heard(long now) {
    heardAt = now;
    doubt = null;
    doubtAt = mayDoubt ? now + DOUBT_MS : Clock.NEVER;
  }

  private long silentAt() {
    return silenceMax == Clock.NEVER ? Clock.NEVER : aliveAt() + silenceMax + uploadTime();
  }

  private long giveUpAt() {
    if (!isElastic || node == null || deadline == Clock.NEVER) {
      return deadline;
    }
    return Math.max(deadline + uploadTime(), isInTransfer() ? aliveAt() + ANSWER_MS : 0);
  }

  private long uploadTime() {
    return node.traffic().uploadTime(uploadBytes);
  }

  private KeldaException fellSilent() {
    if (uploadBytes >= Traffic.LARGE_BYTES) {
      node.traffic().doubtSpeed();
    }
    return node.fellSilent();
  }

  /** An older broker gives no sign during an upload, and a ping may wait behind any transfer. */
  private void blameLink(KeldaException error, long now) {
    boolean isBusy =
        uploadBytes >= Traffic.LARGE_BYTES || now - node.traffic().movedAt() < DOUBT_MS;
    String message = error.getMessage();
    if (isBusy
        && (message.startsWith("Keepalive failed") || message.contains("Connection timed out"))) {
      node.traffic().congest(now);
    }
  }

  private void pursueDoubt(long now) {
    if (now >= doubtAt) {
      doubtAt = Clock.NEVER;
      doubt = nodes.isLost(node, uploadTime() > 0);
      doubt.thenRun(signal::raise);
    }
    if (doubt != null && doubt.isDone()) {
      if (doubt.join()) {
        throw fellSilent();
      }
      doubt = null;
      doubtAt = now + DOUBT_MS;
    }
  }

  private final class Listener extends ClientCall.Listener<R> {
    @Override
    public void onMessage(R message) {
      inbox.add(message);
      signal.raise();
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      hasEndedWell = status.isOk();
      end = KeldaException.of(status, trailers);
      signal.raise();
    }
  }
}
