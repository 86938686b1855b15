package kelda

import (
	"time"

	"github.com/kelda-io/kelda/clients/go/internal/defaults"
)

// busyLinger is how long a batch waits by default for those of other partitions, so that a slow one does not hold it up.
const busyLinger = 2 * time.Millisecond

// ProducerOption configures a [Producer].
type ProducerOption func(*producerConfig)

type producerConfig struct {
	compression             Compression
	linger, deliveryTimeout time.Duration
	batchBytes, bufferBytes int
	// isEager lets the batches in flight decide the linger.
	isEager bool
	// hasOwnTimeout is set if the program has chosen the delivery timeout.
	hasOwnTimeout bool
}

// WithCompression compresses each batch that gets smaller by it. The default is [CompressionNone].
func WithCompression(compression Compression) ProducerOption {
	return func(c *producerConfig) { c.compression = compression }
}

// WithLinger sets how long a batch that is not full waits for more records. By default it goes at once while fewer than
// 16 records are in flight. Otherwise it waits for the ack of its own partition, and up to 2 ms for those of others.
// Records without a key wait only these 2 ms if the topic has several partitions.
func WithLinger(linger time.Duration) ProducerOption {
	return func(c *producerConfig) { c.linger, c.isEager = linger, false }
}

// WithBatchBytes sets the size of a full batch before compression, within the limit of the topic. A larger record gets a
// batch of its own. The default is 256 KiB.
func WithBatchBytes(bytes int) ProducerOption {
	return func(c *producerConfig) { c.batchBytes = bytes }
}

// WithBufferBytes sets the size of all records without a result at which [Producer.Send] waits. The default is 32 MiB.
func WithBufferBytes(bytes int) ProducerOption {
	return func(c *producerConfig) { c.bufferBytes = bytes }
}

// WithDeliveryTimeout sets how long the producer tries to deliver a batch, from its first record on. The time starts anew
// while a quota delays the producer. The default is 2 minutes, which also start anew with the ack of an older batch: so a backlog
// outlasts a slow link.
func WithDeliveryTimeout(timeout time.Duration) ProducerOption {
	return func(c *producerConfig) { c.deliveryTimeout, c.hasOwnTimeout = timeout, true }
}

func newProducerConfig(options []ProducerOption) (producerConfig, *Error) {
	c := producerConfig{
		compression:     CompressionNone,
		linger:          busyLinger,
		isEager:         true,
		deliveryTimeout: defaults.DeliveryTimeout,
		batchBytes:      defaults.BatchBytes,
		bufferBytes:     defaults.BufferBytes,
	}
	if err := apply(&c, options); err != nil {
		return c, err
	}
	switch {
	case !c.compression.isKnown():
		return c, invalid("compression %d is not known", c.compression)
	case c.batchBytes <= 0 || c.bufferBytes <= 0:
		return c, invalid("batch bytes and buffer bytes must be above 0")
	case c.linger < 0 || c.deliveryTimeout <= c.linger:
		return c, invalid("the linger must be 0 or more, and shorter than the delivery timeout")
	}
	return c, nil
}
