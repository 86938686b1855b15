import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.stream.Collectors;

/** What the Java programs share: the values, and the commands that ../programs.py describes. */
final class Load {
  static final int IN_FLIGHT_BYTES = 4 << 20;
  private static final byte[][] POOL = new byte[1021][1024];

  interface Command {
    List<? extends Number> run(String address, String topic, double amount) throws Exception;
  }

  /** Compares the records that are read with those that were produced, and times them. */
  static final class Check {
    long count;
    private long first;

    void take(byte[] read) {
      if (count == 0) {
        first = System.nanoTime();
      }
      if (!Arrays.equals(read, value(count))) {
        throw new IllegalStateException("record " + count + " differs");
      }
      count++;
    }

    List<Number> result() {
      return List.of(count, since(first));
    }
  }

  static byte[] value(long number) {
    return POOL[(int) (number % POOL.length)];
  }

  static double since(long start) {
    return (System.nanoTime() - start) / 1e9;
  }

  static void serve(Map<String, Command> commands) throws Exception {
    Arrays.stream(POOL).forEach(new Random()::nextBytes);
    for (var input = new Scanner(System.in); input.hasNext(); ) {
      var answer = commands.get(input.next()).run(input.next(), input.next(), Double.parseDouble(input.next()));
      System.out.println(answer.stream().map(String::valueOf).collect(Collectors.joining(" ")));
    }
  }
}
