package kelda

import (
	"time"

	"google.golang.org/grpc/codes"
)

// refusalPause is the shortest pause of a member or a reader that waits for a grant or for new credentials.
const refusalPause = time.Second

// isRefusal reports whether the broker has refused the credentials, or found a grant missing.
func (e *Error) isRefusal() bool {
	return e.Code == codes.PermissionDenied || e.Code == codes.Unauthenticated
}

// isAwaitedRefusal tells a result of outlast from the refusal of a token that is renewed already.
func (e *Error) isAwaitedRefusal() bool { return e.isRefusal() && e.RetryAfter >= refusalPause }

// outlast makes an outage of a refusal that can end while the program runs: a grant can come back, and files can get new
// credentials. It returns any other error, and nil, as it is.
func (c *Client) outlast(err *Error) *Error {
	if err == nil || err.Retryable || !err.isRefusal() {
		return err
	}
	if err.Code == codes.Unauthenticated && c.tokens.path == "" && c.transport.certFile == nil {
		return err
	}
	outage := *err
	outage.Retryable, outage.RetryAfter = true, max(err.RetryAfter, refusalPause)
	return &outage
}
