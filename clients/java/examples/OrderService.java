import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.kelda.client.Client;
import io.kelda.client.Member;
import io.kelda.client.Producer;
import io.kelda.client.ProducerRecord;
import io.kelda.client.Receipt;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Map;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/**
 * A service on the JDK's HTTP server. {@code POST /orders} produces its body, and answers when the
 * record is durable. A queue worker ships the orders. SIGTERM ends both gracefully.
 *
 * <p>It takes the broker from KELDA_SERVER and the other variables of Kelda, and its own port from
 * PORT.
 */
public final class OrderService {
  private static final String TOPIC = "java-service-orders";
  private static final int BODY_BYTES_MAX = 64 << 10;

  private OrderService() {}

  public static void main(String[] arguments) throws IOException {
    Map<String, String> env = System.getenv();
    Client client = Client.builderFromEnv().build();
    client.admin().createTopicIfNotExists(TOPIC, 3);
    Producer producer = client.producer(TOPIC).open();

    int port = Integer.parseInt(env.getOrDefault("PORT", "8000"));
    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
    ExecutorService threads = Executors.newFixedThreadPool(16);
    server.setExecutor(threads);
    server.createContext("/orders", exchange -> order(producer, exchange));
    server.start();

    Member worker =
        client
            .member("java-service-shipping", TOPIC)
            .mode(Member.Mode.QUEUE)
            .concurrency(4)
            .start(record -> System.out.println("shipped " + record.valueText()));
    Runtime.getRuntime().addShutdownHook(new Thread(() -> shutDown(server, threads, client)));
    System.out.println("listening on " + server.getAddress().getPort());
    try {
      worker.ended().join();
    } catch (CompletionException e) {
      // Without its worker, the service should be restarted.
      System.err.println("the worker has failed: " + e.getCause());
      System.exit(1);
    }
  }

  private static void order(Producer producer, HttpExchange exchange) throws IOException {
    try (exchange) {
      byte[] body = exchange.getRequestBody().readNBytes(BODY_BYTES_MAX + 1);
      if (!exchange.getRequestMethod().equals("POST")) {
        answer(exchange, 405, "use POST");
      } else if (body.length > BODY_BYTES_MAX) {
        answer(exchange, 413, "the order is too large");
      } else {
        try {
          Receipt receipt = producer.send(ProducerRecord.ofBytes(null, body)).join();
          answer(exchange, 201, "stored at " + receipt.partition() + ":" + receipt.offset());
        } catch (CompletionException e) {
          answer(exchange, 503, e.getCause().getMessage());
        }
      }
    }
  }

  private static void answer(HttpExchange exchange, int status, String text) throws IOException {
    byte[] body = (text + "\n").getBytes(UTF_8);
    exchange.sendResponseHeaders(status, body.length);
    exchange.getResponseBody().write(body);
  }

  /** Requests first, since they produce. The client then waits for its handlers and records. */
  private static void shutDown(HttpServer server, ExecutorService threads, Client client) {
    threads.shutdown();
    try (client) {
      threads.awaitTermination(30, TimeUnit.SECONDS);
      server.stop(0);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
    System.out.println("stopped");
  }
}
