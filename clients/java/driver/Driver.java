import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import io.kelda.client.Batches;
import io.kelda.client.Client;
import io.kelda.client.Compression;
import io.kelda.client.KeldaException;
import io.kelda.client.KeyWatch;
import io.kelda.client.Member;
import io.kelda.client.Partitioner;
import io.kelda.client.Position;
import io.kelda.client.Producer;
import io.kelda.client.Reader;
import io.kelda.client.Receipt;
import io.kelda.client.Schemas;
import io.kelda.client.Table;
import io.kelda.client.TestBroker;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.DeleteSchemaRequest;
import io.kelda.v1.GetSchemaRequest;
import io.kelda.v1.Header;
import io.kelda.v1.QuotaKey;
import io.kelda.v1.QuotaKind;
import io.kelda.v1.QuotaScope;
import io.kelda.v1.RecordBatch;
import io.kelda.v1.Schema;
import io.kelda.v1.SchemaDependent;
import io.kelda.v1.Topic;
import io.kelda.v1.UpdateSchemaRequest;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.context.Scope;
import java.io.BufferedReader;
import java.io.BufferedWriter;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.OutputStreamWriter;
import java.io.UncheckedIOException;
import java.io.Writer;
import java.math.BigInteger;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.BiFunction;

/** The conformance driver: JSON lines on stdin and stdout. See clients/conformance/README.md. */
public final class Driver {
  private final Gson gson = new GsonBuilder().disableHtmlEscaping().create();
  private final Writer out = new BufferedWriter(new OutputStreamWriter(System.out, UTF_8), 1 << 16);
  private final Map<String, AutoCloseable> named = new ConcurrentHashMap<>();
  private final Map<String, List<JsonObject>> gaps = new ConcurrentHashMap<>();
  private final Members members = new Members(this::write);
  private volatile boolean endsByItself;
  private volatile Client client;

  private Driver() {}

