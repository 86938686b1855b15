package io.kelda.client;

import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kelda.client.Node.Health;
import io.kelda.client.Node.State;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;

/** All addresses of a client, and the choice between them. */
final class Nodes {
  /** A node has so long to answer before the next one is asked, too. */
  private static final Executor AFTER_HEAD_START =
      CompletableFuture.delayedExecutor(100, TimeUnit.MILLISECONDS, Runnable::run);

  private final List<Node> nodes;
  private final Tls tls;
  private final Token token;
  private final long timeout;

  /** The timeout of a stream that follows, after its first; may be NEVER. */
  private final long followTimeout;

  private final Log log = new Log(Client.class);
  private final Reminder callReminder = new Reminder(Outage.REMINDER_MS);
  private final AtomicInteger turn = new AtomicInteger();
  private final AtomicBoolean areSlow = new AtomicBoolean();
  private volatile boolean hasConnected;
  private volatile boolean isClosed;

  Nodes(List<String> addresses, Tls tls, Token token, long timeout, long followTimeout) {
    this.nodes = addresses.stream().map(it -> new Node(it, tls, token, areSlow)).toList();
    this.tls = tls;
    this.token = token;
    this.timeout = timeout;
    this.followTimeout = followTimeout;
  }

  Tls tls() {
    return tls;
  }

  Token token() {
    return token;
  }

  long timeout() {
    return timeout;
  }

  /** For a call or a stream that begins now. */
  Patience patience(boolean follows) {
    return new Patience(timeout, follows ? followTimeout : timeout, Clock.now(), !hasOwnTimeout());
  }

  /** Whether the program has chosen the timeout. */
  boolean hasOwnTimeout() {
    return followTimeout != Clock.NEVER;
  }

  /** The last time that a part of a slow message has arrived from any node. */
  long movedAt() {
    return nodes.stream().mapToLong(it -> it.traffic().movedAt()).max().orElseThrow();
  }

  /**
   * Whether a stream that has worked waits for the end of this refusal, as for that of an outage.
   */
  boolean outlasts(KeldaException error) {
    boolean isRenewable = token.isRenewable() || tls.isRenewable();
    boolean isMendable =
        error.code() == Status.Code.PERMISSION_DENIED
            || (error.code() == Status.Code.UNAUTHENTICATED && isRenewable);
    return isMendable && !hasOwnTimeout();
  }

  /** For a call, or the first stream of a producer. */
  Outage outageOf(MethodDescriptor<?, ?> method) {
    return new Outage(log, "the call " + method.getBareMethodName(), callReminder);
  }

  /**
   * Throws unless the chosen node has answered. If the client can trust no node, and never could,
   * its settings are wrong and the error is final. Later, a CA may be in rotation.
   */
  void requireAnswer(Health chosen) {
    if (chosen.error() == null) {
      hasConnected = true;
    } else if (chosen.state() == State.UNTRUSTED && !hasConnected) {
      tls.expire();
      throw chosen.error().asFinal();
    } else {
      areSlow.set(true);
      throw chosen.error();
    }
  }

  /** The next node in turn that can serve; otherwise the best that there is. Never fails. */
  CompletableFuture<Health> choose() {
    if (nodes.size() == 1 && nodes.get(0).isConnected()) {
      return CompletableFuture.completedFuture(new Health(nodes.get(0), State.SERVING, null));
    }
    var order = new ArrayList<Node>();
    var shunned = new ArrayList<Node>();
    nodes.forEach(node -> (node.isShunned() ? shunned : order).add(node));
    Collections.rotate(order, -turn.getAndIncrement());
    order.addAll(shunned);
    return race(order);
  }

  /** Whether a node that owes an answer is silent, or cannot serve while another one can. */
  CompletableFuture<Boolean> isLost(Node node, boolean isUploading) {
    List<Node> others = nodes.stream().filter(other -> other != node).toList();
    return (isUploading ? node.probeBesideUpload() : node.probe())
        .thenCompose(health -> {
          boolean isSilent = health.state() == State.SILENT;
          if (health.state() != State.NOT_READY || others.isEmpty()) {
            return CompletableFuture.completedFuture(isSilent);
          }
          return race(others).thenApply(best -> best.state() == State.SERVING);
        });
  }

  void requireOpen() {
    if (isClosed) {
      throw KeldaException.cancelled("the client is closed");
    }
  }

  void close() {
    isClosed = true;
    nodes.forEach(Node::close);
  }

  private static CompletableFuture<Health> race(List<Node> order) {
    CompletableFuture<Health> first = order.get(0).probe();
    if (order.size() == 1) {
      return first;
    }
    var best = new CompletableFuture<Health>();
    var next = new CompletableFuture<Void>();
    Consumer<Health> win =
        health -> {
          if (health.state() == State.SERVING) {
            best.complete(health);
          }
        };
    first.thenAccept(win).thenRun(() -> next.complete(null));
    AFTER_HEAD_START.execute(() -> next.complete(null));
    next.thenRun(() -> {
      if (!best.isDone()) {
        CompletableFuture<Health> rest = race(order.subList(1, order.size()));
        rest.thenAccept(win);
        first.thenAcceptBoth(
            rest, (a, b) -> best.complete(a.state().compareTo(b.state()) <= 0 ? a : b));
      }
    });
    return best;
  }
}
