package io.kelda.client;

import io.grpc.ChannelCredentials;
import io.grpc.ManagedChannel;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;

/**
 * The channel to one address. A new one takes over when the files of TLS change, or the patience of
 * keepalive.
 */
final class Connection {
  private static final int MESSAGE_BYTES_MAX = 17 << 20;
  private static final long KEEPALIVE_S = 10;
  private static final long CONGESTED_KEEPALIVE_S = 120;

  /** Another thread may just have taken the old channel for a call. */
  private static final Executor AFTER_GRACE =
      CompletableFuture.delayedExecutor(5, TimeUnit.SECONDS, Runnable::run);

  private final String address;
  private final Tls tls;
  private final Traffic traffic;

  /** The last is in use. The others close after their last stream. */
  private final List<ManagedChannel> channels = new ArrayList<>();

  private ChannelCredentials credentials;
  private boolean isCongested;
  private boolean isClosed;

  Connection(String address, Tls tls, Traffic traffic) {
    this.address = address;
    this.tls = tls;
    this.traffic = traffic;
    open(tls.current());
  }

  synchronized ManagedChannel channel() {
    ManagedChannel last = channels.get(channels.size() - 1);
    ChannelCredentials latest = tls.current();
    if (isClosed || (latest == credentials && isCongested == traffic.isCongested(Clock.now()))) {
      return last;
    }
    ManagedChannel next = open(latest);
    AFTER_GRACE.execute(last::shutdown);
    channels.removeIf(ManagedChannel::isTerminated);
    return next;
  }

  void close() {
    synchronized (this) {
      isClosed = true;
    }
    // Without the lock, because listeners may run here. The list changes no more.
    channels.forEach(ManagedChannel::shutdownNow);
  }

  private ManagedChannel open(ChannelCredentials latest) {
    credentials = latest;
    isCongested = traffic.isCongested(Clock.now());
    ManagedChannel channel =
        Channels.builder(address, latest)
            .userAgent(Client.VERSION)
            .maxInboundMessageSize(MESSAGE_BYTES_MAX)
            .keepAliveTime(KEEPALIVE_S, TimeUnit.SECONDS)
            .keepAliveTimeout(isCongested ? CONGESTED_KEEPALIVE_S : KEEPALIVE_S, TimeUnit.SECONDS)
            .disableRetry()
            .disableServiceConfigLookUp()
            // Listeners only hand messages over.
            .directExecutor()
            .build();
    channels.add(channel);
    return channel;
  }
}
