package io.kelda.client;

import io.grpc.MethodDescriptor;
import io.kelda.v1.ConsumerGroup;
import io.kelda.v1.DescribeGroupRequest;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GetTopicRequest;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.GroupTopics;
import io.kelda.v1.ListTopicsRequest;
import io.kelda.v1.SubscribeHello;
import io.kelda.v1.TopicServiceGrpc;
import java.util.List;

/**
 * Warns of a member's topics that do not exist, until its thread is interrupted. The broker waits
 * for them in silence.
 */
final class MissingTopics implements Runnable {
  /** Programs that start together may still be creating their topics. */
  private static final long GRACE_MS = 5_000;

  /** A topic may also be deleted later. */
  private static final long REMINDER_MS = 300_000;

  /** Leaves room for the topics of dead letters, which a prefix does not match. */
  private static final int PAGE_SIZE = 16;

  private final Log log = new Log(Member.class);
  private final Nodes nodes;
  private final SubscribeHello hello;

  MissingTopics(Nodes nodes, SubscribeHello hello) {
    this.nodes = nodes;
    this.hello = hello;
  }

  @Override
  public void run() {
    try {
      Thread.sleep(GRACE_MS);
      while (true) {
        Thread.sleep(check() ? REMINDER_MS : GRACE_MS);
      }
    } catch (InterruptedException e) {
      // The member has ended.
    }
  }

  /** Returns false if it is worth trying again soon. */
  boolean check() {
    try {
      if (hello.hasTopics()) {
        check(hello.getTopics());
      } else {
        var request = DescribeGroupRequest.newBuilder().setGroup(hello.getGroup()).build();
        ConsumerGroup group = ask(GroupServiceGrpc.getDescribeGroupMethod(), request).getGroup();
        check(group.getTopics());
        group.getAddedPrefixesList().forEach(this::checkPrefix);
      }
      return true;
    } catch (KeldaException e) {
      log.debug("the topics of {} are not checked: {}", hello.getGroup(), e.toString());
      return !e.isRetryable();
    }
  }

  private void check(GroupTopics topics) {
    List<String> missing = topics.getNamesList().stream().filter(this::isMissing).toList();
    if (!missing.isEmpty()) {
      log.warn(
          "a member of {} waits for a topic that does not exist: {}; check its name, or create it",
          hello.getGroup(),
          String.join(", ", missing));
    }
    if (!topics.getPrefix().isEmpty()) {
      checkPrefix(topics.getPrefix());
    }
  }

  private boolean isMissing(String name) {
    try {
      ask(TopicServiceGrpc.getGetTopicMethod(), GetTopicRequest.newBuilder().setName(name).build());
      return false;
    } catch (KeldaException e) {
      if (e.isRetryable() || Thread.currentThread().isInterrupted()) {
        throw e;
      }
      return e.reason() == ErrorReason.ERROR_REASON_UNKNOWN_TOPIC;
    }
  }

  private void checkPrefix(String prefix) {
    var request = ListTopicsRequest.newBuilder().setPrefix(prefix).setPageSize(PAGE_SIZE).build();
    var page = ask(TopicServiceGrpc.getListTopicsMethod(), request);
    if (page.getNextPageToken().isEmpty()
        && page.getTopicsList().stream().allMatch(it -> it.getName().endsWith(".dlq"))) {
      log.warn("a member of {} waits, since no topic has the prefix {}", hello.getGroup(), prefix);
    }
  }

  /**
   * It logs no outage, since the member does. The answer may wait behind the member's records, and
   * a timeout would cost the member its connection.
   */
  private <Q, R> R ask(MethodDescriptor<Q, R> method, Q request) {
    var patience = new Patience(Call.ANSWER_MS, Call.ANSWER_MS, Clock.now(), true);
    try (var link = new Link<>(nodes, method, request, new Signal(), patience, null)) {
      return link.await(request);
    }
  }
}
