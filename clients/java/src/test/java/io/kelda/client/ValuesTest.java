package io.kelda.client;

import static io.kelda.client.Fixtures.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.grpc.Status;
import io.kelda.v1.Header;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.Test;

class ValuesTest {
  private record Order(String item, int count) {}

  @Test
  void jsonAndProtobufValuesComeBack() {
    var order = new Order("<Amboß>", 2);
    StoredRecord json = stored(ProducerRecord.ofJson("k", order));
    assertEquals("{\"item\":\"<Amboß>\",\"count\":2}", json.valueText());
    assertEquals(order, json.valueJson(Order.class));
    var header = Header.newBuilder().setKey("anvil").build();
    assertEquals(
        header, stored(ProducerRecord.ofProtobuf("k", header)).valueProtobuf(Header.parser()));
    StoredRecord tombstone = stored(ProducerRecord.of("k", null));
    assertNull(tombstone.valueJson(Order.class));
    assertNull(tombstone.valueProtobuf(Header.parser()));
  }

  @Test
  void aValueOfAnotherFormIsAnError() {
    for (String text : List.of("", "anvil", "{item: anvil}", "{} {}", "[]", "{\"count\":1.5}")) {
      assertFails(
          Status.Code.INVALID_ARGUMENT,
          () -> stored(ProducerRecord.of("k", text)).valueJson(Order.class));
    }
    assertFails(
        Status.Code.INVALID_ARGUMENT,
        () -> stored(ProducerRecord.of("k", "{")).valueProtobuf(Header.parser()));
  }

  @Test
  void anObjectThatJsonWouldLoseIsRefused() {
    for (Object value :
        List.of(new Object() {}, Double.NaN, Header.getDefaultInstance(), Optional.of(1))) {
      assertThrows(IllegalArgumentException.class, () -> ProducerRecord.ofJson("k", value));
    }
  }

  private static StoredRecord stored(ProducerRecord record) {
    return new StoredRecord("t", 0, 0, 1, Instant.EPOCH, record.message());
  }
}
