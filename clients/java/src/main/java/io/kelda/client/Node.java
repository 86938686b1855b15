package io.kelda.client;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kelda.v1.ClusterServiceGrpc;
import io.kelda.v1.GetStatusRequest;
import io.kelda.v1.GetStatusResponse;
import java.security.cert.CertificateException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;

/** The connections to one address, and the probe that asks whether its node can serve. */
final class Node {
  private static final long PROBE_MS = 3_000;

  /** Replaces it after no node has answered, until one answers quickly: all may be slow. */
  private static final long SLOW_PROBE_MS = 8_000;

  /** A probe beside an upload may take so many times as long as the last: their queue grows. */
  private static final int QUEUE_GROWTH = 8;

  private static final long QUEUED_PROBE_MS_MAX = 60_000;
  private static final long SHUN_MS = 5_000;
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  /** The outcome of a probe, best first. */
  enum State {
    SERVING,
    NOT_READY,
    UNREACHABLE,
    SILENT,
    UNTRUSTED
  }

  /** The error says why a node is unreachable, silent or untrusted. */
  record Health(Node node, State state, KeldaException error) {}

  private final String address;
  private final Traffic traffic = new Traffic();
  private final Connections connections;

  /** For probes that would wait behind an upload. It connects only for them. */
  private final Connection bypass;

  private final Tls tls;
  private final Token token;
  private final AtomicReference<CompletableFuture<Health>> probe = new AtomicReference<>();
  private final AtomicReference<CompletableFuture<Health>> bypassProbe = new AtomicReference<>();
  private volatile long shunnedUntil;
  private volatile long lastProbeTook;

  /** Shared by all nodes of a client. */
  private final AtomicBoolean areSlow;

  Node(String address, Tls tls, Token token, AtomicBoolean areSlow) {
    this.address = address;
    this.tls = tls;
    this.token = token;
    this.areSlow = areSlow;
    this.connections = new Connections(address, tls, traffic);
    this.bypass = new Connection(address, tls, traffic);
  }

  Traffic traffic() {
    return traffic;
  }

  /** Starts a call and sends its first message. */
  <Q, R> ClientCall<Q, R> start(
      MethodDescriptor<Q, R> method,
      Metadata headers,
      String bearer,
      Q first,
      ClientCall.Listener<R> listener) {
    var options = CallOptions.DEFAULT.withStreamTracerFactory(traffic);
    Connections.Slot slot = connections.acquire();
    ManagedChannel channel = slot.connection().channel();
    return start(channel, method, options, headers, bearer, first, slot.releasing(listener));
  }

  private static <Q, R> ClientCall<Q, R> start(
      ManagedChannel channel,
      MethodDescriptor<Q, R> method,
      CallOptions options,
      Metadata headers,
      String bearer,
      Q first,
      ClientCall.Listener<R> listener) {
    if (!bearer.isEmpty()) {
      headers.put(AUTHORIZATION, "Bearer " + bearer);
    }
    // In a gRPC server, the call would otherwise end with the request that happens to start it.
    Context outer = Context.ROOT.attach();
    try {
      ClientCall<Q, R> call = channel.newCall(method, options);
      call.start(listener, headers);
      call.sendMessage(first);
      if (method.getType().clientSendsOneMessage()) {
        call.halfClose();
      }
      return call;
    } finally {
      Context.ROOT.detach(outer);
    }
  }

  /** Asks for the node's status, unless that question is on its way. The future never fails. */
  CompletableFuture<Health> probe() {
    return probe(connections.first(), probe, areSlow.get() ? SLOW_PROBE_MS : PROBE_MS);
  }

  /** As {@link #probe}, on another connection than that of an upload. */
  CompletableFuture<Health> probeBesideUpload() {
    long limit = Math.clamp(QUEUE_GROWTH * lastProbeTook, PROBE_MS, QUEUED_PROBE_MS_MAX);
    return probe(bypass, bypassProbe, limit);
  }

  private CompletableFuture<Health> probe(
      Connection way, AtomicReference<CompletableFuture<Health>> slot, long limit) {
    var fresh = new CompletableFuture<Health>();
    var running = slot.compareAndExchange(null, fresh);
    if (running != null) {
      return running;
    }
    tls.takeRejection(address);
    ManagedChannel channel = way.channel();
    if (channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
      // The pauses of gRPC grow to minutes, and our callers have their own.
      channel.enterIdle();
    }
    var options = CallOptions.DEFAULT.withDeadlineAfter(limit, TimeUnit.MILLISECONDS);
    var request = GetStatusRequest.getDefaultInstance();
    var method = ClusterServiceGrpc.getGetStatusMethod();
    var answer = new Answer(slot, fresh);
    start(channel, method, options, new Metadata(), token.current(), request, answer).request(1);
    return fresh;
  }

  boolean isConnected() {
    return connections.first().channel().getState(false) == ConnectivityState.READY;
  }

  boolean isShunned() {
    return Clock.now() < shunnedUntil;
  }

  /** Lets other nodes go first for a while. */
  void shun() {
    shunnedUntil = Clock.now() + SHUN_MS;
  }

  /** Gives later calls a new connection, since this one may be dead without having closed. */
  KeldaException fellSilent() {
    shun();
    connections.enterIdle();
    bypass.channel().enterIdle();
    return KeldaException.timeout(address + " did not answer in time");
  }

  void close() {
    connections.close();
    bypass.close();
  }

  private final class Answer extends ClientCall.Listener<GetStatusResponse> {
    private final AtomicReference<CompletableFuture<Health>> slot;
    private final CompletableFuture<Health> result;
    private final long askedAt = Clock.now();
    private boolean isReady;

    Answer(AtomicReference<CompletableFuture<Health>> slot, CompletableFuture<Health> result) {
      this.slot = slot;
      this.result = result;
    }

    @Override
    public void onMessage(GetStatusResponse status) {
      isReady = status.getReady();
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      Health health =
          status.isOk() ? answered(isReady) : failed(KeldaException.of(status, trailers));
      if (health.state() != State.SERVING) {
        shun();
      }
      lastProbeTook = Clock.now() - askedAt;
      slot.set(null);
      result.complete(health);
    }

    private Health answered(boolean isServing) {
      if (Clock.now() - askedAt < PROBE_MS) {
        areSlow.set(false);
      }
      return new Health(Node.this, isServing ? State.SERVING : State.NOT_READY, null);
    }

    private Health failed(KeldaException error) {
      if (error.code() == Status.Code.DEADLINE_EXCEEDED) {
        // While a transfer goes on, the answer waits behind it.
        boolean isBusy = traffic.movedAt() > askedAt;
        return isBusy ? answered(true) : new Health(Node.this, State.SILENT, fellSilent());
      }
      boolean isUnavailable = error.code() == Status.Code.UNAVAILABLE;
      if (!isUnavailable || error.reasonText().isPresent()) {
        // Also a refusal is an answer. The call itself gets the error that concerns it.
        return answered(!isUnavailable);
      }
      CertificateException rejection = tls.takeRejection(address);
      if (rejection != null) {
        String fault =
            "the certificate of " + address + " is not trusted: " + rejection.getMessage();
        String advice = "; check the CA file, and that the certificate names this host";
        return new Health(
            Node.this,
            State.UNTRUSTED,
            new KeldaException(error.code(), fault + advice, rejection));
      }
      String message = "cannot reach " + address + ": " + error.getMessage();
      return new Health(
          Node.this,
          State.UNREACHABLE,
          new KeldaException(error.code(), message, error.getCause()));
    }
  }
}
