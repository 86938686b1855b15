package io.kelda.client;

import io.kelda.v1.DeadLetter;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.ListDeadLettersRequest;
import io.kelda.v1.ListDeadLettersResponse;
import io.kelda.v1.RedriveDeadLettersRequest;
import io.kelda.v1.RedriveDeadLettersResponse;
import io.kelda.v1.RetryDeadLettersRequest;
import io.kelda.v1.RetryDeadLettersResponse;
import java.util.function.Consumer;

/** The calls on dead letters that take several steps. */
final class DeadLetters {
  private DeadLetters() {}

  static void list(Admin admin, ListDeadLettersRequest request, Consumer<DeadLetter> visitor) {
    var next = request.toBuilder();
    ListDeadLettersResponse page;
    do {
      page = admin.repeat(GroupServiceGrpc.getListDeadLettersMethod(), next.build());
      page.getDeadLettersList().forEach(visitor);
      next.setStartOffset(page.getNextOffset());
      // An offset means nothing in a topic that was made again. An older broker tells no id.
      if (page.getTopicId() != 0) {
        next.setTopicId(page.getTopicId());
      }
    } while (page.hasNextOffset());
  }

  static long retry(Admin admin, RetryDeadLettersRequest request) {
    var next = request.toBuilder();
    long count = 0;
    RetryDeadLettersResponse step;
    do {
      step = admin.repeat(GroupServiceGrpc.getRetryDeadLettersMethod(), next.build());
      count += step.getRetriedCount();
      next.setStartOffset(step.getNextOffset())
          .setEndOffset(step.getEndOffset())
          .setTopicId(step.getTopicId());
    } while (step.hasNextOffset());
    return count;
  }

  static long redrive(Admin admin, RedriveDeadLettersRequest request) {
    var next = request.toBuilder();
    long count = 0;
    RedriveDeadLettersResponse step;
    do {
      step = admin.call(GroupServiceGrpc.getRedriveDeadLettersMethod(), next.build());
      count += step.getRedrivenCount();
      next.setStartOffset(step.getNextOffset()).setEndOffset(step.getEndOffset());
      if (step.getTopicId() != 0) {
        next.setTopicId(step.getTopicId());
      }
    } while (step.hasNextOffset());
    return count;
  }
}
