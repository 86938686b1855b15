package kelda

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// ErrClosed matches the errors of a client, producer or reader that is closed, and those of the records that a close has
// given up.
var ErrClosed = errors.New("kelda: closed")

var errSilence = errors.New("silence")

// Reason says why a broker has refused a call, such as [ErrUnknownTopic]. It is a target for [errors.Is].
type Reason string

// Error returns the name of the reason.
func (r Reason) Error() string { return string(r) }

// Error is a failure of the broker, of the connection or of the client itself.
type Error struct {
	// Code is the gRPC code.
	Code codes.Code
	// Reason is empty unless a broker has given one. A newer broker may give one that has no constant here.
	Reason Reason
	// Message is for people. Programs match on Reason.
	Message string
	// Metadata has the details of the reason, such as "topic".
	Metadata map[string]string
	// Retryable says whether the same call may succeed later. The client has retried already, as far as that was safe.
	Retryable bool
	// RetryAfter is the pause that the broker asks for, or 0.
	RetryAfter time.Duration

	cause error
}

// ErrorFromStatus decodes a status, such as one from a generated stub. It returns nil for nil and for the code OK.
func ErrorFromStatus(encoded *statuspb.Status) error {
	if encoded.GetCode() == int32(codes.OK) {
		return nil
	}
	return fromStatus(encoded)
}

// Error returns the reason, or otherwise the code, and the message.
func (e *Error) Error() string {
	if e.Reason != "" {
		return fmt.Sprintf("kelda: %s: %s", e.Reason, e.Message)
	}
	return fmt.Sprintf("kelda: %s: %s", e.Code, e.Message)
}

// Is reports whether target is the reason of e.
func (e *Error) Is(target error) bool { return e.Reason != "" && target == e.Reason }

// Unwrap returns the error that has led to e, or nil.
func (e *Error) Unwrap() error { return e.cause }

// GRPCStatus lets [status.Code] find the code of e.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

func fromStatus(encoded *statuspb.Status) *Error {
	err := newError(codes.Code(encoded.GetCode()), "%s", encoded.GetMessage())
	for _, detail := range encoded.GetDetails() {
		var info errdetails.ErrorInfo
		var retry errdetails.RetryInfo
		if detail.UnmarshalTo(&info) == nil && info.GetDomain() == "kelda" {
			err.Reason, err.Metadata = Reason(info.GetReason()), info.GetMetadata()
		} else if detail.UnmarshalTo(&retry) == nil {
			err.RetryAfter = max(retry.GetRetryDelay().AsDuration(), 0)
		}
	}
	if err.Reason == ErrInvalidRecord {
		err.cause = &Violation{Field: err.Metadata["field"], Rule: err.Metadata["rule"], Cause: err.Metadata["cause"]}
	}
	if err.Reason == ErrRevisionMismatch {
		err.cause = mismatchOf(err.Metadata)
	}
	reasons := keldav1.ErrorReason(0).Descriptor().Values()
	if known := reasons.ByName(protoreflect.Name("ERROR_REASON_" + err.Reason)); known != nil && known.Number() != 0 {
		options, _ := proto.GetExtension(known.Options(), keldav1.E_Error).(*keldav1.ErrorOptions)
		err.Retryable = options.GetRetryable()
	}
	return err
}

// fromTransport converts an error of gRPC. A broker always gives a reason. Without one, only the text tells a message that gRPC
// itself refuses, and would refuse again, from a broken stream.
func fromTransport(err error) *Error {
	e := fromStatus(status.Convert(err).Proto())
	startsWith := func(prefix string) bool { return strings.HasPrefix(e.Message, prefix) }
	if e.Reason != "" {
		return e
	}
	switch explained := fromProxy(e); {
	case explained != nil:
		return explained
	case startsWith("grpc: error while marshaling"), startsWith("trying to send message larger"), startsWith("header key "),
		startsWith("header list size to send"):
		return invalid("cannot send the request: %s", e.Message)
	case startsWith("grpc: failed to unmarshal"), startsWith("grpc: received message larger"):
		return protocolError(e.Message)
	case e.Code == codes.Unknown, e.Code == codes.Internal, e.Code == codes.Canceled:
		return newError(codes.Unavailable, "the stream broke: %s", e.Message)
	default:
		return e
	}
}

func newError(code codes.Code, format string, args ...any) *Error {
	retryable := code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.ResourceExhausted
	return &Error{Code: code, Message: fmt.Sprintf(format, args...), Retryable: retryable}
}

// because sets the cause of a new error.
func (e *Error) because(cause error) *Error {
	e.cause = cause
	return e
}

// orNil keeps a nil pointer from becoming an error that is not nil.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// blamesNode reports whether another node may do better. One that is cut off knows of no leader while the others have one.
func (e *Error) blamesNode() bool {
	switch e.Reason {
	case ErrNotReady, ErrNoLeader, ErrNoCatalogLeader, ErrChangeUnknown, ErrOutcomeUnknown, ErrAuthUnavailable:
		return true
	default:
		return e.Reason == "" && (e.Code == codes.Unavailable || e.Code == codes.DeadlineExceeded)
	}
}

// hadNoEffect reports whether the call has surely changed nothing. Without a reason, ResourceExhausted may be a reset stream.
func (e *Error) hadNoEffect() bool {
	return e.Reason == ErrNotReady || e.Reason == ErrNoCatalogLeader || e.Reason == ErrAuthUnavailable ||
		e.Reason == ErrTransactionConflict || e.Reason == ErrTransactionAborted ||
		e.Reason != "" && e.Code == codes.ResourceExhausted || e.Code == codes.Unauthenticated
}

func invalid(format string, args ...any) *Error {
	return newError(codes.InvalidArgument, format, args...)
}

func closedError(what string) *Error {
	return newError(codes.Canceled, "the %s is closed", what).because(ErrClosed)
}

func protocolError(detail string) *Error {
	return newError(codes.Internal, "the broker broke the protocol: %s", detail)
}

func ignoredError(feature string) *Error {
	if feature == "schema" {
		feature += "; the topic now exists without it"
	}
	return newError(codes.Unimplemented, "the broker is too old, and has ignored the %s: upgrade all nodes", feature)
}

func timeoutError() *Error {
	return newError(codes.DeadlineExceeded, "%v", context.DeadlineExceeded).because(context.DeadlineExceeded)
}

func silenceError(silence time.Duration) *Error {
	return newError(codes.DeadlineExceeded, "the node sent nothing for %v", silence).because(errSilence)
}

// ending is the cause with which this package ends its own contexts. A bare *Error may be that of another operation, as in
// the context of an errgroup.
type ending struct{ err *Error }

func (e ending) Error() string { return e.err.Error() }

// contextError says why ctx has ended.
func contextError(ctx context.Context) *Error {
	cause := context.Cause(ctx)
	if own, ok := cause.(ending); ok {
		return own.err
	}
	return newError(status.FromContextError(ctx.Err()).Code(), "%v", cause).because(ctx.Err())
}
