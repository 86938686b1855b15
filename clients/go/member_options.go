package kelda

import (
	"cmp"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kelda-io/kelda/clients/go/internal/defaults"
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

// ParseMode returns the mode "log", "queue" or "queue_by_key". It takes the spellings of all libraries, of the command line and of
// the protocol, such as "queue-by-key" and "GROUP_MODE_QUEUE". Any other text fails with the code InvalidArgument.
func ParseMode(text string) (Mode, error) {
	switch strings.TrimPrefix(strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(trim(text))), "groupmode") {
	case "log":
		return ModeLog, nil
	case "queue":
		return ModeQueue, nil
	case "queuebykey":
		return ModeQueueByKey, nil
	default:
		return 0, invalid("%q is no mode: use log, queue or queue_by_key", text)
	}
}

const (
	// revokeTimeoutMax is the longest that brokers of every release take.
	revokeTimeoutMax = time.Hour
	// handlerBatchMax is the default window of a queue.
	handlerBatchMax = 10_000
)

// MemberOption configures a [Member]. Lease, attempts and retry delay change the configuration of the whole consumer group,
// unless that has declared them: then its values hold, and the member logs both once. See [Admin.CreateGroup].
type MemberOption func(*memberConfig)

type memberConfig struct {
	hello    *keldav1.SubscribeHello
	limits   session.Limits
	prefetch *int
	onGap    func(Gap)

	extensionLimit     *time.Duration
	reconnectTimeout   time.Duration
	onAssign, onRevoke AssignmentHandler
	// mistake is the first of the options. NewMember cannot fail, so Run returns it.
	mistake *Error
}

// WithConcurrency sets the most handlers that run at a time. The default is 1.
func WithConcurrency(handlers int) MemberOption {
	return func(c *memberConfig) { c.limits.Concurrency = handlers }
}

// WithPrefetch sets how many records may wait for a handler, within 16 MiB. More saves round trips, but in a queue it keeps
// records from idle members. In [ModeLog] the default is 1,000 for each handler, up to 32,000.
//
// In a queue the default follows the speed of the handlers: none at first and for slow ones, otherwise work for 100 ms
// or two round trips, up to 256 records. If the handlers turn slow, the member releases the waiting records.
func WithPrefetch(records int) MemberOption {
	return func(c *memberConfig) { c.prefetch = &records }
}

// WithGroupStart sets where a new consumer group starts. The default is [Earliest].
func WithGroupStart(start Start) MemberOption {
	return func(c *memberConfig) { c.hello.Start = start.position }
}

// WithGroupFilter gives a new consumer group a CEL filter, such as "value.total > 100". If the consumer group exists with another
// filter or with none, the member fails with [ErrGroupMismatch]: change it with [Admin.UpdateGroup]. Filters are compared by meaning.
func WithGroupFilter(filter string) MemberOption {
	return func(c *memberConfig) { c.hello.Filter = filter }
}

// WithFollowDeclaredFilter lets the member join although the consumer group has declared another filter than that of
// [WithGroupFilter]. It logs both once, and gets the records of the declared one. So a filter can change in a rolling deploy.
func WithFollowDeclaredFilter() MemberOption {
	return func(c *memberConfig) { c.hello.FollowDeclaredFilter = true }
}

// WithInstanceID makes the member static: it keeps its partitions for the session timeout after it leaves, so a restart moves
// none. Another member with this id ends this one with [ErrMemberFenced].
func WithInstanceID(id string) MemberOption {
	return func(c *memberConfig) { c.hello.InstanceId = id }
}

// WithSessionTimeout sets how long the member keeps its partitions and leases after its last sign of life: 1 second to
// 1 hour. The default is 10 seconds.
func WithSessionTimeout(timeout time.Duration) MemberOption {
	return func(c *memberConfig) {
		c.hello.SessionTimeoutMs = wholeMilliseconds(c.checked("session timeout", timeout))
	}
}

// WithProcessingTimeout sets how long the member may let records wait without progress until the broker removes it: 1 second
// to 24 hours. The default is 5 minutes. It also sets the defaults of [WithRevokeTimeout] and [WithExtensionLimit].
func WithProcessingTimeout(timeout time.Duration) MemberOption {
	return func(c *memberConfig) {
		c.hello.ProcessingTimeoutMs = wholeMilliseconds(c.checked("processing timeout", timeout))
	}
}

