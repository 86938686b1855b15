package io.kelda.client;

import io.kelda.v1.GetTopicRequest;
import io.kelda.v1.GetTopicResponse;
import io.kelda.v1.LogRecord;
import io.kelda.v1.TopicServiceGrpc;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicBoolean;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * How far ahead a topic lets records be scheduled. The welcome does not tell its retention, so this
 * asks for it, but only while records are scheduled.
 */
final class Horizon {
  private static final Logger LOG = LoggerFactory.getLogger(Producer.class);
  private static final long DELAY_MS_MAX = Duration.ofDays(366).toMillis();
  private static final long FRESH_MS = 60_000;

  /** An older limit is read again before it refuses a record. */
  private static final long SURE_MS = 1_000;

  private final Nodes nodes;
  private final GetTopicRequest request;
  private long limit = DELAY_MS_MAX;
  private long readAt;
  private final AtomicBoolean hasChanged = new AtomicBoolean(true);

  Horizon(Nodes nodes, String topic) {
    this.nodes = nodes;
    this.request = GetTopicRequest.newBuilder().setName(topic).build();
  }

  /** Throws for a record with which the broker would refuse a whole batch. */
  void check(LogRecord record) {
    long now = record.hasDeliverAtMs() ? System.currentTimeMillis() : 0;
    if (record.getDeliverAtMs() > now) {
      check(record.getDeliverAtMs() - now);
    }
  }

  /** The topic may have changed. */
  void expire() {
    hasChanged.set(true);
  }

  private synchronized void check(long ahead) {
    long ageMax = ahead > limit ? SURE_MS : FRESH_MS;
    if (hasChanged.getAndSet(false) || Clock.now() - readAt >= ageMax) {
      try {
        var config = ask().getTopic().getConfig();
        long retention = config.getKeepUntilSettled() ? 0 : config.getRetentionMs();
        limit = retention > 0 ? Math.min(retention, DELAY_MS_MAX) : DELAY_MS_MAX;
      } catch (KeldaException e) {
        LOG.debug("the retention of {} is not known: {}", request.getName(), e.toString());
        limit = DELAY_MS_MAX;
      }
      readAt = Clock.now();
    }
    if (ahead > limit) {
      throw KeldaException.invalid(
          "a record is scheduled too far ahead: the topic's limit is " + limit + " ms");
    }
  }

  /** A sender waits for it, so the attempts end sooner than those of other calls. */
  private GetTopicResponse ask() {
    var method = TopicServiceGrpc.getGetTopicMethod();
    var patience = new Patience(Call.ANSWER_MS, Clock.now());
    try (var link = new Link<>(nodes, method, request, new Signal(), patience, null)) {
      return link.await(request);
    }
  }
}
