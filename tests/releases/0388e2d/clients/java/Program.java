import io.grpc.Status;
import io.kelda.client.Admin;
import io.kelda.client.Batches;
import io.kelda.client.Client;
import io.kelda.client.Compression;
import io.kelda.client.Gap;
import io.kelda.client.Handler;
import io.kelda.client.KeldaException;
import io.kelda.client.Member;
import io.kelda.client.Partitioner;
import io.kelda.client.Position;
import io.kelda.client.Producer;
import io.kelda.client.ProducerRecord;
import io.kelda.client.Reader;
import io.kelda.client.Receipt;
import io.kelda.client.RejectException;
import io.kelda.client.StoredRecord;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.DeadLetter;
import io.kelda.v1.DeleteRecordsRequest;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.FetchOffsetsRequest;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.ListDeadLettersRequest;
import io.kelda.v1.PartitionTrim;
import io.kelda.v1.QuotaKey;
import io.kelda.v1.QuotaKind;
import io.kelda.v1.QuotaScope;
import io.kelda.v1.RedriveDeadLettersRequest;
import io.kelda.v1.TopicServiceGrpc;
import io.kelda.v1.UpdateGroupRequest;
import io.kelda.v1.UpdateTopicRequest;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.TreeMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;

/** A program of the release 0388e2d. It never changes, and must pass with every later library. */
public final class Program {
  private static final String SERVER = System.getenv("KELDA_SERVER");
  private static final String TOPIC = "java-release-" + System.currentTimeMillis();
  private static final Duration MINUTE = Duration.ofMinutes(1);
  private static final List<Compression> COMPRESSIONS =
      List.of(Compression.NONE, Compression.LZ4, Compression.ZSTD, Compression.GZIP);
  private static final byte[] KEY = "otto".getBytes(StandardCharsets.UTF_8);
  // The partition of the key, among three.
  private static final int PARTITION = 2;

  private Program() {}

  public static void main(String[] arguments) throws Exception {
    withoutABroker();
    try (Client client = Client.builder(SERVER).timeout(MINUTE).token("secret").build()) {
      topics(client.admin());
      produce(client);
      Position position = read(client);
      log(client);
      equal(client.admin().purgeDeadLetters(queue(client, Member.Mode.QUEUE_BY_KEY)), 1L);
      resumeAndTrim(client, position, queue(client, Member.Mode.QUEUE));
      cluster(client.admin());
      client.admin().deleteTopic(TOPIC);
    }
    System.out.println("the program of 0388e2d has passed");
  }

  private static String value(int offset) {
    return String.valueOf(offset).repeat(400);
  }

  private static Instant time(int offset) {
    return Instant.ofEpochMilli(1_800_000_000_000L + offset);
  }

  private static void withoutABroker() {
    equal(Partitioner.partition(KEY, 3), PARTITION);
    var records =
        List.of(ProducerRecord.of("k", "v").message(), ProducerRecord.ofBytes(KEY, KEY).message());
    equal(Batches.unpack(Batches.pack(records, Compression.GZIP)), records);
    equal(
        KeldaException.of(com.google.rpc.Status.newBuilder().setCode(14).build()).isRetryable(),
        true);
    equal(new RejectException("no", new Error("cause")).getCause().getMessage(), "cause");
    Path missing = Path.of("missing");
    Client.Builder builder =
        Client.builder(SERVER).tls().tls(missing).clientCertificate(missing, missing);
    failure(RuntimeException.class, () -> builder.tokenFile(missing).build());
  }

  private static void topics(Admin admin) {
    long id = admin.createTopic(TOPIC, 2).getId();
    var update = UpdateTopicRequest.newBuilder().setName(TOPIC).setPartitionCount(3);
    equal(admin.updateTopic(update.build()).getPartitionCount(), 3);
    equal(admin.getTopic(TOPIC).getPartitionsCount(), 3);
    equal(admin.listTopics(TOPIC).get(0).getId(), id);
    var again = CreateTopicRequest.newBuilder().setName(TOPIC).build();
    KeldaException error = failure(KeldaException.class, () -> admin.createTopic(again));
    equal(
        List.of(error.code(), error.reason()),
        List.of(Status.Code.ALREADY_EXISTS, ErrorReason.ERROR_REASON_TOPIC_EXISTS));
    equal(
        List.of(error.reasonText(), error.retryDelay()),
        List.of(Optional.of("TOPIC_EXISTS"), Optional.empty()));
    equal(List.of(error.metadata().get("topic"), error.isRetryable()), List.of(TOPIC, false));
  }