  public static void main(String[] arguments) throws IOException {
    var driver = new Driver();
    ExecutorService pool = Executors.newCachedThreadPool();
    var in = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      JsonObject request = JsonParser.parseString(line).getAsJsonObject();
      // These do not block, and later requests need what they make.
      if (Set.of("connect", "member").contains(Json.text(request, "op"))) {
        driver.serve(request);
      } else {
        pool.execute(() -> driver.serve(request));
      }
    }
    pool.shutdown();
    if (!driver.endsByItself) {
      // An exit would wait for the records that a scenario has left without a connection.
      Runtime.getRuntime().halt(0);
    }
  }

  private void serve(JsonObject request) {
    try {
      if (Json.text(request, "op").equals("member")) {
        member(request);
      } else {
        answer(request, run(request), null);
      }
    } catch (Exception | Error e) {
      answer(request, null, e);
    }
  }

  private JsonObject run(JsonObject request) throws Exception {
    String topic = Json.text(request, "topic");
    String name = Json.text(request, "name");
    switch (Json.text(request, "op")) {
      case "connect" -> client = connect(request);
      case "delete_schema" ->
          client
              .admin()
              .deleteSchema(
                  DeleteSchemaRequest.newBuilder()
                      .setTopic(topic)
                      .setForce(Json.flag(request, "force"))
                      .build());
      case "delete_topic" -> client.admin().deleteTopic(topic);
      case "set_quota" ->
          client.admin().setQuota(quota(request), request.get("per_second").getAsLong());
      case "delete_quota" -> client.admin().deleteQuota(quota(request));
      case "producer" -> named.put(name, producer(request));
      case "reader" -> named.put(name, reader(request));
      case "watch" -> named.put(name, Tables.watch(client, request));
      case "table" -> named.put(name, client.table(topic));
      case "table_sync" -> ((Table) named.get(name)).sync();
      case "compact_topic" -> client.admin().compactTopic(topic);
      case "flush" -> ((Producer) named.get(name)).flush();
      case "finish" -> members.finish(request);
      case "close_client" -> client.close();
      case "exit" -> endsByItself = true;
      case "send_and_forget" ->
          Json.list(request, "records")
              .forEach(it -> ((Producer) named.get(name)).send(Json.record(it).build()));
      case "send_value" ->
          ((Producer) named.get(name))
              .send(Features.encode(Json.text(request, "format"), Json.text(request, "text")))
              .join();
      case "close" -> close(named.get(name), Json.millis(request, "timeout_ms"));
      default -> {
        return ask(request);
      }
    }
    return Json.object();
  }

  /** The requests whose answer has fields. */
  private JsonObject ask(JsonObject request) throws Exception {
    String name = Json.text(request, "name");
    return switch (Json.text(request, "op")) {
      case "get_topic" ->
          Json.object(
              "partitions",
              client.admin().getTopic(Json.text(request, "topic")).getPartitionCount());
      case "create_topic" -> createTopic(request);
      case "create_group" -> Groups.create(client.admin(), request);
      case "update_group" -> Groups.update(client.admin(), request);
      case "update_schema" -> updateSchema(request);
      case "get_schema" -> {
        var get = GetSchemaRequest.newBuilder().setTopic(Json.text(request, "topic")).build();
        yield Json.object("message", client.admin().getSchema(get).getCurrent().getMessageName());
      }
      case "list_schema_versions" ->
          Json.object(
              "versions", client.admin().listSchemaVersions(Json.text(request, "topic")).size());
      case "list_topics" -> {
        var topics = client.admin().listTopics(Json.text(request, "prefix"));
        yield Json.object("topics", topics.stream().map(Topic::getName).toList());
      }
      case "describe_group" -> {
        var group = client.admin().describeGroup(Json.text(request, "group"));
        long lag =
            group.getPartitionsList().stream()
                .mapToLong(it -> it.getPosition().getLagRecords())
                .sum();
        yield Json.object("members", group.getMembersCount(), "lag", lag);
      }
      case "list_nodes" ->
          Json.object(
              "nodes", client.admin().listNodes().stream().map(it -> it.getName()).toList());
      case "defaults" -> Features.defaults();
      case "wrong_calls" ->
          Json.object(
              "calls",
              Features.wrongCalls(client, (Producer) named.get(name), Json.text(request, "topic")));
      case "read_value" ->
          Json.object(
              "text",
              Features.decode(Json.text(request, "format"), ((Reader) named.get(name)).take()));
      case "start_broker" -> {
        var broker = TestBroker.start(Path.of(Json.text(request, "binary")));
        named.put(name, broker);
        yield Json.object("address", broker.address());
      }
      case "kv_get", "kv_put", "kv_delete", "kv_list", "kv_revisions" ->
          Tables.keys(client, request);
      case "watch_next" -> Tables.next((KeyWatch) named.get(name));
      case "table_state" -> Tables.state((Table) named.get(name), request);
      case "describe_table" -> Tables.describe(client, request);
      case "send" -> send(request);
      case "append" -> append(request);
      case "transact" -> Transactions.transact(client, request);
      case "add_job" -> Transactions.addJob(client, request);
      case "schedule" -> Transactions.schedule(client.admin().schedules(), request);
      case "read" -> read(request);
      default -> vector(request);
    };
  }

  private static JsonObject vector(JsonObject request) throws IOException {
    return switch (Json.text(request, "op")) {
      case "partition" -> {
        byte[] key = Json.bytes(request, "key").orElseThrow();
        yield Json.object(
            "partition", Partitioner.partition(key, request.get("partitions").getAsInt()));
      }
      case "pack" -> {
        var records =
            Json.list(request, "records").stream()
                .map(it -> Json.record(it).build().message())
                .toList();
        var compression = Json.choice(request, "compression", Compression.class).orElseThrow();
        yield Json.object("batch", Json.base64(Batches.pack(records, compression).toByteString()));
      }
      case "unpack" -> {
        var batch = RecordBatch.parseFrom(Json.bytes(request, "batch").orElseThrow());
        yield Json.object("records", Batches.unpack(batch).stream().map(Json::of).toList());
      }
      case "decode_error" ->
          Json.of(
              KeldaException.of(
                  com.google.rpc.Status.parseFrom(Json.bytes(request, "status").orElseThrow())));
      case "parse_position" -> {
        var position = Position.parse(Json.text(request, "position"));
        var offsets =
            position.offsets().entrySet().stream()
                .map(it -> List.of(it.getKey(), it.getValue()))
                .toList();
        var id = new BigInteger(Long.toUnsignedString(position.topicId()));
        yield Json.object("topic_id", id, "offsets", offsets, "position", position.toString());
      }
      default -> throw new IllegalArgumentException("unknown op " + request.get("op"));
    };
  }

  private static Client connect(JsonObject request) {
    var servers = Json.list(request, "servers").stream().map(JsonElement::getAsString);
    var builder =
        Json.flag(request, "from_env")
            ? Client.builderFromEnv()
            : Client.builder(servers.toArray(String[]::new));
    Json.field(request, "ca_file").ifPresent(it -> builder.tls(Path.of(it.getAsString())));
    Json.field(request, "cert_file")
        .map(it -> Path.of(it.getAsString()))
        .ifPresent(it -> builder.clientCertificate(it, Path.of(Json.text(request, "key_file"))));
    Json.field(request, "token_file").ifPresent(it -> builder.tokenFile(Path.of(it.getAsString())));
    Json.millis(request, "timeout_ms").ifPresent(builder::timeout);
    return builder.build();
  }

  private JsonObject createTopic(JsonObject request) {
    var create = CreateTopicRequest.newBuilder().setName(Json.text(request, "topic"));
    Json.integer(request, "partitions").ifPresent(create::setPartitionCount);
    Json.integer(request, "replication_factor").ifPresent(create::setReplicationFactor);
    Json.field(request, "schema").ifPresent(it -> create.setSchema(schema(request)));
    create.setIfNotExists(Json.flag(request, "if_not_exists"));
    return Json.object(
        "partitions", client.admin().createTopic(create.build()).getPartitionCount());
  }

  private JsonObject updateSchema(JsonObject request) {
    var update = UpdateSchemaRequest.newBuilder().setTopic(Json.text(request, "topic"));
    Json.field(request, "schema").ifPresent(it -> update.setSchema(schema(request)));
    Json.integer(request, "revert_to_version").ifPresent(update::setRevertToVersion);
    var updated = client.admin().updateSchema(update.setForce(Json.flag(request, "force")).build());
    var dependents =
        updated.getDependents().getGroupsList().stream().map(SchemaDependent::getGroup);
    return Json.object(
        "version", updated.getCurrent().getVersion(), "dependents", dependents.toList());
  }

  private static Schema schema(JsonObject request) {
    boolean isHeader = Json.text(request, "schema").equals("Header");
    return Schemas.of(isHeader ? Header.getDescriptor() : Topic.getDescriptor());
  }

  private static QuotaKey quota(JsonObject request) {
    String kind = Json.text(request, "kind").toUpperCase(Locale.ROOT).replace('-', '_');
    return QuotaKey.newBuilder()
        .setScope(QuotaScope.QUOTA_SCOPE_TOPIC)
        .setName(Json.text(request, "topic"))
        .setKind(QuotaKind.valueOf("QUOTA_KIND_" + kind))
        .build();
  }

  private Producer producer(JsonObject request) {
    var builder = client.producer(Json.text(request, "topic"));
    Json.choice(request, "compression", Compression.class).ifPresent(builder::compression);
    Json.millis(request, "linger_ms").ifPresent(builder::linger);
    Json.integer(request, "batch_bytes").ifPresent(builder::batchBytes);
    Json.number(request, "buffer_bytes").ifPresent(builder::bufferBytes);
    Json.millis(request, "delivery_timeout_ms").ifPresent(builder::deliveryTimeout);
    return builder.open();
  }

  private JsonObject send(JsonObject request) {
    var producer = (Producer) named.get(Json.text(request, "name"));
    var results = new ArrayList<CompletableFuture<Receipt>>();
    Scope scope = makeCurrent(Json.text(request, "traceparent"));
    try (scope) {
      for (JsonElement json : request.remove("records").getAsJsonArray()) {
        try {
          var record = Json.record(json);
          Json.integer(request, "partition").ifPresent(record::partition);
          results.add(producer.send(record.build()));
        } catch (IllegalArgumentException e) {
          results.add(CompletableFuture.failedFuture(e));
        }
      }
    }
    write(Json.object("id", request.get("id"), "event", "accepted"));
    BiFunction<Receipt, Throwable, JsonObject> describe =
        (it, error) ->
            error == null
                ? Json.object("partition", it.partition(), "offset", it.offset())
                : Json.object("error", Json.of(error));
    return Json.object("results", results.stream().map(it -> it.handle(describe).join()).toList());
  }

  private JsonObject append(JsonObject request) {
    var append = client.append(Json.text(request, "topic"));
    Json.integer(request, "partition").ifPresent(append::partition);
    Json.field(request, "idempotency_key").ifPresent(it -> append.idempotencyKey(it.getAsString()));
    Json.number(request, "expected_offset").ifPresent(append::expectedOffset);
    var records = Json.list(request, "records").stream().map(it -> Json.record(it).build());
    Scope scope = makeCurrent(Json.text(request, "traceparent"));
    try (scope) {
      var appended = append.send(records.toList());
      return Json.object("results", appended.receipts(), "duplicate", appended.duplicate());
    }
  }

  private static Scope makeCurrent(String traceparent) {
    if (traceparent.isEmpty()) {
      return Scope.noop();
    }
    String[] parts = traceparent.split("-");
    var flags = TraceFlags.fromHex(parts[3], 0);
    return Span.wrap(SpanContext.create(parts[1], parts[2], flags, TraceState.getDefault()))
        .makeCurrent();
  }

  private Reader reader(JsonObject request) {
    var builder = client.reader(Json.text(request, "topic")).filter(Json.text(request, "filter"));
    var seen = new ArrayList<JsonObject>();
    gaps.put(Json.text(request, "name"), seen);
    if (Json.flag(request, "follow")) {
      builder.follow();
    }
    if (Json.flag(request, "latest")) {
      builder.fromLatest();
    }
    if (Json.flag(request, "skip_damaged")) {
      builder.skipDamaged();
    }
    if (Json.flag(request, "skip_gaps")) {
      builder.skipGaps(it ->
          seen.add(
              Json.object(
                  "partition",
                  it.partition(),
                  "from_offset",
                  it.fromOffset(),
                  "to_offset",
                  it.toOffset(),
                  "deletions_missed",
                  it.deletionsMissed() ? true : null)));
    }
    Json.number(request, "offset").ifPresent(builder::fromOffset);
    Json.number(request, "timestamp_ms")
        .map(Instant::ofEpochMilli)
        .ifPresent(builder::fromTimestamp);
    Json.field(request, "position").ifPresent(it -> builder.from(Position.parse(it.getAsString())));
    return builder.open();
  }

  private JsonObject read(JsonObject request) {
    var reader = (Reader) named.get(Json.text(request, "name"));
    var records = new JsonArray();
    JsonObject error = null;
    try {
      for (var it = reader.iterator();
          records.size() < request.get("count").getAsInt() && it.hasNext(); ) {
        records.add(Json.of(it.next()));
      }
    } catch (KeldaException e) {
      error = Json.of(e);
    }
    List<JsonObject> seen = gaps.get(Json.text(request, "name"));
    var answer =
        Json.object(
            "records",
            records,
            "gaps",
            seen,
            "position",
            reader.position().toString(),
            "error",
            error);
    seen.clear();
    return answer;
  }

  private void member(JsonObject request) {
    Member member = members.start(client, request);
    named.put(Json.text(request, "name"), member);
    if (Json.flag(request, "unwatched")) {
      answer(request, Json.object(), null);
    } else {
      member.ended().whenComplete((none, error) -> answer(request, Json.object(), error));
    }
  }

  private static void close(AutoCloseable it, Optional<Duration> timeout) throws Exception {
    if (it instanceof Producer producer && timeout.isPresent()) {
      producer.close(timeout.get());
    } else {
      it.close();
    }
  }

  private void answer(JsonObject request, JsonObject ok, Throwable error) {
    JsonElement id = request.get("id");
    write(
        error == null
            ? Json.object("id", id, "ok", ok)
            : Json.object("id", id, "error", Json.of(error)));
  }

  private synchronized void write(JsonObject line) {
    try {
      gson.toJson(line, out);
      out.write('\n');
      out.flush();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
