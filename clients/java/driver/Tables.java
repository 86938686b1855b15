import com.google.gson.JsonObject;
import io.kelda.client.Client;
import io.kelda.client.KeyCondition;
import io.kelda.client.KeyRecord;
import io.kelda.client.KeyValue;
import io.kelda.client.KeyWatch;
import io.kelda.client.Table;
import io.kelda.v1.TablePartition;
import java.util.ArrayList;
import java.util.Optional;

/** The driver's operations for tables. */
final class Tables {
  private Tables() {}

  static JsonObject keys(Client client, JsonObject request) {
    KeyValue keys = client.kv(Json.text(request, "topic"));
    byte[] key = Json.bytes(request, "key").orElse(null);
    Optional<KeyCondition> condition = condition(request);
    return switch (Json.text(request, "op")) {
      case "kv_get" -> Json.object("entry", keys.get(key).map(Tables::entry).orElse(null));
      case "kv_put" -> {
        var builder = Json.record(request);
        Json.millis(request, "ttl_ms").ifPresent(builder::ttl);
        var record = builder.build();
        yield Json.object(
            "revision", condition.isEmpty() ? keys.put(record) : keys.put(record, condition.get()));
      }
      case "kv_delete" ->
          Json.object(
              "revision",
              condition.isEmpty() ? keys.delete(key) : keys.delete(key, condition.get()));
      case "kv_list" -> entries(keys.list(prefix(request)));
      default -> entries(keys.revisions(key, Json.number(request, "after").orElse(-1L)));
    };
  }

  static KeyWatch watch(Client client, JsonObject request) {
    KeyValue keys = client.kv(Json.text(request, "topic"));
    return Json.bytes(request, "key")
        .map(keys::watch)
        .orElseGet(() -> keys.watchPrefix(prefix(request)));
  }

  static JsonObject next(KeyWatch watch) {
    KeyWatch.Event event = watch.take();
    return event instanceof KeyWatch.Change change
        ? Json.object("entry", entry(change.entry()))
        : Json.object("current", event == null ? null : true);
  }

  static JsonObject state(Table table, JsonObject request) {
    boolean isCurrent = table.isCurrent();
    var entries = new ArrayList<JsonObject>();
    table.forEach(it -> entries.add(Json.of(it)));
    var value = Json.bytes(request, "key").flatMap(table::get).map(it -> Json.of(it).get("value"));
    return Json.object(
        "current",
        isCurrent,
        "size",
        table.size(),
        "entries",
        entries,
        "value",
        value.orElse(null));
  }

  static JsonObject describe(Client client, JsonObject request) {
    var partitions = client.admin().describeTable(Json.text(request, "topic"));
    return Json.object("partitions", partitions.stream().map(Tables::partition).toList());
  }

  private static JsonObject partition(TablePartition it) {
    return Json.object(
        "compacting", it.getCompacting(),
        "compacted_offset", it.getCompactedOffset(),
        "tombstone_horizon", it.getTombstoneHorizon());
  }

  private static byte[] prefix(JsonObject request) {
    return Json.bytes(request, "prefix").orElse(new byte[0]);
  }

  private static Optional<KeyCondition> condition(JsonObject request) {
    if (Json.flag(request, "if_absent")) {
      return Optional.of(KeyCondition.ifAbsent());
    }
    if (Json.flag(request, "if_present")) {
      return Optional.of(KeyCondition.ifPresent());
    }
    return Json.number(request, "if_revision").map(KeyCondition::ifRevision);
  }

  private static JsonObject entries(Iterable<KeyRecord> source) {
    var entries = new ArrayList<JsonObject>();
    source.forEach(it -> entries.add(entry(it)));
    return Json.object("entries", entries);
  }

  private static JsonObject entry(KeyRecord entry) {
    JsonObject json = Json.of(entry.record());
    json.addProperty("revision", entry.revision());
    json.addProperty("expired", entry.isExpired());
    return json;
  }
}
