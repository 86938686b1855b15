package kelda

import (
	"context"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
)

// fileAgeMax is the age at which a call reads the files of the token and of TLS again.
const fileAgeMax = 2 * time.Second

// tokenSource has a fixed token, one from a file, or none.
type tokenSource struct {
	path string

	mu sync.Mutex
	// A pointer, so that fmt does not show it when a program prints its client.
	token  *string
	readAt time.Time
}

// get returns the token as of at most ageMax ago. If the file cannot be read, as during its renewal, it returns the last
// token with the error.
func (s *tokenSource) get(ageMax time.Duration) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.path == "" || time.Since(s.readAt) < ageMax {
		return *s.token, nil
	}
	content, err := os.ReadFile(s.path)
	if token := trim(decodeText(content)); err == nil && token != "" {
		s.token, s.readAt = &token, time.Now()
	}
	return *s.token, err
}

// authorize puts the token into the metadata of ctx, in place of one for another service, and returns it, too.
func (s *tokenSource) authorize(ctx context.Context) (context.Context, string) {
	token, _ := s.get(fileAgeMax)
	if token == "" {
		return ctx, ""
	}
	md, ok := metadata.FromOutgoingContext(ctx)
	if !ok {
		md = metadata.MD{}
	}
	md.Set("authorization", "Bearer "+token)
	return metadata.NewOutgoingContext(ctx, md), token
}

// hasReplaced reports whether the file has another token now than the refused one.
func (s *tokenSource) hasReplaced(refused string) bool {
	token, _ := s.get(0)
	return token != refused
}
