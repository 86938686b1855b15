package kelda

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
)

func TestANodeThatCannotAuthenticateIsBlamedAndTheChangeRepeated(t *testing.T) {
	stale := refusal(codes.Unavailable, ErrAuthUnavailable, 0)
	equal(t, fromStatus(stale.Proto()).blamesNode(), true)
	is(t, failing(new(atomic.Int32), stale.Err()).client(t).Admin().DeleteTopic(t.Context(), "t"), nil)
}

func TestNeitherAClientNorItsErrorShowsTheToken(t *testing.T) {
	client := failing(new(atomic.Int32)).client(t, WithToken("hush\nhush"))
	for _, verb := range []string{"%+v", "%#v", "%s"} {
		equal(t, strings.Contains(fmt.Sprintf(verb, client), "hush"), false)
	}
	equal(t, strings.Contains(client.Admin().DeleteTopic(t.Context(), "t").Error(), "hush"), false)
}
