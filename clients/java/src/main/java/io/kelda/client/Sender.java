package io.kelda.client;

import io.grpc.Status;
import io.kelda.v1.ErrorReason;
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

  /** The default delivery timeout of a batch begins anew with the ack of an older one. */
  private final boolean isPatient;

  private final ProduceHello.Builder hello;
  private final Outbox outbox = new Outbox();
  private final Backoff backoff = new Backoff();
  private final String sessionPrefix = UUID.randomUUID() + "-";
  private final Outage outage;
  private final Throttling throttling;

  /** Null while there is nothing to open a stream for. */
  private Call<ProduceStreamRequest, ProduceStreamResponse> call;

  /** 0 until the stream has had its welcome. */
  private int window;

  /** The final error of the last stream. While it is set, only a send begins an attempt. */
  private volatile KeldaException refusal;

  /** The attempts that sends have asked for, and that have ended. The accumulator guards both. */
  private long attemptsAsked;

  private long attemptsMade;

  private long retryAt;
  private long welcomedAt;

  /** When an ack has last renewed the delivery timeouts. */
  private volatile long advancedAt;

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
      long deliveryTimeout,
      boolean isPatient) {
    this.isPatient = isPatient;
    this.nodes = nodes;
    this.accumulator = accumulator;
    this.horizon = horizon;
    this.signal = new Signal();
    this.compression = compression;
    this.deliveryTimeout = deliveryTimeout;
    this.outage = new Outage(log, "the producer of " + topic);
    this.throttling = new Throttling(log, topic);
    this.hello =
        ProduceHello.newBuilder().setTopic(topic).setWithoutSequences(true).setWithUpdates(true);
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

  /** Why it takes no records until an attempt gets through; null while it does. */
  KeldaException refusal() {
    return refusal;
  }

  long advancedAt() {
    return advancedAt;
  }

  /** Returns the number of the attempt to wait for. The caller has the lock. */
  long askForAttempt() {
    if (refusal != null) {
      attemptsAsked = attemptsMade + 1;
      wake();
    }
    return attemptsAsked;
  }

  boolean hasMade(long attempt) {
    return attemptsMade >= attempt;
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
        nodes.requireOpen();
        if (call.mayRepeat(error)) {
          noteBreak(error);
          pause(error);
          endAttempt(null);
        } else {
          suspend(error);
        }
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
    if (call == null && (refusal == null || isAsked())) {
      call =
          new Call<>(
              nodes,
              ProduceServiceGrpc.getProduceStreamMethod(),
              hello(),
              signal,
              refusal == null ? retryAt : 0,
              Clock.NEVER);
    } else if (window > 0) {
      feed();
    }
  }

  private void take(ProduceStreamResponse answer) {
    if (window == 0) {
      welcome(answer);
      endAttempt(null);
      if (!hasRecords()) {
        // With records, only an ack shows that the wait is over.
        outage.end();
      }
      return;
    }
    if (answer.hasUpdate()) {
      update(answer.getUpdate().getLimits(), answer.getUpdate().getPartitionCount());
    }
    if (answer.hasThrottled() || answer.getAck().getThrottledMs() > 0) {
      // The message tells no time, and comes about once a second.
      throttling.add(answer.hasThrottled() ? 1_000 : answer.getAck().getThrottledMs());
      renew(0);
    }
    if (answer.hasAck()) {
      ProduceAck ack = answer.getAck();
      Outbox.Entry entry = outbox.find(ack.getCorrelationId());
      if (ack.hasError()) {
        refused(entry, KeldaException.of(ack.getError()), ack.getInvalidRecordsList());
      } else {
        acknowledged(entry, ack.getOk(), ack.getThrottledMs());
      }
    }
  }

  private void welcome(ProduceStreamResponse answer) {
    ProduceWelcome welcome = answer.getWelcome();
    if (welcome.getWindow() < 1 || welcome.getPartitionCount() < 1) {
      throw KeldaException.protocol("a produce stream did not begin with a welcome");
    }
    window = welcome.getWindow();
    welcomedAt = Clock.now();
    synchronized (accumulator) {
      if (hello.getTopicId() != welcome.getTopicId()) {
        accumulator.forgetPartitions();
      }
      update(welcome.getLimits(), welcome.getPartitionCount());
    }
    hello.setTopicId(welcome.getTopicId());
  }

  private void update(Limits limits, int partitionCount) {
    horizon.expire();
    synchronized (accumulator) {
      accumulator.update(limits, partitionCount);
    }
  }

  private void acknowledged(Outbox.Entry entry, ProduceResponse response, long throttled) {
    if (response.getPartitionsCount() != 1
        || response.getPartitions(0).getPartition() != entry.batch.partition
        || response.getPartitions(0).getRecordCount() != entry.batch.count()) {
      throw KeldaException.protocol("an ack is not about the batch that was sent");
    }
    long took = Clock.now() - entry.sentAt - throttled;
    call.uploaded(entry.flyingBytes, took);
    outbox.measure(entry, took);
    outbox.acknowledge(entry);
    // Older batches get no more time, since their partition may be stuck.
    if (isPatient && Clock.now() - entry.batch.bornAt > Window.ACK_TARGET_MS) {
      advancedAt = Clock.now();
      renew(entry.batch.id);
    }
    backoff.reset();
    outage.end();
    failure = null;
    entry.batch.succeed(response.getPartitions(0).getBaseOffset());
    resolve(entry.batch);
  }

  private void renew(long firstId) {
    outbox.renew(firstId, Clock.now());
    synchronized (accumulator) {
      accumulator.renew(firstId, Clock.now());
    }
  }

  /** Learns from a stream that something else than the broker has ended. */
  private void noteBreak(KeldaException error) {
    if (window == 0 || error.reasonText().isPresent()) {
      return;
    }
    if (!hasRecords() && Clock.now() - welcomedAt > Window.ACK_TARGET_MS) {
      // It had no acks to prove itself by. A proxy that cuts idle streams is no outage.
      backoff.reset();
    }
    Outbox.Entry refused = outbox.cut(Proxies.isReset(error));
    if (refused != null) {
      String fact = "a proxy cuts each stream at a batch of " + refused.size() + " bytes";
      fail(refused.batch, Proxies.tooLarge(fact));
    }
  }

  private void refused(Outbox.Entry entry, KeldaException error, List<RecordViolation> violations) {
    if (error.reason() == ErrorReason.ERROR_REASON_UNKNOWN_TOPIC
        || error.reason() == ErrorReason.ERROR_REASON_TOPIC_REPLACED) {
      outbox.discount(entry);
      suspend(error);
      return;
    }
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
    Outbox.Refusal outcome = outbox.refuse(entry, error);
    if (outcome == Outbox.Refusal.RESTART) {
      call.blame(error);
      pause(error);
    } else if (outcome == Outbox.Refusal.FAILED) {
      fail(entry.batch, error);
    }
  }

  /** Sends what the window allows. Batches go on filling while they wait for it. */
  private void feed() {
    while (true) {
      long now = Clock.now();
      for (var append = outbox.next(window, now);
          append != null;
          append = outbox.next(window, now)) {
        call.send(ProduceStreamRequest.newBuilder().setAppend(append).build());
      }
      call.expectAnswer(outbox.sentCount() > 0, outbox.uploadBytes());
      Batch batch;
      synchronized (accumulator) {
        accumulator.fit(outbox.batchBytes());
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
    outage.fail(error, call.waitedSince(error, Clock.now()), Clock.now());
    failure = error;
    askedUntil = Clock.now() + Backoff.asked(error);
    retryAt = Clock.now() + backoff.next(error);
    leave();
  }

  /** Fails all records with a final error of the stream. */
  private void suspend(KeldaException error) {
    leave();
    if (refusal != null) {
      endAttempt(error);
      return;
    }
    log.warn(
        "the producer of {} is refused, and its next send tries again: {}",
        hello.getTopic(),
        error.toString());
    synchronized (accumulator) {
      refusal = error;
      accumulator.notifyAll();
    }
    failure = null;
    askedUntil = 0;
    outbox.endEpoch(error);
    expire(Clock.NEVER).forEach(batch -> fail(batch, error));
  }

  /** Gives the sends that wait for an attempt its refusal, or null. */
  private void endAttempt(KeldaException error) {
    synchronized (accumulator) {
      refusal = error;
      attemptsMade = attemptsAsked;
      accumulator.notifyAll();
    }
  }

  private boolean isAsked() {
    synchronized (accumulator) {
      return attemptsAsked > attemptsMade;
    }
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
    batch.fail(batch.isInDoubt ? error.inDoubt() : error);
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
    var next = hello.clone().setSessionId(sessionPrefix + outbox.session());
    if (refusal != null) {
      // No record is left for the old topic, so a new one of this name will do.
      next.clearTopicId();
    }
    return ProduceStreamRequest.newBuilder().setHello(next.setSessionEpoch(outbox.epoch())).build();
  }
}
