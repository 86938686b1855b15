package kelda

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

func TestATokenWithAByteOrderMarkCRLFAndSpacesIsTheCleanOne(t *testing.T) {
	const saved = "\ufeff ab \r\n"
	options := []ClientOption{WithToken(saved)}
	for _, content := range []string{saved, "\xff\xfea\x00b\x00\r\x00\n\x00", "\xfe\xff\x00a\x00b\x00\r\x00\n"} {
		path := filepath.Join(t.TempDir(), "token")
		is(t, os.WriteFile(path, []byte(content), 0o600), nil)
		options = append(options, WithTokenFile(path))
	}
	for _, option := range options {
		seen := make(chan string, 1)
		client := (&broker{call: func(ctx context.Context) error {
			seen <- metadata.ValueFromIncomingContext(ctx, "authorization")[0]
			return nil
		}}).client(t, option)
		must(client.Admin().GetTopic(t.Context(), "t"))
		equal(t, <-seen, "Bearer ab")
	}
}

func TestAListOfServersWithAByteOrderMarkCRLFAndSpacesIsTheCleanOne(t *testing.T) {
	a, b := (&broker{}).start(t), (&broker{}).start(t)
	for _, typed := range [][]string{
		{a + ", " + b + ","},
		{"\ufeff" + a + "\r\n" + b + "\r\n"},
		{"\ufeff" + a + "\r", " " + b + " ", ""},
	} {
		all := connect(t, typed).nodes.all
		equal(t, len(all), 2)
		equal(t, all[0].address+" "+all[1].address, a+" "+b)
	}
	_, err := NewClient([]string{" ,"})
	equal(t, status.Code(err), codes.InvalidArgument)
}
