package kelda

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// failing returns a broker that answers with these errors, and then with success.
func failing(calls *atomic.Int32, errs ...error) *broker {
	return &broker{call: func(context.Context) error {
		if n := int(calls.Add(1)); n <= len(errs) {
			return errs[n-1]
		}
		return nil
	}}
}

func TestErrorsHaveReasonMetadataAndDelay(t *testing.T) {
	err := ErrorFromStatus(refusal(codes.ResourceExhausted, ErrQuotaExceeded, time.Second).Proto())
	is(t, err, ErrQuotaExceeded)
	equal(t, errors.Is(err, ErrOverloaded), false)
	equal(t, status.Code(err), codes.ResourceExhausted)
	e := err.(*Error)
	equal(t, e.Retryable && e.RetryAfter == time.Second && e.Metadata["topic"] == "t", true)
	equal(t, ErrorFromStatus(nil), nil)
}

func TestAKnownReasonIsRetryableByItsOptionsAndAnUnknownOneByItsCode(t *testing.T) {
	equal(t, fromStatus(refusal(codes.Unavailable, ErrUnknownTopic, 0).Proto()).Retryable, false)
	equal(t, fromStatus(refusal(codes.Aborted, "NEW", 0).Proto()).Retryable, false)
	e := fromStatus(refusal(codes.Unavailable, "NEW", 0).Proto())
	equal(t, e.Retryable && e.Reason == "NEW", true)
}

func TestPausesStayBetweenTheAskedDelayAndTheCeiling(t *testing.T) {
	var b backoff
	for range 100 {
		pause := b.pause(time.Second)
		equal(t, pause >= time.Second && pause < time.Second+backoffMax, true)
	}
}

func TestACallIsRepeatedAfterTheAskedDelay(t *testing.T) {
	var calls atomic.Int32
	client := failing(&calls, refusal(codes.ResourceExhausted, ErrOverloaded, 100*time.Millisecond).Err()).client(t)
	start := time.Now()
	must(client.Admin().GetTopic(t.Context(), "t"))
	equal(t, calls.Load(), 2)
	equal(t, time.Since(start) >= 100*time.Millisecond, true)
}

func TestADelayBeyondTheDeadlineFailsAtOnce(t *testing.T) {
	client := failing(new(atomic.Int32), refusal(codes.ResourceExhausted, ErrQuotaExceeded, time.Hour).Err()).client(t)
	_, err := client.Admin().GetTopic(t.Context(), "t")
	is(t, err, ErrQuotaExceeded)
	equal(t, errors.Is(err, context.DeadlineExceeded), false)
}

func TestATimeoutMatchesThatOfTheContext(t *testing.T) {
	_, err := (&broker{call: hang}).client(t, WithTimeout(20*time.Millisecond)).Admin().GetTopic(t.Context(), "t")
	is(t, err, context.DeadlineExceeded)
	equal(t, status.Code(err), codes.DeadlineExceeded)
}

func TestTheCauseOfAContextIsNotTakenForTheErrorOfTheCall(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(ErrorFromStatus(refusal(codes.NotFound, ErrUnknownTopic, 0).Proto()))
	_, err := (&broker{call: hang}).client(t).Admin().GetTopic(ctx, "t")
	is(t, err, context.Canceled)
	equal(t, errors.Is(err, ErrUnknownTopic), false)
}

func TestAChangeIsRepeatedOnlyIfItHadNoEffect(t *testing.T) {
	var calls atomic.Int32
	b := failing(&calls, refusal(codes.Unavailable, ErrNotReady, 0).Err(), refusal(codes.Unavailable, ErrChangeUnknown, 0).Err())
	is(t, b.client(t).Admin().DeleteTopic(t.Context(), "t"), ErrChangeUnknown)
	equal(t, calls.Load(), 2)
}

func TestCallsSpreadOverTheNodesThatCanServe(t *testing.T) {
	var first, second atomic.Int32
	notReady := &broker{isNotReady: true, call: func(context.Context) error { return refusal(codes.Unavailable, ErrNotReady, 0).Err() }}
	frozen := &broker{isFrozen: true, call: hang}
	client := connect(t, []string{frozen.start(t), "127.0.0.1:1", notReady.start(t), failing(&first).start(t), failing(&second).start(t)})
	for first.Load() < 3 || second.Load() < 3 {
		must(client.Admin().GetTopic(t.Context(), "t"))
	}
}

func TestListsFollowPages(t *testing.T) {
	names := ""
	for topic, err := range (&broker{}).client(t).Admin().ListTopics(t.Context(), "-") {
		names += must(topic, err).Name
	}
	equal(t, names, "--b-c")
}

func TestAPageThatIsFollowedByItselfEndsAList(t *testing.T) {
	var errs []error
	for _, err := range (&broker{}).client(t).Admin().ListTopics(t.Context(), "endless") {
		if errs = append(errs, err); len(errs) > 2 {
			t.Fatal("the list goes on")
		}
	}
	equal(t, status.Code(errs[1]), codes.Internal)
}

