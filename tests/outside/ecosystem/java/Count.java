import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.TimeWindows;

/** Counts the values of the topic `words`, in total and by the hour: Count BROKERS STATE_DIRECTORY GUARANTEE. */
final class Count {
  public static void main(String[] arguments) {
    var config = new Properties();
    config.put("bootstrap.servers", arguments[0]);
    config.put("state.dir", arguments[1]);
    config.put("processing.guarantee", arguments[2]);
    config.put("application.id", "count");
    // Streams does not leave its consumer group. A static member need not wait until its old session ends.
    config.put("group.instance.id", "only");
    config.put("commit.interval.ms", 500);
    config.put("repartition.purge.interval.ms", 500);
    config.put("default.key.serde", Serdes.StringSerde.class);
    config.put("default.value.serde", Serdes.StringSerde.class);

    var builder = new StreamsBuilder();
    var words = builder.<String, String>stream("words").groupBy((key, word) -> word, Grouped.as("words"));
    words.count().toStream().mapValues(count -> count.toString()).to("totals");
    // The changelog of a window is both compacted and limited by age.
    words.windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofHours(1), Duration.ofHours(1))).count().toStream()
        .map((word, count) -> KeyValue.pair(word.key() + "@" + word.window().start(), count.toString()))
        .to("hours");

    var streams = new KafkaStreams(builder.build(), config);
    Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
    streams.start();
  }
}
