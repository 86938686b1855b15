package kelda

import (
	"errors"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
)

// errReset marks a stream that was cut while its connection went on. A broker ends its streams with a reason instead.
var errReset = errors.New("reset")

// gRPC keeps only the text of these errors.
var (
	httpStatus = regexp.MustCompile(`^unexpected HTTP status code received from server: (\d+)`)
	http1Peer  = regexp.MustCompile(`error reading server preface: http2:|missing selected ALPN property|tls: no application protocol`)
)

const bodyLimitAdvice = "raise its limit for requests, such as client_max_body_size of nginx (0 turns it off)"

// fromProxy explains an error without a reason that only a proxy causes. It returns nil for any other.
func fromProxy(e *Error) *Error {
	code := e.Code
	if code == codes.Unknown || code == codes.Internal || code == codes.Canceled {
		code = codes.Unavailable
	}
	if strings.HasPrefix(e.Message, "stream terminated by RST_STREAM") {
		return newError(code, "the stream broke: %s; a proxy may have cut it: check its limits and timeouts, "+
			"such as client_max_body_size and grpc_read_timeout of nginx, or timeout server of HAProxy", e.Message).because(errReset)
	}
	if http1Peer.MatchString(e.Message) {
		return newError(codes.Unavailable, "%s; if a proxy listens there, it must speak HTTP/2: "+
			"set http2 and grpc_pass in nginx, or proto h2 or alpn h2 in HAProxy", e.Message)
	}
	found := httpStatus.FindStringSubmatch(e.Message)
	if found == nil {
		return nil
	}
	advice := "check its routes and access rules, and that it passes gRPC on over HTTP/2, such as with grpc_pass of nginx"
	switch found[1] {
	case "413":
		return tooLargeForProxy("a proxy has refused the request with HTTP 413")
	case "502", "503":
		advice = "check that it reaches a node over HTTP/2, such as with grpc_pass of nginx, or proto h2 on the server line of HAProxy"
	case "408", "504":
		advice = "check that it reaches a node, and its timeouts, such as grpc_read_timeout of nginx, or timeout server of HAProxy"
	}
	return newError(code, "a proxy has answered with HTTP %s: %s", found[1], advice)
}

// tooLargeForProxy is final, since each repeat would be as large.
func tooLargeForProxy(fact string) *Error {
	return &Error{Code: codes.ResourceExhausted, Message: fact + ": " + bodyLimitAdvice}
}
