package kelda

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/internal/session"
	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// Mode says how the members of a consumer group share records. A consumer group keeps the mode that it was created with.
type Mode int32

// The modes.
const (
	// ModeLog gives each partition to one member, which handles its records in order and commits offsets.
	ModeLog = Mode(keldav1.GroupMode_GROUP_MODE_LOG)
	// ModeQueue gives any record to any member. A failed record comes again, and becomes a dead letter in the end.
	ModeQueue = Mode(keldav1.GroupMode_GROUP_MODE_QUEUE)
	// ModeQueueByKey is like ModeQueue, but the records of one key run one after another, in order.
	ModeQueueByKey = Mode(keldav1.GroupMode_GROUP_MODE_QUEUE_BY_KEY)
)

// MemberOption configures a [Member]. The options for queues change the configuration of the whole consumer group.
type MemberOption func(*memberConfig)

type memberConfig struct {
	hello    *keldav1.SubscribeHello
	limits   session.Limits
	prefetch *int
	onGap    func(Gap)
}

// WithConcurrency sets the most handlers that run at a time. The default is 1.
func WithConcurrency(handlers int) MemberOption {
	return func(c *memberConfig) { c.limits.Concurrency = handlers }
}

// WithPrefetch sets how many records may wait for a handler, within 16 MiB. More saves round trips, but in a queue it keeps
// records from idle members. The default is 0 in a queue, and otherwise 1,000 for each handler, up to 32,000.
func WithPrefetch(records int) MemberOption {
	return func(c *memberConfig) { c.prefetch = &records }
}

// WithGroupStart sets where a new consumer group starts. The default is [Earliest].
func WithGroupStart(start Start) MemberOption {
	return func(c *memberConfig) { c.hello.Start = start.position }
}

// WithInstanceID makes the member static: it keeps its partitions for the session timeout after it leaves, so a restart moves
// none. Another member with this id ends this one with [ErrMemberFenced].
func WithInstanceID(id string) MemberOption {
	return func(c *memberConfig) { c.hello.InstanceId = id }
}

// WithSessionTimeout sets how long the member keeps its partitions and leases after its last sign of life: 1 second to
// 1 hour. The default is 10 seconds.
func WithSessionTimeout(timeout time.Duration) MemberOption {
	return func(c *memberConfig) { c.hello.SessionTimeoutMs = wholeMilliseconds(timeout) }
}

// WithProcessingTimeout sets how long the member may let records wait without progress until the broker removes it: 1 second
// to 24 hours. The default is 5 minutes.
func WithProcessingTimeout(timeout time.Duration) MemberOption {
	return func(c *memberConfig) { c.hello.ProcessingTimeoutMs = wholeMilliseconds(timeout) }
}

// WithLease sets the length of a lease in a queue: 100 ms to 12 hours. A new consumer group has 30 seconds. The member extends
// its leases, so a handler may run for longer.
func WithLease(lease time.Duration) MemberOption {
	return func(c *memberConfig) { c.queue().LeaseMs = proto.Int32(wholeMilliseconds(lease)) }
}

// WithAttemptsMax sets the number of failed deliveries after which a queue makes a dead letter. A new consumer group has 5.
func WithAttemptsMax(attempts int32) MemberOption {
	return func(c *memberConfig) { c.queue().AttemptsMax = proto.Int32(attempts) }
}

// WithRetryDelay sets the delay after the first failed delivery in a queue; it doubles with each further one. A new consumer
// group has 1 second.
func WithRetryDelay(delay time.Duration) MemberOption {
	return func(c *memberConfig) { c.queue().RetryDelayMs = proto.Int32(wholeMilliseconds(delay)) }
}

// WithGapHandler calls onGap when records were deleted before the consumer group had processed them. It must not block.
func WithGapHandler(onGap func(Gap)) MemberOption {
	return func(c *memberConfig) { c.onGap = onGap }
}

func (c *memberConfig) queue() *keldav1.QueueConfig {
	if c.hello.Config == nil {
		c.hello.Config = &keldav1.QueueConfig{}
	}
	return c.hello.Config
}

// sessionLimits fills the defaults in.
func (c *memberConfig) sessionLimits() (session.Limits, *Error) {
	limits := c.limits
	mode := Mode(c.hello.Mode)
	if c.prefetch != nil {
		limits.Prefetch = *c.prefetch
	} else if mode == ModeLog {
		// A partition has no other reader, so reading ahead takes nothing from anybody.
		limits.Prefetch = 1000 * min(limits.Concurrency, 32)
	}
	if limits.Concurrency < 1 || limits.Prefetch < 0 || mode < ModeLog || mode > ModeQueueByKey {
		return limits, invalid("a member needs a mode, a concurrency of 1 or more, and a prefetch of 0 or more")
	}
	// Their sum becomes credit, and must not overflow.
	const limitMax = math.MaxInt32 / 2
	limits.Concurrency, limits.Prefetch = min(limits.Concurrency, limitMax), min(limits.Prefetch, limitMax)
	return limits, nil
}

// wholeMilliseconds does not wrap around, so the broker refuses a duration that is out of its bounds.
func wholeMilliseconds(d time.Duration) int32 {
	return int32(min(max(d.Milliseconds(), math.MinInt32), math.MaxInt32))
}