// WithRevokeTimeout sets how long a rebalance in [ModeLog] waits for the running handler of a partition: 100 ms to 24 hours. The
// default is the processing timeout.
func WithRevokeTimeout(timeout time.Duration) MemberOption {
	return func(c *memberConfig) {
		c.hello.RevokeTimeoutMs = wholeMilliseconds(c.checked("revoke timeout", timeout))
	}
}

// WithReconnectTimeout ends a member that has joined, and then gets no new stream for so long, or is refused. With 0, the
// default, it tries for ever.
func WithReconnectTimeout(timeout time.Duration) MemberOption {
	return func(c *memberConfig) { c.reconnectTimeout = c.checked("reconnect timeout", timeout) }
}

// WithExtensionLimit sets how long this member of a queue extends the lease of a running handler. Then the [StopContext] ends,
// and the lease runs out. The default is the value of [WithProcessingTimeout], or without that option 1 hour. 0 means no limit.
func WithExtensionLimit(limit time.Duration) MemberOption {
	return func(c *memberConfig) {
		limit := c.checked("extension limit", limit)
		c.extensionLimit = &limit
	}
}

// WithLease sets the length of a lease in a queue: 100 ms to 12 hours. A new consumer group has 30 seconds. The member extends
// its leases, so a handler may run for longer; see [WithExtensionLimit].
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

// checked notes the mistake of a duration that is negative or lacks its unit, which would pass for 0.
func (c *memberConfig) checked(name string, d time.Duration) time.Duration {
	if d != 0 && d < time.Millisecond {
		c.mistake = cmp.Or(c.mistake, invalid("the %s is %v: give a positive duration with a unit, such as 30*time.Second", name, d))
	}
	return d
}

func newMemberConfig(hello *keldav1.SubscribeHello, options []MemberOption) memberConfig {
	c := memberConfig{hello: hello, limits: session.Limits{Concurrency: defaults.Concurrency, BatchRecords: 1, BufferBytes: 16 << 20}}
	if err := apply(&c, options); err != nil {
		c.mistake = err
	}
	processing := milliseconds(hello.ProcessingTimeoutMs)
	if c.isLog() && hello.RevokeTimeoutMs == 0 && processing <= revokeTimeoutMax {
		// Older brokers take 0 for 30 seconds, newer ones for the processing timeout.
		hello.RevokeTimeoutMs = wholeMilliseconds(cmp.Or(processing, defaults.ProcessingTimeout))
	}
	c.limits.Extension = cmp.Or(processing, defaults.ExtensionLimit)
	if c.extensionLimit != nil {
		c.limits.Extension = *c.extensionLimit
	}
	if c.hasCallbacks() && !c.isLog() {
		c.mistake = invalid("a queue assigns no partitions: leave the assign and revoke handlers out, or use ModeLog")
	}
	return c
}

func (c *memberConfig) isLog() bool { return Mode(c.hello.Mode) == ModeLog }

func (c *memberConfig) hasCallbacks() bool { return c.onAssign != nil || c.onRevoke != nil }

// sessionLimits fills the prefetch in, or returns the mistake of an option.
func (c *memberConfig) sessionLimits() (session.Limits, *Error) {
	limits := c.limits
	mode := Mode(c.hello.Mode)
	if c.prefetch != nil {
		limits.Prefetch = *c.prefetch
	} else if mode == ModeLog {
		// A partition has no other reader, so reading ahead takes nothing from anybody.
		limits.Prefetch = 1000 * min(limits.Concurrency, 32)
	} else {
		limits.IsAdaptive = true
	}
	if limits.Concurrency < 1 || limits.Prefetch < 0 || mode < ModeLog || mode > ModeQueueByKey {
		return limits, invalid("a member needs a mode, a concurrency of 1 or more, and a prefetch of 0 or more")
	}
	// Their sum becomes credit, and must not overflow.
	const limitMax = math.MaxInt32 / 2
	limits.Concurrency, limits.Prefetch = min(limits.Concurrency, limitMax), min(limits.Prefetch, limitMax)
	return limits, c.mistake
}

// wholeMilliseconds does not wrap around, so the broker refuses a duration that is out of its bounds.
func wholeMilliseconds(d time.Duration) int32 {
	return int32(min(max(d.Milliseconds(), math.MinInt32), math.MaxInt32))
}
