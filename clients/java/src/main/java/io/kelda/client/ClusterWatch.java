package io.kelda.client;

import io.kelda.v1.ClusterServiceGrpc;
import io.kelda.v1.WatchClusterRequest;
import io.kelda.v1.WatchClusterResponse;
import java.util.function.Predicate;

/** Follows WatchCluster over all of its streams, and joins the parts of each update. */
final class ClusterWatch {
  private static final int HEARTBEAT_MS = 2_000;
  private static final int SILENCE_MS_MAX = 3 * HEARTBEAT_MS;
  private static final WatchClusterRequest REQUEST =
      WatchClusterRequest.newBuilder().setHeartbeatIntervalMs(HEARTBEAT_MS).build();

  private ClusterWatch() {}

  static void run(Nodes nodes, Predicate<WatchClusterResponse> listener) {
    var method = ClusterServiceGrpc.getWatchClusterMethod();
    var outage = new Outage(new Log(Admin.class), "the watch of the cluster");
    try (var link =
        new Link<>(nodes, method, REQUEST, new Signal(), nodes.patience(true), outage)) {
      while (listener.test(next(link))) {
        // The listener does the work.
      }
    }
  }

  private static WatchClusterResponse next(Link<WatchClusterRequest, WatchClusterResponse> link) {
    var whole = WatchClusterResponse.newBuilder();
    while (true) {
      Call<?, ?> before = link.call();
      WatchClusterResponse part = link.await(REQUEST);
      link.call().expectHeartbeats(SILENCE_MS_MAX);
      if (link.call() != before) {
        // A new stream begins with the whole state.
        whole.clear();
      }
      if (part.hasState() || part.hasChange()) {
        whole.mergeFrom(part);
        if (!part.getState().getMore() && !part.getChange().getMore()) {
          (part.hasState() ? whole.getStateBuilder() : whole.getChangeBuilder()).clearMore();
          return whole.build();
        }
      }
    }
  }
}
