import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The driver of kafka-clients. drivers.py describes its commands. */
final class Driver {
  static void produce(Map<String, Object> config, String topic) throws Exception {
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        var input = new BufferedReader(new InputStreamReader(System.in))) {
      var acks = new ArrayList<Future<?>>();
      input.lines().forEach(line -> acks.add(producer.send(new ProducerRecord<>(topic, line, line))));
      for (var ack : acks) {
        ack.get();
      }
    }
  }

  static void consume(Map<String, Object> config, String topic, String group) {
    config.put("group.id", group);
    config.put("auto.offset.reset", "earliest");
    var exitCode = new CompletableFuture<Integer>();
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      Runtime.getRuntime().addShutdownHook(new Thread(() -> {
        consumer.wakeup();
        Runtime.getRuntime().halt(exitCode.join());
      }));
      consumer.subscribe(List.of(topic));
      while (true) {
        consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println(record.value()));
      }
    } catch (WakeupException stopped) {
      exitCode.complete(0);
    } finally {
      exitCode.complete(1);
    }
  }

  public static void main(String[] arguments) throws Exception {
    var config = new HashMap<String, Object>(Map.of("bootstrap.servers", arguments[1]));
    if (System.getenv("SCRAM_USER") != null) {
      config.put("security.protocol", "SASL_SSL");
      config.put("ssl.truststore.type", "PEM");
      config.put("ssl.truststore.location", System.getenv("CA_FILE"));
      config.put("sasl.mechanism", "SCRAM-SHA-512");
      config.put("sasl.jaas.config",
          "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"%s\" password=\"%s\";"
              .formatted(System.getenv("SCRAM_USER"), System.getenv("SCRAM_PASSWORD")));
    }
    if (arguments[0].equals("produce")) {
      produce(config, arguments[2]);
    } else {
      consume(config, arguments[2], arguments[3]);
    }
  }
}
