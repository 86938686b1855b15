import io.kelda.client.Client;
import io.kelda.client.Compression;
import io.kelda.client.KeldaException;
import io.kelda.client.Member;
import io.kelda.client.Position;
import io.kelda.client.Producer;
import io.kelda.client.ProducerRecord;
import io.kelda.client.Reader;
import io.kelda.client.Receipt;
import io.kelda.client.RejectException;
import io.kelda.client.StoredRecord;
import io.kelda.v1.ErrorReason;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;

/** Ten tasks with the Java client. It needs zstd-jni, and a broker at KELDA_SERVER. */
public final class Tasks {
  private Tasks() {}

  public static void main(String[] arguments) throws Exception {
    // task: connect
    String server = System.getenv().getOrDefault("KELDA_SERVER", "127.0.0.1:8080");
    Client client = Client.builder(server).build();
    // end task
    try (client) {
      String topic = "java-tasks-" + System.currentTimeMillis();
      createTopic(client, topic);
      produce(client, topic);
      String saved = read(client, topic);
      produceMany(client, topic);
      resume(client, topic, saved);
      logMember(client, topic);
      queueWorker(client, topic);
      errors(client);
    }
  }

  static void createTopic(Client client, String topic) {
    // task: create-topic
    client.admin().createTopic(topic, 3);
    // end task
  }

  static void produce(Client client, String topic) {
    // task: produce
    try (Producer producer = client.producer(topic).open()) {
      Receipt receipt = producer.send(ProducerRecord.of("ada", "one anvil")).join();
      System.out.println("offset " + receipt.offset());
    }
    // end task
  }

  static void produceMany(Client client, String topic) {
    // task: produce-many
    try (Producer producer = client.producer(topic).compression(Compression.ZSTD).open()) {
      var results = new ArrayList<CompletableFuture<Receipt>>();
      for (int i = 0; i < 100; i++) {
        results.add(producer.send(ProducerRecord.of("customer-" + i, "order " + i)));
      }
      producer.flush();
      results.forEach(CompletableFuture::join); // Throws if a record has failed.
    }
    // end task
  }

  static String read(Client client, String topic) {
    // task: read
    try (Reader reader = client.reader(topic).open()) {
      for (StoredRecord record : reader) {
        System.out.println("read " + record.valueText());
      }
      return reader.position().toString();
    }
    // end task
  }

  static void resume(Client client, String topic, String saved) {
    // task: resume
    try (Reader reader = client.reader(topic).from(Position.parse(saved)).follow().open()) {
      StoredRecord record = reader.take(); // Waits for a record.
      System.out.println("resumed with " + record.valueText() + ", now at " + reader.position());
    }
    // end task
  }

  static void logMember(Client client, String topic) throws InterruptedException {
    var done = new CountDownLatch(101);
    // task: log-member
    Member member =
        client
            .member(topic + "-billing", topic)
            .mode(Member.Mode.LOG)
            .start(record -> done.countDown()); // To return commits the record.
    try (member) {
      done.await();
    }
    // end task
    System.out.println("billed 101");
  }

  static void queueWorker(Client client, String topic) throws InterruptedException {
    var done = new CountDownLatch(101);
    // task: queue-worker
    Member worker =
        client
            .member(topic + "-shipping", topic)
            .mode(Member.Mode.QUEUE)
            .concurrency(8)
            .start(record -> {
              done.countDown();
              if (record.valueText().contains("anvil")) {
                throw new RejectException("too heavy"); // Other exceptions mean a retry.
              }
            });
    try (worker) {
      done.await();
    }
    // end task
    System.out.println("shipped or rejected 101");
  }

  static void errors(Client client) {
    // task: errors
    try {
      client.admin().getTopic("java-missing");
    } catch (KeldaException e) {
      if (e.reason() != ErrorReason.ERROR_REASON_UNKNOWN_TOPIC) {
        throw e;
      }
      System.out.println("no topic " + e.metadata().get("topic"));
    }
    // end task
  }

  static Client connectSecurely() {
    // task: tls-and-token
    return Client.builder("kelda.example.com:8080")
        .tls(Path.of("ca.crt"))
        .tokenFile(Path.of("token"))
        .build();
    // end task
  }
}
