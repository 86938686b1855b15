// Package defaults has the values of the options that a program leaves out. The conformance suite compares them with those of
// the other languages.
package defaults

import "time"

// Each is the default of the option with its name.
const (
	Timeout           = time.Minute
	BatchBytes        = 256 << 10
	BufferBytes       = 32 << 20
	DeliveryTimeout   = 2 * time.Minute
	Concurrency       = 1
	SessionTimeout    = 10 * time.Second
	ProcessingTimeout = 5 * time.Minute
	ExtensionLimit    = time.Hour
)
