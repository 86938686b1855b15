package io.kelda.client;

import static io.kelda.client.Fixtures.async;
import static io.kelda.client.Fixtures.failure;
import static io.kelda.client.Fixtures.status;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.kelda.v1.ClusterServiceGrpc;
import io.kelda.v1.ClusterUpdate;
import io.kelda.v1.ConsumeResponse;
import io.kelda.v1.ConsumeServiceGrpc;
import io.kelda.v1.ErrorReason;
import io.kelda.v1.GroupServiceGrpc;
import io.kelda.v1.ListTopicsResponse;
import io.kelda.v1.ProduceRequest;
import io.kelda.v1.ProduceServiceGrpc;
import io.kelda.v1.RetryDeadLettersRequest;
import io.kelda.v1.RetryDeadLettersResponse;
import io.kelda.v1.Topic;
import io.kelda.v1.TopicServiceGrpc;
import io.kelda.v1.WatchClusterResponse;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** The public API against a scripted broker. clients/conformance tests it against real ones. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ClientTest {
  @Test
  void aSilentAddressIsPassedOverAndPagesAreFollowed() throws Exception {
    try (var silent = new ServerSocket(0, 9, InetAddress.getByName("127.0.0.1"));
        var broker = new ScriptedBroker<>(TopicServiceGrpc.getListTopicsMethod());
        var client =
            Client.builder("127.0.0.1:" + silent.getLocalPort(), broker.address()).build()) {
      var topics = async(() -> client.admin().listTopics(""));
      var page = ListTopicsResponse.newBuilder().addTopics(Topic.getDefaultInstance());
      var first = broker.accept();
      first.send(page.setNextPageToken("more").build());
      first.finish();
      var second = broker.accept();
      assertEquals("more", second.take().getPageToken());
      second.send(page.clearNextPageToken().build());
      second.finish();
      assertEquals(2, topics.join().size());
    }
  }

  @Test
  void aChangeIsRepeatedOnlyIfItHadNoEffect() throws Exception {
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getCreateTopicMethod());
        var client = Client.builder(broker.address()).build()) {
      var topic = async(() -> client.admin().createTopic("t", 1));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "AUTH_UNAVAILABLE"));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "CHANGE_UNKNOWN"));
      assertEquals(ErrorReason.ERROR_REASON_CHANGE_UNKNOWN, failure(topic).reason());
    }
  }

  @Test
  void aRefusedCallIsRepeatedOnlyWithANewToken(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("token"), "old\n");
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getCreateTopicMethod());
        var client = Client.builder(broker.address()).tokenFile(file).build()) {
      var topic = async(() -> client.admin().createTopic("t", 1));
      var first = broker.accept();
      Files.writeString(file, " new ");
      first.fail(status(Status.Code.UNAUTHENTICATED, ""));
      var second = broker.accept();
      second.fail(status(Status.Code.UNAUTHENTICATED, ""));
      assertEquals(
          List.of("Bearer old", "Bearer new"), List.of(first.authorization, second.authorization));
      assertEquals(Status.Code.UNAUTHENTICATED, failure(topic).code());
    }
  }

  @Test
  void aReaderGivesASilentStreamUpAndItsCloseEndsAWait() throws Exception {
    var started = ConsumeResponse.newBuilder();
    started
        .getStartedBuilder()
        .setTopicId(7)
        .setHeartbeatIntervalMs(1)
        .addPositionsBuilder()
        .setNextOffset(5);
    try (var broker = new ScriptedBroker<>(ConsumeServiceGrpc.getConsumeMethod());
        var client = Client.builder(broker.address()).build()) {
      var opening = async(() -> client.reader("t").follow().open());
      broker.accept().send(started.build());
      Reader reader = opening.join();
      var record = async(reader::take);
      assertEquals(List.of(Progress.startAt(0, 5, 0)), broker.accept().take().getPartitionsList());
      reader.close();
      assertNull(record.join());
    }
  }

  @Test
  void malformedFilesOfTlsAreRefusedAtOnce(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("wrong.pem"), "text");
    assertThrows(UncheckedIOException.class, Client.builder("127.0.0.1:1").tls(file)::build);
    assertThrows(
        UncheckedIOException.class,
        Client.builder("127.0.0.1:1").clientCertificate(file, file)::build);
  }

  @Test
  void anAddressMayBeIpv6() {
    assertDoesNotThrow(() -> Client.builder("[::1]:8080").build().close());
  }

  @Test
  void aPortOutOfRangeIsRefused() {
    assertThrows(IllegalArgumentException.class, () -> Client.builder("127.0.0.1:65536"));
  }

  @Test
  void aUnaryProduceIsRepeatedOnlyWithANewToken(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("token"), "old");
    var method = ProduceServiceGrpc.getProduceMethod();
    try (var broker = new ScriptedBroker<>(method);
        var client = Client.builder(broker.address()).tokenFile(file).build()) {
      var result = async(() -> client.admin().call(method, ProduceRequest.getDefaultInstance()));
      var first = broker.accept();
      Files.writeString(file, "new");
      first.fail(status(Status.Code.UNAUTHENTICATED, ""));
      broker.accept().fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));
      assertEquals(ErrorReason.ERROR_REASON_NOT_READY, failure(result).reason());
    }
  }

  @Test
  void aHostNameMayHaveAnUnderscore() throws Exception {
    try (var broker = new ScriptedBroker<>(TopicServiceGrpc.getListTopicsMethod());
        var client =
            Client.builder(broker.address().replace("127.0.0.1", "compose_kelda_1")).build()) {
      var topics = async(() -> client.admin().listTopics(""));
      var call = broker.accept();
      call.send(ListTopicsResponse.getDefaultInstance());
      call.finish();
      assertEquals(List.of(), topics.join());
    }
  }

  @Test
  void aTimeoutOfZeroIsRefused() {
    var builder = Client.builder("127.0.0.1:1");
    assertThrows(IllegalArgumentException.class, () -> builder.timeout(Duration.ZERO));
  }

  @Test
  void aWatchJoinsThePartsOfAStateAndDropsThoseOfABrokenStream() throws Exception {
    try (var broker = new ScriptedBroker<>(ClusterServiceGrpc.getWatchClusterMethod());
        var client = Client.builder(broker.address()).build()) {
      var told = new ArrayList<WatchClusterResponse>();
      var watching =
          async(() -> {
            client.admin().watchCluster(it -> told.add(it) && !it.hasChange());
            return told;
          });
      var first = broker.accept();
      first.send(state(true, "stale"));
      first.fail(status(Status.Code.UNAVAILABLE, "NOT_READY"));
      var second = broker.accept();
      var change = WatchClusterResponse.newBuilder();
      change.getChangeBuilder().addRemovedTopics("a");
      second.send(state(true, "a"));
      second.send(state(false, "b"));
      second.send(WatchClusterResponse.getDefaultInstance());
      second.send(change.build());
      assertEquals(List.of(state(false, "a", "b"), change.build()), watching.join());
    }
  }

  private static WatchClusterResponse state(boolean hasMore, String... topics) {
    var state = ClusterUpdate.newBuilder().setMore(hasMore);
    List.of(topics).forEach(name -> state.addTopicsBuilder().setName(name));
    return WatchClusterResponse.newBuilder().setState(state).build();
  }

  @Test
  void theStepsOfARetryKeepTheEndAndTheTopicIdOfTheFirst() throws Exception {
    try (var broker = new ScriptedBroker<>(GroupServiceGrpc.getRetryDeadLettersMethod());
        var client = Client.builder(broker.address()).build()) {
      var request = RetryDeadLettersRequest.newBuilder().setGroup("g").build();
      var count = async(() -> client.admin().retryDeadLetters(request));
      var step =
          RetryDeadLettersResponse.newBuilder().setRetriedCount(2).setEndOffset(9).setTopicId(7);
      var first = broker.accept();
      first.send(step.setNextOffset(4).build());
      first.finish();
      var second = broker.accept();
      assertEquals(
          request.toBuilder().setStartOffset(4).setEndOffset(9).setTopicId(7).build(),
          second.take());
      second.send(step.clearNextOffset().build());
      second.finish();
      assertEquals(4, count.join());
    }
  }

  @Test
  void aTestBrokerThatCannotStartSaysWhy() {
    var missing =
        assertThrows(UncheckedIOException.class, () -> TestBroker.start(Path.of("no/kelda")));
    assertTrue(missing.getMessage().contains("TEST_KELDA_BINARY"));
    var ended = assertThrows(UncheckedIOException.class, () -> TestBroker.start(Path.of("false")));
    assertTrue(ended.getMessage().contains("status 1"));
  }
}