func TestARequestThatCannotBeSentIsNotRepeated(t *testing.T) {
	address := []string{neverAcking().withTopic(nil).start(t, grpc.MaxHeaderListSize(16<<10))}
	client := connect(t, address)
	get := func(c *Client, topic string) error {
		_, err := c.Admin().GetTopic(t.Context(), topic)
		return err
	}
	_, producerErr := client.NewProducer(t.Context(), "\xff")
	for _, err := range []error{
		producerErr,
		get(client, "\xff"),
		get(client, strings.Repeat("t", messageBytesMax)),
		get(connect(t, address, WithToken("two\nlines")), "t"),
		get(connect(t, address, WithToken(strings.Repeat("t", 16<<10))), "t"),
	} {
		equal(t, status.Code(err), codes.InvalidArgument)
	}
}

func TestAChangeIsNotRepeatedAfterAResetOfItsStream(t *testing.T) {
	err := failing(new(atomic.Int32), status.Error(codes.ResourceExhausted, "reset")).client(t).Admin().DeleteTopic(t.Context(), "t")
	equal(t, status.Code(err), codes.ResourceExhausted)
}

func TestARefusedTokenIsReplacedOnlyIfItsFileHasChanged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	is(t, os.WriteFile(path, []byte(" old\n"), 0o600), nil)
	seen := make(chan string, 10)
	client := (&broker{call: func(ctx context.Context) error {
		seen <- metadata.ValueFromIncomingContext(ctx, "authorization")[0]
		is(t, os.WriteFile(path, []byte("new"), 0o600), nil)
		return status.Error(codes.Unauthenticated, "expired")
	}}).client(t, WithTokenFile(path))
	equal(t, status.Code(client.Admin().DeleteTopic(t.Context(), "t")), codes.Unauthenticated)
	equal(t, len(seen), 2)
	equal(t, <-seen+", "+<-seen, "Bearer old, Bearer new")
}

// selfSigned returns a certificate for 127.0.0.1 and its key, as PEM.
func selfSigned() []byte {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour)}
	certificate := must(x509.CreateCertificate(rand.Reader, template, template, public, key))
	both := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	return append(both, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))})...)
}

func TestTLSTrustsTheCAFileAndPresentsTheCertificate(t *testing.T) {
	both, path := selfSigned(), filepath.Join(t.TempDir(), "both.pem")
	is(t, os.WriteFile(path, both, 0o600), nil)
	config := &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(both, both))}, ClientAuth: tls.RequireAnyClientCert}
	addresses := []string{failing(new(atomic.Int32)).start(t, grpc.Creds(credentials.NewTLS(config)))}

	must(connect(t, addresses, WithCAFile(path), WithClientCertificate(path, path)).Admin().GetTopic(t.Context(), "t"))
	untrusting := connect(t, addresses, WithClientCertificate(path, path), WithTimeout(200*time.Millisecond))
	_, err := untrusting.Admin().GetTopic(t.Context(), "t")
	equal(t, err != nil, true)
}

func TestCloseEndsACall(t *testing.T) {
	arrived := make(chan struct{})
	client := (&broker{call: func(ctx context.Context) error {
		close(arrived)
		return hang(ctx)
	}}).client(t)
	go func() {
		<-arrived
		client.Close()
	}()
	_, err := client.Admin().GetTopic(t.Context(), "t")
	is(t, err, ErrClosed)
}

func TestAnAddressNeedsAPort(t *testing.T) {
	_, err := NewClient([]string{"127.0.0.1:1", "localhost"})
	equal(t, status.Code(err), codes.InvalidArgument)
}

func TestAnEmptyPathDoesNotTurnTLSOff(t *testing.T) {
	for _, option := range []ClientOption{WithCAFile(""), WithClientCertificate("", "")} {
		client, err := NewClient([]string{"127.0.0.1:1"}, option)
		if err == nil {
			client.Close()
		}
		equal(t, status.Code(err), codes.InvalidArgument)
	}
}

func TestTheTokenReplacesThatOfTheContext(t *testing.T) {
	client := (&broker{call: func(ctx context.Context) error {
		md, _ := metadata.FromIncomingContext(ctx)
		equal(t, fmt.Sprint(md["authorization"], md["other"]), "[Bearer own] [kept]")
		return nil
	}}).client(t, WithToken("own"))
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer foreign", "other", "kept")
	must(client.Admin().GetTopic(ctx, "t"))
}

func TestAStreamWhoseContextEndsWithItsFirstMessageIsNotOpen(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := connect(t, []string{"127.0.0.1:1"}).openStream(ctx, mainLane, func(*route) error {
		cancel()
		return nil
	})
	is(t, err.orNil(), context.Canceled)
}

func TestANodeThatIsNotReadyIsPassedOverAtOnce(t *testing.T) {
	client := connect(t, []string{"127.0.0.1:1"})
	n := client.nodes.all[0]
	n.isReady = true
	r, _ := client.newRoute(t.Context(), n, mainLane)
	r.explain(refusal(codes.NotFound, ErrUnknownTopic, 0).Err())
	equal(t, n.isReady, true)
	r.explain(refusal(codes.Unavailable, ErrNotReady, 0).Err())
	equal(t, n.isReady, false)
}
