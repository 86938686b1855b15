package kelda

import (
	"crypto/tls"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"
)

// ClientOption configures a [Client].
type ClientOption func(*clientConfig)

type clientConfig struct {
	tls *tls.Config
	// Pointers, so that an empty path is an error and does not mean plain text.
	caFile, certFile, keyFile *string
	token, tokenFile          string
	hasToken                  bool
	// timeout is nil unless the program has set it.
	timeout        *time.Duration
	logger         *slog.Logger
	tracerProvider trace.TracerProvider
}

func (c *clientConfig) usesTLS() bool { return c.tls != nil || c.caFile != nil || c.certFile != nil }

// WithTLS turns TLS on. With nil, the client trusts the roots of the system.
func WithTLS(config *tls.Config) ClientOption {
	if config == nil {
		config = &tls.Config{}
	}
	return func(c *clientConfig) { c.tls = config }
}

// WithCAFile turns TLS on, and trusts only the certificates in a PEM file. The file may be renewed, as with
// [WithClientCertificate].
func WithCAFile(path string) ClientOption {
	return func(c *clientConfig) { c.caFile = &path }
}

// WithClientCertificate turns TLS on, and presents the certificate and key of two PEM files. The client reads them again
// when its copy is 2 seconds old, and at once if the certificate is refused. If they have changed, later calls and streams get
// new connections. While a file is broken, or the key does not fit the certificate, the last pair stays.
func WithClientCertificate(certFile, keyFile string) ClientOption {
	return func(c *clientConfig) { c.certFile, c.keyFile = &certFile, &keyFile }
}

// WithToken sends a bearer token with each call. Without TLS, it travels in plain text. White space and a byte order mark
// around it do not count.
func WithToken(token string) ClientOption {
	return func(c *clientConfig) { c.token, c.tokenFile, c.hasToken = trim(token), "", true }
}

// WithTokenFile is like [WithToken], with the trimmed content of a file. The client reads the file again when its copy is
// 2 seconds old, and at once if the token is refused. If the file has changed then, it repeats the call.
func WithTokenFile(path string) ClientOption {
	return func(c *clientConfig) { c.token, c.tokenFile, c.hasToken = "", path, true }
}

// WithTimeout limits all attempts of one call together, and the time in which a reader must get a new stream, or a member
// its first. The default is 1 minute. A context may end them earlier. See also [WithReconnectTimeout].
// The default spares a request or a response that is still moving over a slow link; a timeout that is set does not.
//
// Without this option, a reader with [WithFollow] and [Admin.WatchCluster] have that limit only for their first stream. That
// reader and a [Member] then also wait for a removed grant, and for new credentials in their files.
func WithTimeout(timeout time.Duration) ClientOption {
	return func(c *clientConfig) { c.timeout = &timeout }
}

// WithLogger gets all events, also those that the client deals with by itself, such as a lost stream. By default, warnings and
// errors go to [slog.Default], at most 10 of a kind in 10 seconds. A logger with [slog.DiscardHandler] turns that off.
func WithLogger(logger *slog.Logger) ClientOption {
	return func(c *clientConfig) { c.logger = logger }
}

// WithTracerProvider makes spans with this provider instead of the global one of OpenTelemetry.
func WithTracerProvider(provider trace.TracerProvider) ClientOption {
	return func(c *clientConfig) { c.tracerProvider = provider }
}

func apply[Config any, Option ~func(*Config)](config *Config, options []Option) *Error {
	for i, option := range options {
		if option == nil {
			return invalid("option %d is nil", i+1)
		}
		option(config)
	}
	return nil
}
