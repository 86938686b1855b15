import io.kelda.client.Admin;
import io.kelda.client.Assignment;
import io.kelda.client.BatchHandler;
import io.kelda.client.Client;
import io.kelda.client.ContextHandler;
import io.kelda.client.HandlerContext;
import io.kelda.client.KeldaException;
import io.kelda.client.Member;
import io.kelda.client.NackException;
import io.kelda.client.Producer;
import io.kelda.client.ProducerRecord;
import io.kelda.client.Reader;
import io.kelda.client.RejectException;
import io.kelda.client.Schemas;
import io.kelda.client.StoredRecord;
import io.kelda.client.TestBroker;
import io.kelda.client.Violation;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.DescribeRecordRequest;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GetSchemaRequest;
import io.kelda.v1.PartitionOffset;
import io.kelda.v1.PartitionTrim;
import io.kelda.v1.PartitionTrimPreview;
import io.kelda.v1.PeekDeadLetterRequest;
import io.kelda.v1.PreviewTrimRequest;
import io.kelda.v1.PurgeDeadLettersRequest;
import io.kelda.v1.RecordState;
import io.kelda.v1.RedeliveryCause;
import io.kelda.v1.RetryDeadLettersRequest;
import io.kelda.v1.UpdateSchemaRequest;
import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;

/** A program of the release c5468ae (0.3). It never changes, and must pass with every later library. */
public final class Program {
  private static final String BINARY = System.getenv("TEST_KELDA_BINARY");
  private static final String TOPIC = "java-release-" + System.currentTimeMillis();
  private static final String QUEUE = TOPIC + "-queue";
  private static final Duration MINUTE = Duration.ofMinutes(1);

  private record Order(int total) {}

  private Program() {}

  public static void main(String[] arguments) throws Exception {
    try (Client client = Client.builder(System.getenv("KELDA_SERVER")).build()) {
      typed(client);
      log(client);
      queue(client);
      deadLetter(client.admin());
      schemas(client.admin());
      client.admin().deleteTopic(TOPIC);
    }
    fixture();
    Path folder = Files.createTempDirectory("kelda-release-");
    try {
      secure(folder);
    } finally {
      try (var files = Files.walk(folder)) {
        files.sorted(Comparator.reverseOrder()).map(Path::toFile).forEach(File::delete);
      }
    }
    System.out.println("the program of c5468ae has passed");
  }

  // Any message can be the type of a topic.
  private static PartitionOffset message(long offset) {
    return PartitionOffset.newBuilder().setOffset(offset).build();
  }

  private static void typed(Client client) {
    var create = CreateTopicRequest.newBuilder().setName(TOPIC).setPartitionCount(1);
    create.setSchema(Schemas.of(PartitionOffset.getDescriptor()));
    equal(client.admin().createTopic(create.build()).getSchema().getVersion(), 1);
    try (Producer producer = client.producer(TOPIC).open()) {
      var invalid = ProducerRecord.ofBytes(null, new byte[] {-1});
      KeldaException error = fails(ErrorReason.ERROR_REASON_INVALID_RECORD, () -> producer.send(invalid).join());
      Violation violation = error.violation().orElseThrow();
      equal(new Violation(violation.field(), violation.rule(), violation.cause()), violation);
      producer.send(ProducerRecord.ofProtobuf("key", message(50))).join();
      producer.send(ProducerRecord.ofProtobuf("key", message(150))).join();
      producer.send(ProducerRecord.builder().valueProtobuf(message(250)).build()).join();
    }
    var found = read(client.reader(TOPIC).filter("value.offset > 100"));
    equal(
        found.stream().map(it -> it.valueProtobuf(PartitionOffset.parser())).toList(),
        List.of(message(150), message(250)));
    fails(ErrorReason.ERROR_REASON_INVALID_FILTER, () -> read(client.reader(TOPIC).filter("value.missing > 100")));
  }