  private static void produce(Client client) {
    for (int offset = 0; offset < COMPRESSIONS.size(); offset++) {
      Producer.Builder builder = client.producer(TOPIC).compression(COMPRESSIONS.get(offset));
      builder.linger(Duration.ZERO).batchBytes(4096).bufferBytes(1 << 20).deliveryTimeout(MINUTE);
      Producer producer = builder.open();
      ProducerRecord.Builder record = ProducerRecord.builder().key(KEY).value(value(offset));
      var result = producer.send(record.header("h", KEY).timestamp(time(offset)).build());
      producer.flush();
      Receipt receipt = result.join();
      equal(new Receipt(receipt.partition(), receipt.offset()), new Receipt(PARTITION, offset));
      producer.close(MINUTE);
    }
  }

  private static List<Long> offsets(Reader.Builder builder) {
    var found = new ArrayList<Long>();
    try (Reader reader = builder.open()) {
      reader.forEach(record -> found.add(record.offset()));
      equal(reader.hasEnded(), true);
    }
    return found;
  }

  private static Position read(Client client) {
    equal(offsets(client.reader(TOPIC).fromOffset(0)), List.of(0L, 1L, 2L, 3L));
    equal(offsets(client.reader(TOPIC).fromTimestamp(time(3))), List.of(3L));
    equal(offsets(client.reader(TOPIC).fromLatest()), List.of());
    try (Reader reader = client.reader(TOPIC).open()) {
      for (int offset = 0; offset < 4; offset++) {
        StoredRecord it = reader.take();
        equal(
            it,
            new StoredRecord(TOPIC, PARTITION, offset, it.attempt(), time(offset), it.message()));
        equal(
            List.of(it.topic(), it.partition(), it.timestamp()),
            List.of(TOPIC, PARTITION, time(offset)));
        equal(
            List.of(it.keyText(), it.valueText(), it.headers().get(0).getKey()),
            List.of("otto", value(offset), "h"));
        equal(List.of(it.key().length, it.value().length), List.of(4, 400));
      }
      Position position = Position.parse(reader.position().toString());
      equal(position, new Position(position.topicId(), new TreeMap<>(Map.of(0, 0L, 1, 0L, 2, 4L))));
      equal(position.offsets().get(PARTITION), 4L);
      return position;
    }
  }

  /**
   * Runs a member until its handler has had so many records, and returns their offsets and
   * attempts.
   */
  private static List<String> handle(Member.Builder builder, int count, Handler handler)
      throws InterruptedException {
    var seen = new CopyOnWriteArrayList<String>();
    var done = new CountDownLatch(count);
    Handler counting =
        record -> {
          seen.add(record.offset() + "/" + record.attempt());
          done.countDown();
          handler.handle(record);
        };
    try (Member member = builder.start(counting)) {
      done.await();
      member.stop();
      member.ended().join();
    }
    return seen.stream().sorted().toList();
  }

  private static void log(Client client) throws InterruptedException {
    Admin admin = client.admin();
    String group = TOPIC + "-log";
    equal(handle(client.member(group, TOPIC).mode(Member.Mode.LOG), 4, record -> {}).size(), 4);
    var request = FetchOffsetsRequest.newBuilder().setGroup(group).build();
    var offsets = admin.call(GroupServiceGrpc.getFetchOffsetsMethod(), request).getOffsetsList();
    equal(offsets.stream().anyMatch(it -> it.getOffset() == 4), true);
    equal(admin.listGroups(group).size(), 1);
    admin.deleteGroup(group);
    equal(admin.listGroups(group), List.of());
    equal(
        handle(client.member(group, TOPIC).mode(Member.Mode.LOG).fromLatest(), 0, record -> {}),
        List.of());
  }

