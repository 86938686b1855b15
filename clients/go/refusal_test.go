package kelda

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

var (
	errDenied  = refusal(codes.PermissionDenied, ErrPermissionDenied, 0).Err()
	errRevoked = refusal(codes.Unauthenticated, ErrCredentialsRevoked, 0).Err()
)

func withRenewableToken(t *testing.T) ClientOption {
	path := filepath.Join(t.TempDir(), "token")
	is(t, os.WriteFile(path, []byte("token"), 0o600), nil)
	return WithTokenFile(path)
}

func TestARunningMemberWaitsForItsGrantAndForANewToken(t *testing.T) {
	logged := captureLog(t)
	client, streams := subscriptions(t, withRenewableToken(t))
	runMember(t, client, ModeQueue, succeed)
	s := await(t, streams).welcome()
	for _, err := range []error{errDenied, errRevoked} {
		refusedAt := time.Now()
		s.end <- err
		s = await(t, streams)
		equal(t, time.Since(refusedAt) >= refusalPause && s.hello.ResumeToken == "token", true)
	}
	equal(t, s.welcome().deliver(0).next(), "ACK")
	for _, part := range []string{`group=g error="kelda: PERMISSION_DENIED`, `group=g error="kelda: CREDENTIALS_REVOKED`, "goes on group=g"} {
		equal(t, logged.count(part), 1)
	}
}

func TestARefusalEndsAMemberThatStartsHasATimeoutOrCannotRenewItsToken(t *testing.T) {
	for _, c := range []struct {
		hasJoined bool
		client    ClientOption
		reconnect time.Duration
		err       error
		want      Reason
	}{
		{false, withRenewableToken(t), 0, errDenied, ErrPermissionDenied},
		{true, WithTimeout(time.Hour), 0, errDenied, ErrPermissionDenied},
		{true, withRenewableToken(t), time.Hour, errDenied, ErrPermissionDenied},
		{true, WithToken("fixed"), 0, errRevoked, ErrCredentialsRevoked},
	} {
		captureLog(t)
		client, streams := subscriptions(t, c.client)
		_, result := runMember(t, client, ModeQueue, succeed, WithReconnectTimeout(c.reconnect))
		s := await(t, streams)
		if c.hasJoined {
			s.welcome()
		}
		s.end <- c.err
		is(t, await(t, result), c.want)
	}
}

func TestAFollowerWaitsForItsGrantButNotForAFixedToken(t *testing.T) {
	logged := captureLog(t)
	var streams atomic.Int32
	client := (&broker{consume: func(request *keldav1.ConsumeRequest, s keldav1.ConsumeService_ConsumeServer) error {
		switch streams.Add(1) {
		case 1:
			_ = s.Send(started(0, 1, 60_000))
			_ = s.Send(batchAt(0, 1))
			return errDenied
		case 2:
			return errDenied
		}
		_ = s.Send(started(request.Partitions[0].Start.GetOffset(), 2, 60_000))
		_ = s.Send(batchAt(0, 2))
		return errRevoked
	}}).client(t, WithToken("fixed"))
	r := must(client.NewReader(t.Context(), "t", WithFollow()))
	for offset := range int64(2) {
		equal(t, must(r.Next(t.Context())).Offset, offset)
	}
	is(t, errorOf(r.Next(t.Context())), ErrCredentialsRevoked)
	equal(t, logged.count(`keeps trying topic=t error="kelda: PERMISSION_DENIED`), 1)
	equal(t, logged.count("goes on topic=t"), 1)
}
