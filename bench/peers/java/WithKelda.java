import io.kelda.client.Client;
import io.kelda.client.ProducerRecord;
import io.kelda.client.Receipt;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BiConsumer;

/** Kelda's Java client under load. */
final class WithKelda {
  static List<Number> produce(String address, String topic, double seconds) {
    var failure = new AtomicReference<Throwable>();
    BiConsumer<Receipt, Throwable> delivered = (receipt, error) -> failure.compareAndSet(null, error);
    try (var client = Client.builder(address).build();
        var producer = client.producer(topic).bufferBytes(Load.IN_FLIGHT_BYTES).open()) {
      long count = 0;
      long start = System.nanoTime();
      while (count % 64 != 0 || Load.since(start) < seconds) {
        producer.send(ProducerRecord.ofBytes(null, Load.value(count++))).whenComplete(delivered);
      }
      producer.flush();
      if (failure.get() != null) {
        throw new IllegalStateException(failure.get());
      }
      return List.of(count, Load.since(start));
    }
  }

  static List<Number> read(String address, String topic, double count) {
    try (var client = Client.builder(address).build();
        var reader = client.reader(topic).open()) {
      var check = new Load.Check();
      reader.forEach(record -> check.take(record.value()));
      return check.result();
    }
  }

  static List<Double> latency(String address, String topic, double count) {
    try (var client = Client.builder(address).build();
        var producer = client.producer(topic).open()) {
      var waits = new ArrayList<CompletableFuture<Double>>();
      long start = System.nanoTime();
      for (long number = 0; number < count; number++) {
        LockSupport.parkNanos(start + number * 1_000_000 - System.nanoTime());
        long sent = System.nanoTime();
        waits.add(producer.send(ProducerRecord.ofBytes(null, Load.value(number))).thenApply(it -> Load.since(sent)));
      }
      return waits.stream().map(CompletableFuture::join).toList();
    }
  }

  public static void main(String[] arguments) throws Exception {
    Load.serve(Map.of("produce", WithKelda::produce, "read", WithKelda::read, "latency", WithKelda::latency));
  }
}