  private static void log(Client client) throws InterruptedException {
    List<Assignment> assigned = new CopyOnWriteArrayList<>();
    List<Assignment> revoked = new CopyOnWriteArrayList<>();
    List<Assignment> handled = new CopyOnWriteArrayList<>();
    var done = new CountDownLatch(2);
    BatchHandler handler =
        (records, context) -> {
          equal(context.isStopRequested() || context.awaitStop(Duration.ZERO), false);
          equal(context.stopRequested().isDone(), false);
          for (StoredRecord record : records) {
            handled.add(new Assignment(record.topic(), record.partition(), context.epoch()));
            done.countDown();
          }
        };
    Member member =
        client
            .member(TOPIC + "-log", TOPIC)
            .mode(Member.Mode.LOG)
            .filter("value.offset > 100")
            .revokeTimeout(MINUTE)
            .reconnectTimeout(MINUTE)
            .onAssign(assigned::addAll)
            .onRevoke(revoked::addAll)
            .startBatch(10, handler);
    done.await();
    member.close();
    equal(handled, List.of(assigned.get(0), assigned.get(0)));
    equal(revoked, assigned);
    // A trim would cost the consumer group this record.
    client.producer(TOPIC).open().send(ProducerRecord.ofProtobuf("key", message(250))).join();
  }

  private static void queue(Client client) throws InterruptedException {
    List<RedeliveryCause> causes = new CopyOnWriteArrayList<>();
    var nack = new NackException("busy", Duration.ofMillis(10));
    equal(nack.delay(), Duration.ofMillis(10));
    ContextHandler handler =
        (StoredRecord record, HandlerContext context) -> {
          causes.add(context.lastCause(record));
          throw causes.size() == 1 ? nack : new RejectException("bad");
        };
    Member member =
        client
            .member(QUEUE, TOPIC)
            .mode(Member.Mode.QUEUE)
            .filter("value.offset == 150")
            .prefetch(1)
            .extensionLimit(MINUTE)
            .startWithContext(handler);
    var record = DescribeRecordRequest.newBuilder().setGroup(QUEUE).setTopic(TOPIC).setOffset(1).build();
    while (causes.size() < 2 || !client.admin().describeRecord(record).hasDeadLetter()) {
      Thread.sleep(50);
    }
    member.close();
    equal(client.admin().describeRecord(record).getState(), RecordState.RECORD_STATE_DEAD_LETTER);
    equal(causes.get(1), RedeliveryCause.REDELIVERY_CAUSE_NACKED);
  }

  private static void deadLetter(Admin admin) {
    long id = admin.getTopic(QUEUE + ".dlq").getId();
    var peek = PeekDeadLetterRequest.newBuilder().setGroup(QUEUE).setTopicId(id);
    equal(admin.peekDeadLetter(peek.build()).getSchemaVersion(), 1);
    equal(admin.retryDeadLetters(RetryDeadLettersRequest.newBuilder().setGroup(QUEUE).setTopicId(id).build()), 1L);
    equal(admin.purgeDeadLetters(PurgeDeadLettersRequest.newBuilder().setGroup(QUEUE).setTopicId(id).build()), 0L);
    var trim = PreviewTrimRequest.newBuilder().setTopic(TOPIC);
    trim.addPartitions(PartitionTrimPreview.newBuilder().setAll(true));
    equal(admin.previewTrim(trim.build()).stream().anyMatch(it -> it.getGroup().equals(TOPIC + "-log")), true);
  }

  private static void schemas(Admin admin) {
    var get = GetSchemaRequest.newBuilder().setTopic(TOPIC).setWithText(true).build();
    equal(admin.getSchema(get).getText().contains("PartitionOffset"), true);
    var update = UpdateSchemaRequest.newBuilder().setTopic(TOPIC).setSchema(Schemas.of(PartitionTrim.getDescriptor()));
    fails(ErrorReason.ERROR_REASON_INCOMPATIBLE_SCHEMA, () -> admin.updateSchema(update.build()));
    equal(admin.updateSchema(update.setReplace(true).build()).getCreated(), true);
    equal(admin.listSchemaVersions(TOPIC).get(0).getVersion(), 2);
    admin.deleteSchema(TOPIC);
    fails(ErrorReason.ERROR_REASON_SCHEMA_NOT_FOUND, () -> admin.getSchema(get));
  }

