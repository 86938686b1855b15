package kelda

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
)

func TestOnlyRegularFilesAreReadAgain(t *testing.T) {
	device, first := os.DevNull, &transport{files: pemFiles{roots: "from a pipe"}}
	source := transportSource{caFile: &device, current: first}
	if current, err := source.get(0); current != first || err != nil {
		t.Fatalf("the file was read again: %v", err)
	}
}

func TestAWrongCAIsFinalOnlyAtEveryAddressAndBeforeTheFirstConnection(t *testing.T) {
	right, path := selfSigned(), filepath.Join(t.TempDir(), "ca.crt")
	start := func() string {
		config := &tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(right, right))}}
		return failing(new(atomic.Int32)).start(t, grpc.Creds(credentials.NewTLS(config)))
	}
	for _, addresses := range [][]string{{start()}, {start(), start()}} {
		is(t, os.WriteFile(path, selfSigned(), 0o600), nil)
		client := connect(t, addresses, WithCAFile(path))
		err := errorOf(client.Admin().GetTopic(t.Context(), "t")).(*Error)
		equal(t, err.Code == codes.Unavailable && !err.Retryable && strings.Contains(err.Message, "check the CA file"), true)
		is(t, os.WriteFile(path, right, 0o600), nil)
		must(client.Admin().GetTopic(t.Context(), "t"))
		equal(t, client.distrust(client.nodes.all[0], newError(codes.Unavailable, "later")).Retryable, true)
	}
	is(t, os.WriteFile(path, selfSigned(), 0o600), nil)
	withoutTLS := (&broker{}).start(t)
	_, err := connect(t, []string{start(), withoutTLS}, WithCAFile(path)).nodes.pick(t.Context(), 0)
	equal(t, err.Retryable, true)
}
