import io.kelda.client.Appended;
import io.kelda.client.Client;
import io.kelda.client.KeldaException;
import io.kelda.client.KeyCondition;
import io.kelda.client.KeyRecord;
import io.kelda.client.KeyValue;
import io.kelda.client.KeyWatch;
import io.kelda.client.Member;
import io.kelda.client.Output;
import io.kelda.client.ProducerRecord;
import io.kelda.client.Receipt;
import io.kelda.client.Schedules;
import io.kelda.client.StoredRecord;
import io.kelda.client.Table;
import io.kelda.client.Transformer;
import io.kelda.v1.CreateTopicRequest;
import io.kelda.v1.LogRecord;
import io.kelda.v1.PauseScheduleRequest;
import io.kelda.v1.PutScheduleRequest;
import io.kelda.v1.TransactCondition;
import java.time.Duration;
import java.util.List;
import java.util.Objects;

/** A program of the release d052bfb (0.4). It never changes, and must pass with every later library. */
public final class Program {
  private static final String JOBS = "java-release-" + System.currentTimeMillis();
  private static final String USERS = JOBS + "-users";
  private static final String QUEUE = JOBS + "-queue";
  private static final Duration HOUR = Duration.ofHours(1);

  private Program() {}

  public static void main(String[] arguments) throws Exception {
    try (Client client = Client.builderFromEnv().build()) {
      appends(client);
      keys(client);
      transaction(client);
      jobs(client);
      schedules(client.admin().schedules());
      localTable(client);
      client.admin().deleteTopic(JOBS);
      client.admin().deleteTopic(USERS);
    }
    System.out.println("the program of d052bfb has passed");
  }

  private static void appends(Client client) {
    var later = List.of(ProducerRecord.builder().value("later").delay(HOUR).build());
    for (boolean isRepeat : List.of(false, true)) {
      client.admin().createTopicIfNotExists(JOBS, 1);
      Appended done = client.append(JOBS).partition(0).idempotencyKey("once").expectedOffset(0).send(later);
      equal(done, new Appended(List.of(new Receipt(0, 0)), isRepeat));
    }
  }

  private static void keys(Client client) {
    var create = CreateTopicRequest.newBuilder().setName(USERS).setPartitionCount(1);
    create.getConfigBuilder().setCompact(true).setKeyIndex(true);
    client.admin().createTopic(create.build());
    KeyValue users = client.kv(USERS);
    long first = users.put(ProducerRecord.of("ada", "one"), KeyCondition.ifAbsent());
    var two = ProducerRecord.builder().key("ada").value("two").ttl(HOUR).build();
    long second = users.put(two, KeyCondition.ifRevision(first));
    try {
      users.delete("ada", KeyCondition.ifRevision(first));
      throw new AssertionError("an old revision was accepted");
    } catch (KeldaException error) {
      equal(error.revision().orElseThrow(), second);
    }
    KeyRecord entry = users.get("ada").orElseThrow();
    equal(List.of(entry.record().valueText(), entry.revision(), entry.isExpired()), List.of("two", second, false));
    equal(entry.expireTime().isPresent(), true);
    equal(users.list("a").iterator().next().revision(), second);
    equal(users.revisions("ada", first).iterator().next().revision(), second);
    users.delete("ada", KeyCondition.ifPresent());
    equal(users.get("ada").isEmpty(), true);
  }

  private static void transaction(Client client) {
    var end = TransactCondition.newBuilder().setTopic(USERS).setPartition(0).setIfEndOffset(3).build();
    var outputs = List.of(new Output(USERS, ProducerRecord.of("bob", "new")));
    for (boolean isRepeat : List.of(false, true)) {
      Appended done = client.transact().condition(end).idempotencyKey(USERS).send(outputs);
      equal(done, new Appended(List.of(new Receipt(0, 3)), isRepeat));
    }
  }

  private static void jobs(Client client) {
    Member.Mode mode = Member.Mode.parse("queue");
    equal(client.admin().newGroup(QUEUE, JOBS).mode(mode).attemptsMax(50).ifNotExists().create().getCreated(), true);
    for (boolean isNew : List.of(true, false)) {
      equal(client.addJob(JOBS, QUEUE, "mail").send(ProducerRecord.of("job", "now")).getAdded(), isNew);
    }
    Transformer<StoredRecord> copy = (job, context) -> List.of(new Output(USERS, ProducerRecord.of("copy", job.valueText())));
    try (KeyWatch watch = client.kv(USERS).watchPrefix("c")) {
      equal(watch.take(), new KeyWatch.Current());
      Member member = client.member(QUEUE, JOBS).mode(mode).followDeclaredFilter().transform(copy);
      equal(((KeyWatch.Change) watch.take()).entry().record().valueText(), "now");
      member.close();
    }
  }

  private static void schedules(Schedules schedules) {
    var put = PutScheduleRequest.newBuilder().setTopic(JOBS).setName("daily");
    put.getConfigBuilder().setCron("0 0 * * *").setRecord(LogRecord.getDefaultInstance());
    equal(schedules.put(put.build()).getCreated(), true);
    schedules.pause(PauseScheduleRequest.newBuilder().setTopic(JOBS).setName("daily").build());
    equal(schedules.list(JOBS).get(0).getPaused(), true);
    schedules.delete(JOBS, "daily");
  }

  private static void localTable(Client client) {
    try (Table table = client.table(USERS)) {
      table.sync();
      equal(List.of(table.get("bob").orElseThrow().valueText(), table.size(), table.isCurrent()), List.of("new", 2, true));
    }
    client.admin().compactTopic(USERS);
    equal(client.admin().describeTable(USERS).size(), 1);
  }

  private static void equal(Object found, Object expected) {
    if (!Objects.equals(found, expected)) {
      throw new AssertionError(found + ", not " + expected);
    }
  }
}
