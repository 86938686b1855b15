package io.kelda.client;

import io.grpc.ChannelCredentials;
import io.grpc.EquivalentAddressGroup;
import io.grpc.Grpc;
import io.grpc.ManagedChannelBuilder;
import io.grpc.NameResolver;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import io.grpc.Status;
import io.grpc.StatusOr;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.UnknownHostException;
import java.util.Arrays;
import java.util.List;

/**
 * Makes the channel of an address. The resolver of gRPC refuses what {@link URI} does not take for
 * a host, such as the names with {@code _} of Docker Compose. Those get a resolver of ours.
 */
final class Channels {
  private static final String SCHEME = "kelda";

  private Channels() {}

  static ManagedChannelBuilder<?> builder(String address, ChannelCredentials credentials) {
    if (URI.create("//" + address).getHost() != null) {
      // The path of a URI may not have the brackets of an IPv6 address.
      String target = "dns:///" + address.replace("[", "%5B").replace("]", "%5D");
      return Grpc.newChannelBuilder(target, credentials);
    }
    return Provider.builder(address, credentials);
  }

  private static final class Provider extends NameResolverProvider {
    static ManagedChannelBuilder<?> builder(String address, ChannelCredentials credentials) {
      var registry = new NameResolverRegistry();
      registry.register(new Provider());
      return Grpc.newChannelBuilder(SCHEME + ":///" + address, credentials, registry);
    }

    @Override
    public NameResolver newNameResolver(URI target, NameResolver.Args arguments) {
      return new Resolver(target.getPath().substring(1), arguments);
    }

    @Override
    public String getDefaultScheme() {
      return SCHEME;
    }

    @Override
    protected boolean isAvailable() {
      return true;
    }

    @Override
    protected int priority() {
      return 0;
    }
  }

  private static final class Resolver extends NameResolver {
    private final String host;
    private final int port;
    private final Args arguments;
    private Listener2 listener;

    Resolver(String address, Args arguments) {
      int colon = address.lastIndexOf(':');
      this.host = address.substring(0, colon);
      this.port = Integer.parseInt(address.substring(colon + 1));
      this.arguments = arguments;
    }

    /** Without the port, which gRPC could not split off for TLS. */
    @Override
    public String getServiceAuthority() {
      return host;
    }

    @Override
    public void start(Listener2 listener) {
      this.listener = listener;
      refresh();
    }

    @Override
    public void refresh() {
      arguments.getOffloadExecutor().execute(this::resolve);
    }

    @Override
    public void shutdown() {}

    private void resolve() {
      var result = ResolutionResult.newBuilder().setAddressesOrError(lookUp()).build();
      arguments.getSynchronizationContext().execute(() -> listener.onResult2(result));
    }

    private StatusOr<List<EquivalentAddressGroup>> lookUp() {
      try {
        return StatusOr.fromValue(
            Arrays.stream(InetAddress.getAllByName(host))
                .map(it -> new EquivalentAddressGroup(new InetSocketAddress(it, port)))
                .toList());
      } catch (UnknownHostException e) {
        return StatusOr.fromStatus(
            Status.UNAVAILABLE.withDescription("cannot resolve " + host).withCause(e));
      }
    }
  }
}
