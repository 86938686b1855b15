package io.kelda.client;

import io.grpc.HandlerRegistry;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerMethodDefinition;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.StatusProto;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Arrays;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Stream;

/** A server on a loopback port that hands each call of one method over to the test. */
final class ScriptedBroker<Q, R> implements AutoCloseable {
  /** The server's side of one call. */
  static final class Exchange<Q, R> extends ServerCall.Listener<Q> {
    final String authorization;

    /** "left" if the client closed its side, "cancelled" if it gave the call up. */
    final CompletableFuture<String> end = new CompletableFuture<>();

    private final ServerCall<Q, R> call;
    private final BlockingQueue<Q> requests = new LinkedBlockingQueue<>();

    private Exchange(ServerCall<Q, R> call, Metadata headers) {
      this.call = call;
      this.authorization =
          headers.get(Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER));
      call.sendHeaders(new Metadata());
      call.request(Integer.MAX_VALUE);
    }

    @Override
    public void onMessage(Q request) {
      requests.add(request);
    }

    @Override
    public void onHalfClose() {
      end.complete("left");
    }

    @Override
    public void onCancel() {
      end.complete("cancelled");
    }

    Q take() throws InterruptedException {
      return requests.take();
    }

    void send(R response) {
      call.sendMessage(response);
    }

    void finish() {
      call.close(Status.OK, new Metadata());
    }

    void fail(com.google.rpc.Status status) {
      StatusRuntimeException error = StatusProto.toStatusRuntimeException(status);
      call.close(error.getStatus(), error.getTrailers());
    }
  }

  private final BlockingQueue<Exchange<Q, R>> exchanges = new LinkedBlockingQueue<>();
  private final ServerMethodDefinition<Q, R> definition;
  private final Server server;

  /** Probes get UNIMPLEMENTED, which counts as an answer. It also takes calls for the others. */
  ScriptedBroker(MethodDescriptor<Q, R> method, ScriptedBroker<?, ?>... others) throws IOException {
    ServerCallHandler<Q, R> handler =
        (call, headers) -> {
          var exchange = new Exchange<>(call, headers);
          exchanges.add(exchange);
          return exchange;
        };
    definition = ServerMethodDefinition.create(method, handler);
    server =
        NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
            .fallbackHandlerRegistry(
                new HandlerRegistry() {
                  @Override
                  public ServerMethodDefinition<?, ?> lookupMethod(String name, String authority) {
                    return Stream.concat(Stream.of(ScriptedBroker.this), Arrays.stream(others))
                        .map(it -> it.definition)
                        .filter(it -> it.getMethodDescriptor().getFullMethodName().equals(name))
                        .findFirst()
                        .orElse(null);
                  }
                })
            .build()
            .start();
  }

  String address() {
    return "127.0.0.1:" + server.getPort();
  }

  Exchange<Q, R> accept() throws InterruptedException {
    return exchanges.take();
  }

  @Override
  public void close() {
    server.shutdownNow();
  }
}
