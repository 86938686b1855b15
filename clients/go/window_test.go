package kelda

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
)

// backlog returns an outbox with full batches of 128 KiB for partition 0.
func backlog(batches int) *outbox {
	o := newOutbox()
	o.bufferBytes = 1 << 30
	record := &Record{Value: make([]byte, 128<<10)}
	for range batches {
		o.add(0, record, recordSize(record), t0)
	}
	return o
}

// round sends all that may go, and takes its acks after some time. It returns the number of batches.
func (o *outbox) round(now time.Time, took time.Duration) int {
	count := len(strings.Fields(o.sent(now)))
	for range count {
		o.measure(stored(o.flying[0].correlationID, 0, 1, 0), now.Add(took))
		o.accept(o.flying[0])
	}
	return count
}

func TestAProducerKeepsAsMuchInFlightAsTheLinkCarries(t *testing.T) {
	o := backlog(200)
	equal(t, o.round(t0, 8*time.Second), 2)
	equal(t, o.round(t0, 4*time.Second), 1)
	for range 10 {
		o.round(t0, time.Millisecond)
	}
	equal(t, o.round(t0, time.Millisecond), recentSequences)
}

func TestAfterACutAProducerSendsLessUntilAStreamHasOutlivedTheLimitOfAProxy(t *testing.T) {
	o := backlog(100)
	o.link.bytes = flyingBytesMax
	o.sent(t0)
	o.cut(newError(codes.Unavailable, "cut"))
	o.restart()
	for range 7 {
		equal(t, o.sent(t0) != "", true)
		equal(t, o.unacked, 1)
		o.measure(stored(o.flying[0].correlationID, 0, 1, 0), t0)
		o.accept(o.flying[0])
	}
	o.round(t0, 0)
	equal(t, o.round(t0, 0), 2)
}

func TestABatchAtWhichEachStreamIsResetFailsAndNamesTheProxy(t *testing.T) {
	o := backlog(2)
	first, second := o.waiting[0], o.waiting[1]
	for range resetsMax + 1 {
		equal(t, first.err, nil)
		o.sent(t0)
		o.cut(newError(codes.Unavailable, "cut").because(errReset))
		o.restart()
	}
	equal(t, strings.Contains(first.err.Message, "client_max_body_size"), true)
	equal(t, second.err, nil)
}

func TestTheAckOfAnOlderBatchRenewsOnlyTheDefaultDeliveryTimeout(t *testing.T) {
	for _, isPatient := range []bool{true, false} {
		o := backlog(3)
		o.isPatient = isPatient
		stuck, acked, behind := o.waiting[0], o.waiting[1], o.waiting[2]
		o.sent(t0)
		o.measure(stored(acked.correlationID, 0, 1, 0), t0.Add(50*time.Second))
		o.accept(acked)
		o.expire(t0.Add(time.Minute), timeoutError())
		equal(t, stuck.err != nil, true)
		equal(t, behind.err == nil, isPatient)
	}
}
