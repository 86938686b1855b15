package io.kelda.client;

import io.grpc.ClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;

/** The connections for the calls and streams to one node. A further one opens when all are full. */
final class Connections {
  /**
   * A broker takes 256 and nginx 128. gRPC would make further ones wait for the end of a stream.
   */
  private static final int CALLS_MAX = 100;

  /** With so many, the calls spread evenly, up to the limit of the broker. */
  private static final int CONNECTIONS_MAX = 64;

  /** A connection, and the number of its calls and streams. */
  record Slot(Connection connection, AtomicInteger calls) {
    /** Wraps the listener of a call, so that its end makes room. */
    <R> ClientCall.Listener<R> releasing(ClientCall.Listener<R> listener) {
      return new SimpleForwardingClientCallListener<>(listener) {
        @Override
        public void onClose(Status status, Metadata trailers) {
          calls.decrementAndGet();
          super.onClose(status, trailers);
        }
      };
    }
  }

  private final String address;
  private final Tls tls;
  private final Traffic traffic;
  private final List<Slot> slots = new CopyOnWriteArrayList<>();
  private boolean isClosed;

  Connections(String address, Tls tls, Traffic traffic) {
    this.address = address;
    this.tls = tls;
    this.traffic = traffic;
    open();
  }

  /** Probes use this one, and do not count. */
  Connection first() {
    return slots.getFirst().connection();
  }

  /** Takes room for one call. */
  synchronized Slot acquire() {
    Slot slot = slots.stream().min(Comparator.comparingInt(it -> it.calls().get())).orElseThrow();
    if (slot.calls().get() >= CALLS_MAX && slots.size() < CONNECTIONS_MAX && !isClosed) {
      slot = open();
    }
    slot.calls().incrementAndGet();
    return slot;
  }

  /** Lets later calls connect anew. Those that run go on. */
  void enterIdle() {
    slots.forEach(it -> it.connection().channel().enterIdle());
  }

  void close() {
    synchronized (this) {
      isClosed = true;
    }
    // Without the lock, because listeners may run here.
    slots.forEach(it -> it.connection().close());
  }

  private Slot open() {
    var slot = new Slot(new Connection(address, tls, traffic), new AtomicInteger());
    slots.add(slot);
    return slot;
  }
}
