package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.Limits;
import io.kelda.v1.ProduceAck;
import io.kelda.v1.ProduceHello;
import io.kelda.v1.ProduceResponse;
import io.kelda.v1.ProduceServiceGrpc;
import io.kelda.v1.ProduceStreamRequest;
import io.kelda.v1.ProduceStreamResponse;
import io.kelda.v1.ProduceWelcome;
import io.kelda.v1.RecordViolation;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeMap;
import java.util.UUID;

/**
 * The thread behind a producer: sends what is due, takes acks, and opens a new stream when the old
 * one breaks. It shares only the accumulator, which is also the lock of both sides.
 */
final class Sender implements Runnable {
  private final Log log = new Log(Producer.class);
  private final Nodes nodes;
  private final Accumulator accumulator;
  private final Horizon horizon;
  private final Signal signal;
  private final Compression compression;
  private final long deliveryTimeout;
  private final ProduceHello.Builder hello;
  private final Outbox outbox = new Outbox();
  private final Backoff backoff = new Backoff();

  /** Null while there is nothing to open a stream for. */
  private Call<ProduceStreamRequest, ProduceStreamResponse> call;

  /** 0 until the stream has had its welcome. */
  private int window;

  /** A stream was refused while no record waited, so the next one opens only for a record. */
  private boolean isDormant;

  private long retryAt;

  /** The end of the pause that the broker has asked for. */
  private long askedUntil;

  /** Why the last attempt failed, unless something was acknowledged since. */
  private KeldaException failure;

  private volatile KeldaException stopped;

  /** Opens the first stream, with the retries of a call. */
  Sender(
      Nodes nodes,
      String topic,
      Accumulator accumulator,
      Horizon horizon,
      Compression compression,
      long deliveryTimeout) {
    this.nodes = nodes;
    this.accumulator = accumulator;
    this.horizon = horizon;
    this.signal = new Signal();
    this.compression = compression;
    this.deliveryTimeout = deliveryTimeout;
    this.hello =
        ProduceHello.newBuilder()
            .setTopic(topic)
            .setSessionId(UUID.randomUUID().toString())
            .setWithoutSequences(true)
            .setWithUpdates(true);
    var link = new Link<>(nodes, ProduceServiceGrpc.getProduceStreamMethod(), hello(), signal);
    try {
      welcome(link.await(hello()));
      call = link.call();
    } catch (KeldaException e) {
      link.close();
      throw e;
    }
  }

  /** There is a new batch, or one that is due. */
  void wake() {
    signal.raise();
  }

  /** Why it takes no more records; null while it does. */
  KeldaException stopped() {
    return stopped;
  }

  /** Fails all records that have no result, now and from now on. */
  void stop(KeldaException error) {
    synchronized (accumulator) {
      stopped = stopped == null ? error : stopped;
      accumulator.notifyAll();
    }
    wake();
  }

  @Override
  public void run() {
    try {
      while (stopped == null) {
        step();
        signal.await(wakeAt());
      }
    } catch (KeldaException e) {
      log.error("the producer of {} has stopped: {}", hello.getTopic(), e.toString());
      stop(e);
    } catch (RuntimeException | Error e) {
      stop(new KeldaException(Status.Code.INTERNAL, "the producer has failed: " + e, e));
      throw e;
    } finally {
      leave();
      expire(Clock.NEVER).forEach(batch -> fail(batch, stopped));
    }
  }

  private void step() {
    if (call != null) {
      try {
        for (var answer = call.poll(); answer != null; answer = call == null ? null : call.poll()) {
          take(answer);
        }
      } catch (KeldaException error) {
        if (!call.mayRepeat(error)) {
          if (window > 0 || hasRecords()) {
            throw error;
          }
          // A token, for one, may be good again by the next record.
          isDormant = true;
        }
        pause(error);
      }
    }
    for (Batch batch : expire(Clock.now() - deliveryTimeout)) {
      String message = "no ack within " + deliveryTimeout + " ms; the record may have been written";
      fail(batch, new KeldaException(Status.Code.DEADLINE_EXCEEDED, message, failure));
    }
    if (Clock.now() < askedUntil) {
      expire(askedUntil - deliveryTimeout).forEach(batch -> fail(batch, failure));
    }
    if (outbox.advanceEpoch()) {
      // One pause, however many batches were refused.
      retryAt = Math.max(retryAt, Clock.now() + backoff.next());
      leave();
    }
    // An idle producer needs a stream, too, to hear of new partitions before its next record.
    if (call == null && (!isDormant || hasRecords())) {
      isDormant = false;
      call =
          new Call<>(
              nodes,
              ProduceServiceGrpc.getProduceStreamMethod(),
              hello(),
              signal,
              retryAt,
              Clock.NEVER);
    } else if (window > 0) {
      feed();
    }
  }

  private void take(ProduceStreamResponse answer) {
    if (window == 0) {
      welcome(answer);
      return;
    }
    if (answer.hasUpdate()) {
      update(answer.getUpdate().getLimits(), answer.getUpdate().getPartitionCount());
    }
    if (answer.hasThrottled() || answer.getAck().getThrottledMs() > 0) {
      outbox.renew(Clock.now());
      synchronized (accumulator) {
        accumulator.renew(Clock.now());
      }
    }
    if (answer.hasAck()) {
      ProduceAck ack = answer.getAck();
      Outbox.Entry entry = outbox.find(ack.getCorrelationId());
      if (ack.hasError()) {
        refused(entry, KeldaException.of(ack.getError()), ack.getInvalidRecordsList());
      } else {
        acknowledged(entry, ack.getOk());
      }
    }
  }

