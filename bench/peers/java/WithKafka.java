import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** kafka-clients under load. */
final class WithKafka {
  static List<Number> produce(String address, String topic, double seconds) throws Exception {
    // Its default batches of 16 KiB would leave only 80 KiB in flight. The other clients of Kafka have 1 MB.
    Map<String, Object> config =
        Map.of("bootstrap.servers", address, "batch.size", 1_000_000, "buffer.memory", Load.IN_FLIGHT_BYTES);
    try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
      // The first record waits for the connection and the producer id, and is not timed.
      producer.send(new ProducerRecord<>(topic, Load.value(0))).get();
      var failure = new AtomicReference<Exception>();
      Callback delivered = (metadata, error) -> failure.compareAndSet(null, error);
      long count = 1;
      long start = System.nanoTime();
      while (count % 64 != 0 || Load.since(start) < seconds) {
        producer.send(new ProducerRecord<>(topic, Load.value(count++)), delivered);
      }
      producer.flush();
      if (failure.get() != null) {
        throw failure.get();
      }
      return List.of(count, Load.since(start));
    }
  }

  static List<Number> read(String address, String topic, double count) {
    // The short wait is that of the last fetch, which delays `close`.
    Map<String, Object> config =
        Map.of("bootstrap.servers", address, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 50);
    try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.assign(List.of(new TopicPartition(topic, 0)));
      var check = new Load.Check();
      while (check.count < count) {
        consumer.poll(Duration.ofSeconds(1)).forEach(record -> check.take(record.value()));
      }
      return check.result();
    }
  }

  public static void main(String[] arguments) throws Exception {
    Load.serve(Map.of("produce", WithKafka::produce, "read", WithKafka::read));
  }
}
