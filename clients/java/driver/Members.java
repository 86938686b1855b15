import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.kelda.client.Assignment;
import io.kelda.client.Client;
import io.kelda.client.HandlerContext;
import io.kelda.client.Member;
import io.kelda.client.NackException;
import io.kelda.client.Output;
import io.kelda.client.RejectException;
import io.kelda.client.StoredRecord;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;

/** The driver's members, and their handlers, which wait for the runner. */
final class Members {
  private final Consumer<JsonObject> out;
  private final Map<Long, CompletableFuture<JsonObject>> jobs = new ConcurrentHashMap<>();
  private final AtomicLong jobCount = new AtomicLong();

  Members(Consumer<JsonObject> out) {
    this.out = out;
  }

  Member start(Client client, JsonObject request) {
    JsonElement id = request.get("id");
    var builder = client.member(Json.text(request, "group"), Json.text(request, "topic"));
    Member.Mode mode = Member.Mode.parse(Json.text(request, "mode"));
    builder.mode(mode);
    Json.integer(request, "concurrency").ifPresent(builder::concurrency);
    Json.millis(request, "session_timeout_ms").ifPresent(builder::sessionTimeout);
    Json.millis(request, "processing_timeout_ms").ifPresent(builder::processingTimeout);
    Json.millis(request, "revoke_timeout_ms").ifPresent(builder::revokeTimeout);
    Json.millis(request, "lease_ms").ifPresent(builder::lease);
    Json.integer(request, "attempts_max").ifPresent(builder::attemptsMax);
    Json.millis(request, "retry_delay_ms").ifPresent(builder::retryDelay);
    Json.integer(request, "prefetch_records").ifPresent(builder::prefetch);
    Json.millis(request, "extension_limit_ms").ifPresent(builder::extensionLimit);
    builder.instanceId(Json.text(request, "instance_id")).filter(Json.text(request, "filter"));
    if (Json.flag(request, "follow_declared_filter")) {
      builder.followDeclaredFilter();
    }
    if (mode == Member.Mode.LOG) {
      builder
          .onAssign(it -> announce(id, "assigned", it))
          .onRevoke(it -> announce(id, "revoked", it));
    }
    var batch = Json.integer(request, "batch_records");
    if (Json.flag(request, "transform")) {
      return batch.isPresent()
          ? builder.transformBatch(batch.get(), (all, context) -> handle(id, all, context, true))
          : builder.transform((it, context) -> handle(id, List.of(it), context, false));
    }
    return batch.isPresent()
        ? builder.startBatch(batch.get(), (records, context) -> handle(id, records, context, true))
        : builder.startWithContext((it, context) -> handle(id, List.of(it), context, false));
  }

  void finish(JsonObject request) {
    jobs.remove(request.get("job").getAsLong()).complete(request);
  }

  private void announce(JsonElement id, String event, List<Assignment> partitions) {
    var numbers = partitions.stream().map(Assignment::partition).toList();
    out.accept(Json.object("id", id, "event", event, "partitions", numbers));
  }

  private List<Output> handle(
      JsonElement id, List<StoredRecord> records, HandlerContext context, boolean isBatch) {
    long job = jobCount.incrementAndGet();
    var outcome = new CompletableFuture<JsonObject>();
    jobs.put(job, outcome);
    StoredRecord first = records.get(0);
    String cause = context.lastCause(first).name().replace("REDELIVERY_CAUSE_", "");
    out.accept(
        Json.object(
            "id",
            id,
            "event",
            "job",
            "job",
            job,
            "record",
            Json.of(first),
            "records",
            isBatch ? records.stream().map(Json::of).toList() : null,
            "attempt",
            first.attempt(),
            "epoch",
            context.epoch(),
            "last_cause",
            cause.equals("UNSPECIFIED") ? null : cause.toLowerCase(Locale.ROOT)));
    context
        .stopRequested()
        .thenRun(() -> out.accept(Json.object("id", id, "event", "stop", "job", job)));
    JsonObject finish = outcome.join();
    var delay = Json.millis(finish, "delay_ms");
    switch (Json.text(finish, "outcome")) {
      case "fail" ->
          throw delay.isPresent()
              ? new NackException("the runner said later", delay.get())
              : new IllegalStateException("the runner said fail");
      case "reject" -> throw new RejectException("the runner said reject");
      default -> {
        return Transactions.outputs(finish);
      }
    }
  }
}
