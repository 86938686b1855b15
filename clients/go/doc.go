// Package kelda is the client of Kelda, a partitioned, replicated log with a gRPC API.
//
// A [Client] holds the connections to a cluster, and makes everything else:
//
//   - A [Producer] appends records to a topic, in batches, in order and without duplicates.
//   - A [Reader] reads a topic from a [Position] that the program keeps.
//   - A [Member] shares the records of a consumer group with other members, and gives them to a [Handler].
//   - [KV] reads, writes and watches the keys of a topic.
//   - A [Table] is a local map that follows a topic.
//   - [Admin] manages topics, consumer groups, quotas and nodes.
//
// All of them retry by themselves, move to another node when theirs fails, and log a warning while they wait.
// [Client.Append] stores records with an idempotency key or an expected offset.
//
// Close the client before the program ends, and check the error: see [Client.Close]. The package keldatest starts a broker for
// tests.
//
// # Errors
//
// A failed operation returns an [*Error]. Match its [Reason] with [errors.Is], and get its code and metadata with
// [errors.As]. If a context has ended the operation, the error also matches that of the context.
//
// # Traces
//
// A producer makes an OpenTelemetry span "send <topic>" for each record, and writes its context to the header
// "traceparent". A member makes a span "process <topic>" below that context. Both pass a trace on without an SDK, too.
//
// # Compatibility
//
// A later version may add fields to any struct, also in keldav1, values to [Reason], [Mode], [Compression] and the enums
// and oneofs of keldav1, and methods to its interfaces. Name the fields in a literal, give a switch a default, and embed
// an interface that you implement.
package kelda