  private static String queue(Client client, Member.Mode mode) throws InterruptedException {
    Admin admin = client.admin();
    String group = TOPIC + "-" + mode;
    Member.Builder builder =
        client.member(group, TOPIC).mode(mode).concurrency(2).instanceId("worker");
    builder
        .sessionTimeout(MINUTE)
        .processingTimeout(MINUTE.multipliedBy(2))
        .lease(MINUTE)
        .attemptsMax(3);
    var gaps = new CopyOnWriteArrayList<Gap>();
    builder.retryDelay(Duration.ofMillis(10)).onGap(gaps::add);
    Handler handler =
        record -> {
          if (record.offset() == 1) {
            throw new RejectException("unwanted");
          } else if (record.offset() == 2 && record.attempt() == 1) {
            throw new Exception("a planned failure");
          }
        };
    equal(handle(builder, 5, handler), List.of("0/1", "1/1", "2/1", "2/2", "3/1"));
    equal(gaps, List.of());
    equal(admin.describeGroup(group).getGroup().getConfig().getAttemptsMax(), 3);
    var letters = new ArrayList<DeadLetter>();
    while (letters.isEmpty()) {
      Thread.sleep(20);
      admin.listDeadLetters(
          ListDeadLettersRequest.newBuilder().setGroup(group).build(), letters::add);
    }
    DeadLetter letter = admin.peekDeadLetter(group, letters.get(0).getOffset());
    equal(
        List.of(letter.getSourceOffset(), letter.getRecord().getValue().toStringUtf8()),
        List.of(1L, value(1)));
    equal(
        admin
            .updateGroup(UpdateGroupRequest.newBuilder().setGroup(group).setPaused(true).build())
            .getPaused(),
        true);
    return group;
  }

  private static void resumeAndTrim(Client client, Position position, String group) {
    try (Reader reader = client.reader(TOPIC).from(position).follow().open();
        Producer producer = client.producer(TOPIC).open()) {
      equal(
          client
              .admin()
              .redriveDeadLetters(RedriveDeadLettersRequest.newBuilder().setGroup(group).build()),
          1L);
      equal(reader.poll(MINUTE).valueText(), value(1));
      var later = ProducerRecord.builder().key("k").value(KEY).partition(0);
      ProducerRecord record =
          later.deliverAt(Instant.now().plus(MINUTE)).ttl(Duration.ofHours(1)).build();
      equal(record.partition(), OptionalInt.of(0));
      equal(producer.send(record).join(), new Receipt(0, 0));
      equal(reader.take().message().getTtlMs(), 3_600_000L);
    }
    var trim = PartitionTrim.newBuilder().setPartition(PARTITION).setBeforeOffset(4);
    var request = DeleteRecordsRequest.newBuilder().setTopic(TOPIC).addPartitions(trim).build();
    client.admin().call(TopicServiceGrpc.getDeleteRecordsMethod(), request);
    var gaps = new ArrayList<Gap>();
    var before = new Position(position.topicId(), new TreeMap<>(Map.of(0, 1L, 1, 0L, 2, 1L)));
    equal(offsets(client.reader(TOPIC).from(before).skipGaps(gaps::add)), List.of(4L));
    equal(gaps, List.of(new Gap(TOPIC, PARTITION, 1, 4)));
    Gap gap = gaps.get(0);
    equal(
        List.of(gap.topic(), gap.partition(), gap.fromOffset(), gap.toOffset()),
        List.of(TOPIC, PARTITION, 1L, 4L));
  }

  private static void cluster(Admin admin) {
    long id = admin.getStatus().getNode().getId();
    equal(admin.listNodes().get(0).getId(), id);
    var watched = new ArrayList<Long>();
    admin.watchCluster(event -> !watched.add(event.getState().getNodes(0).getId()));
    equal(watched, List.of(id));
    var builder = QuotaKey.newBuilder().setScope(QuotaScope.QUOTA_SCOPE_TOPIC).setName(TOPIC);
    QuotaKey key = builder.setKind(QuotaKind.QUOTA_KIND_BYTES_IN).build();
    admin.setQuota(key, 1 << 30);
    equal(admin.listQuotas().stream().anyMatch(it -> it.getQuota().getKey().equals(key)), true);
    admin.deleteQuota(key);
  }

  private static <T extends RuntimeException> T failure(Class<T> kind, Runnable action) {
    try {
      action.run();
    } catch (RuntimeException e) {
      return kind.cast(e);
    }
    throw new AssertionError("it did not fail");
  }

  private static void equal(Object got, Object want) {
    if (!Objects.equals(got, want)) {
      throw new AssertionError("got " + got + ", want " + want);
    }
  }
}
