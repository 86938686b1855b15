import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.kelda.client.Client;
import io.kelda.client.Output;
import io.kelda.client.Schedules;
import io.kelda.v1.LogRecord;
import io.kelda.v1.PauseScheduleRequest;
import io.kelda.v1.PutScheduleRequest;
import io.kelda.v1.Schedule;
import io.kelda.v1.TransactCondition;
import java.util.List;

/** The driver's transactions, unique jobs and schedules. */
final class Transactions {
  private Transactions() {}

  static List<Output> outputs(JsonObject request) {
    return Json.list(request, "outputs").stream().map(Transactions::output).toList();
  }

  static JsonObject transact(Client client, JsonObject request) {
    var transaction = client.transact();
    var end = TransactCondition.newBuilder().setTopic(Json.text(request, "topic")).setPartition(0);
    Json.number(request, "expected_offset")
        .ifPresent(it -> transaction.condition(end.setIfEndOffset(it).build()));
    Json.field(request, "idempotency_key")
        .ifPresent(it -> transaction.idempotencyKey(it.getAsString()));
    var appended = transaction.send(outputs(request));
    return Json.object("results", appended.receipts(), "duplicate", appended.duplicate());
  }

  static JsonObject addJob(Client client, JsonObject request) {
    String topic = Json.text(request, "topic");
    var job = client.addJob(topic, Json.text(request, "group"), Json.text(request, "name"));
    var answer = job.send(Json.record(Json.list(request, "records").get(0)).build());
    return Json.object("added", answer.getAdded(), "offset", answer.getOffset());
  }

  static JsonObject schedule(Schedules schedules, JsonObject request) {
    String topic = Json.text(request, "topic");
    String name = Json.text(request, "name");
    switch (Json.text(request, "kind")) {
      case "put" -> {
        var put = PutScheduleRequest.newBuilder().setTopic(topic).setName(name);
        put.getConfigBuilder()
            .setCron(Json.text(request, "text"))
            .setRecord(LogRecord.getDefaultInstance());
        schedules.put(put.build());
      }
      case "pause" ->
          schedules.pause(PauseScheduleRequest.newBuilder().setTopic(topic).setName(name).build());
      default -> schedules.delete(topic, name);
    }
    return Json.object("paused", schedules.list(topic).stream().map(Schedule::getPaused).toList());
  }

  private static Output output(JsonElement given) {
    var record = Json.record(given);
    Json.integer(given.getAsJsonObject(), "partition").ifPresent(record::partition);
    return new Output(Json.text(given.getAsJsonObject(), "topic"), record.build());
  }
}