  private static void fixture() {
    TestBroker.start(Path.of(BINARY)).close();
    try (TestBroker broker = TestBroker.start();
        Client client = Client.builder(broker.address()).build()) {
      client.admin().createTopic("values", 1);
      try (Producer producer = client.producer("values").open()) {
        producer.send(ProducerRecord.ofJson("key", new Order(7)));
        producer.send(ProducerRecord.builder().valueJson(new Order(8)).build());
      }
      equal(
          read(client.reader("values")).stream().map(it -> it.valueJson(Order.class)).toList(),
          List.of(new Order(7), new Order(8)));
    }
  }

  private static void secure(Path folder) throws Exception {
    run(folder, "init secrets --host localhost --no-context");
    run(folder, "secrets client-cert secrets reader --out-dir .");
    Process node = start(folder, "serve --secrets secrets --ephemeral --port 0 --cluster-port 0");
    try {
      String address = node.inputReader().readLine().split(" ")[1];
      String admin = "--server " + address + " --ca-file secrets/ca.crt --token-file secrets/operator/admin.token";
      String token = run(folder, admin + " auth token create writer --produce orders");
      run(folder, admin + " auth grant cert:reader --consume orders");
      Path ca = folder.resolve("secrets/ca.crt");
      Path adminToken = folder.resolve("secrets/operator/admin.token");
      try (Client client = Client.builder(address).tls(ca).tokenFile(adminToken).build()) {
        client.admin().createTopic("orders", 1);
      }
      try (Client client = Client.builder(address).tls(ca).build()) {
        fails(ErrorReason.ERROR_REASON_CREDENTIALS_MISSING, () -> client.admin().getTopic("orders"));
      }
      try (Client client = Client.builder(address).tls(ca).token(token).build()) {
        client.producer("orders").open().send(ProducerRecord.of("key", "secret")).join();
        fails(ErrorReason.ERROR_REASON_PERMISSION_DENIED, () -> client.admin().deleteTopic("orders"));
      }
      var mutual = Client.builder(address).tls(ca);
      try (Client client = mutual.clientCertificate(folder.resolve("reader.crt"), folder.resolve("reader.key")).build()) {
        equal(read(client.reader("orders")).get(0).valueText(), "secret");
      }
    } finally {
      node.destroyForcibly().waitFor();
    }
  }

  private static Process start(Path folder, String arguments) throws Exception {
    var command = new ArrayList<>(List.of(arguments.split(" ")));
    command.add(0, BINARY);
    var builder = new ProcessBuilder(command).directory(folder.toFile());
    builder.environment().clear();
    return builder.redirectError(ProcessBuilder.Redirect.DISCARD).start();
  }

  private static String run(Path folder, String arguments) throws Exception {
    Process process = start(folder, arguments);
    String output = String.join("\n", process.inputReader().lines().toList());
    equal(process.waitFor(), 0);
    return output;
  }

  private static List<StoredRecord> read(Reader.Builder builder) {
    List<StoredRecord> records = new ArrayList<>();
    try (Reader reader = builder.open()) {
      reader.forEach(records::add);
    }
    return records;
  }

  private static KeldaException fails(ErrorReason reason, Runnable call) {
    try {
      call.run();
    } catch (KeldaException | CompletionException thrown) {
      var error = (KeldaException) (thrown instanceof KeldaException ? thrown : thrown.getCause());
      equal(error.reason(), reason);
      return error;
    }
    throw new AssertionError("no " + reason);
  }

  private static void equal(Object found, Object expected) {
    if (!Objects.equals(found, expected)) {
      throw new AssertionError(found + ", not " + expected);
    }
  }
}
