package kelda

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// transportSource makes the credentials of connections, and new ones when the files of TLS change.
type transportSource struct {
	base                      *tls.Config
	caFile, certFile, keyFile *string
	// hasVerified is set once the certificate of some node has passed.
	hasVerified atomic.Bool

	mu      sync.Mutex
	current *transport
	readAt  time.Time
}

// transport is one version of the credentials of connections.
type transport struct {
	credentials credentials.TransportCredentials
	files       pemFiles
}

type pemFiles struct{ roots, chain, key string }

// get returns the credentials as of at most ageMax ago. If the files cannot be used, as during their renewal, it returns the
// last credentials with the error.
func (s *transportSource) get(ageMax time.Duration) (*transport, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Until the files have worked, each attempt looks whether somebody has corrected them.
	if time.Since(s.readAt) < ageMax && s.hasVerified.Load() {
		return s.current, nil
	}
	s.readAt = time.Now()
	if s.current != nil && (isPipe(s.caFile) || isPipe(s.certFile) || isPipe(s.keyFile)) {
		return s.current, nil
	}
	files, err := s.read()
	if err != nil || s.current != nil && s.current.files == files {
		return s.current, err
	}
	parsed, err := s.parse(files)
	if err == nil {
		s.current = &transport{credentials: parsed, files: files}
	}
	return s.current, err
}

// hasReplaced reports whether the files have other credentials now than the refused ones.
func (s *transportSource) hasReplaced(refused *transport) bool {
	current, _ := s.get(0)
	return current != refused
}

// isPipe reports whether a second read could find nothing, or wait for ever.
func isPipe(path *string) bool {
	if path == nil {
		return false
	}
	info, err := os.Stat(*path)
	return err == nil && !info.Mode().IsRegular()
}

func (s *transportSource) read() (pemFiles, error) {
	var texts [3]string
	for i, path := range []*string{s.caFile, s.certFile, s.keyFile} {
		if path == nil {
			continue
		}
		content, err := os.ReadFile(*path)
		if err != nil {
			return pemFiles{}, err
		}
		texts[i] = trim(decodeText(content))
	}
	return pemFiles{roots: texts[0], chain: texts[1], key: texts[2]}, nil
}

func (s *transportSource) parse(files pemFiles) (credentials.TransportCredentials, error) {
	config := &tls.Config{}
	if s.base != nil {
		config = s.base.Clone()
	} else if s.caFile == nil && s.certFile == nil {
		return insecure.NewCredentials(), nil
	}
	if s.caFile != nil {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(files.roots)) {
			return nil, fmt.Errorf("%s has no PEM certificate", *s.caFile)
		}
	}
	if s.certFile != nil {
		certificate, err := tls.X509KeyPair([]byte(files.chain), []byte(files.key))
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{certificate}
		// A resumed session would keep the certificate from before a renewal.
		config.ClientSessionCache = nil
	}
	verifyOwn := config.VerifyConnection
	// TLS calls it only after its own verification has passed.
	config.VerifyConnection = func(state tls.ConnectionState) error {
		s.hasVerified.Store(true)
		if verifyOwn == nil {
			return nil
		}
		return verifyOwn(state)
	}
	return credentials.NewTLS(config), nil
}

// isUntrusted reports whether the certificate of a node has failed the verification. gRPC keeps only the text of that error.
func (e *Error) isUntrusted() bool {
	return e.Reason == "" && e.Code == codes.Unavailable && strings.Contains(e.Message, "tls: failed to verify certificate")
}

// distrust returns the error for a client whose nodes are all untrusted, such as n. That is final if the client has never had a
// connection: then its settings are wrong. Later, a CA may be in rotation.
func (c *Client) distrust(n *node, failure *Error) *Error {
	if c.transport.hasVerified.Load() {
		return failure
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// Otherwise gRPC would answer the next call with this failure, and not try again.
	for _, n := range c.nodes.all {
		c.retireAll(n)
	}
	const advice = "check the CA file, and that the certificate names this host"
	message := fmt.Sprintf("the certificate of %s is not trusted: %s; %s", n.address, failure.Message, advice)
	return &Error{Code: codes.Unavailable, Message: message}
}