  private void welcome(ProduceStreamResponse answer) {
    ProduceWelcome welcome = answer.getWelcome();
    if (welcome.getWindow() < 1 || welcome.getPartitionCount() < 1) {
      throw KeldaException.protocol("a produce stream did not begin with a welcome");
    }
    window = welcome.getWindow();
    hello.setTopicId(welcome.getTopicId());
    update(welcome.getLimits(), welcome.getPartitionCount());
  }

  private void update(Limits limits, int partitionCount) {
    horizon.expire();
    synchronized (accumulator) {
      accumulator.update(limits, partitionCount);
    }
  }

  private void acknowledged(Outbox.Entry entry, ProduceResponse response) {
    if (response.getPartitionsCount() != 1
        || response.getPartitions(0).getPartition() != entry.batch.partition
        || response.getPartitions(0).getRecordCount() != entry.batch.count()) {
      throw KeldaException.protocol("an ack is not about the batch that was sent");
    }
    outbox.acknowledge(entry);
    backoff.reset();
    failure = null;
    entry.batch.succeed(response.getPartitions(0).getBaseOffset());
    resolve(entry.batch);
  }

  private void refused(Outbox.Entry entry, KeldaException error, List<RecordViolation> violations) {
    var named = new TreeMap<Integer, KeldaException>();
    violations.forEach(it -> named.put(it.getRecordIndex(), KeldaException.invalidRecord(it)));
    var errors = named.subMap(0, entry.batch.count());
    if (!errors.isEmpty()) {
      warn(errors.size(), errors.get(errors.firstKey()));
      outbox.removeInvalid(entry, errors, compression);
      if (entry.batch.count() == 0) {
        resolve(entry.batch);
      }
      return;
    }
    Outbox.Refusal refusal = outbox.refuse(entry, error);
    if (refusal == Outbox.Refusal.RESTART) {
      call.blame(error);
      pause(error);
    } else if (refusal == Outbox.Refusal.FAILED) {
      fail(entry.batch, error);
    }
  }

  /** Sends what the window allows. Batches go on filling while they wait for it. */
  private void feed() {
    while (true) {
      for (var append = outbox.next(window); append != null; append = outbox.next(window)) {
        call.send(ProduceStreamRequest.newBuilder().setAppend(append).build());
      }
      call.expectAnswer(outbox.sentCount() > 0);
      Batch batch;
      synchronized (accumulator) {
        batch = outbox.hasRoom(window) ? accumulator.due(Clock.now()) : null;
        if (batch == null) {
          return;
        }
        accumulator.take(batch);
      }
      try {
        outbox.admit(batch, batch.pack(compression));
      } catch (RuntimeException | Error e) {
        fail(batch, new KeldaException(Status.Code.INTERNAL, "cannot pack a batch: " + e, e));
        throw e;
      }
    }
  }

  /** Takes out all batches that have waited since {@code since}, or longer. */
  private List<Batch> expire(long since) {
    var expired = new ArrayList<>(outbox.expire(since));
    if (!expired.isEmpty()) {
      // Their acks may still come, and count against the window until then.
      leave();
    }
    synchronized (accumulator) {
      for (Batch it = accumulator.oldest();
          it != null && it.waitsSince <= since;
          it = accumulator.oldest()) {
        expired.add(accumulator.take(it));
      }
    }
    return expired;
  }

  private long wakeAt() {
    long since = outbox.waitsSince();
    long at = call == null ? Clock.NEVER : call.wakeAt();
    synchronized (accumulator) {
      Batch oldest = accumulator.oldest();
      since = oldest == null ? since : Math.min(since, oldest.waitsSince);
      if (outbox.hasRoom(window)) {
        at = Math.min(at, accumulator.dueAt());
      }
    }
    return since == Clock.NEVER ? at : Math.min(at, since + deliveryTimeout);
  }

  private void pause(KeldaException error) {
    log.debug("the producer of {} needs a new stream: {}", hello.getTopic(), error.toString());
    failure = error;
    askedUntil = Clock.now() + Backoff.asked(error);
    retryAt = Clock.now() + backoff.next(error);
    leave();
  }

  private void leave() {
    if (call != null) {
      call.close();
    }
    call = null;
    window = 0;
    outbox.restart();
  }

  private void fail(Batch batch, KeldaException error) {
    warn(batch.count(), error);
    batch.fail(error);
    resolve(batch);
  }

  private void warn(int count, KeldaException error) {
    log.warn("{} records for {} have failed: {}", count, hello.getTopic(), error.toString());
  }

  /** After the futures are complete, so that they are when a flush returns. */
  private void resolve(Batch batch) {
    synchronized (accumulator) {
      accumulator.resolve(batch);
      accumulator.notifyAll();
    }
  }

  private boolean hasRecords() {
    synchronized (accumulator) {
      return !outbox.isEmpty() || accumulator.oldest() != null;
    }
  }

  private ProduceStreamRequest hello() {
    return ProduceStreamRequest.newBuilder()
        .setHello(hello.setSessionEpoch(outbox.epoch()))
        .build();
  }
}
