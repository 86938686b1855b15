package collector

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const trusted = "OTEL_EXPORTER_OTLP_CERTIFICATE="

// An identity has the paths of a self-signed certificate and of its key.
type identity struct{ certificate, key string }

func newIdentity(t *testing.T, ip string, changes ...func(*x509.Certificate)) identity {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: rand.Text()},
		IPAddresses: []net.IP{net.ParseIP(ip)},
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(time.Hour),
	}
	for _, change := range changes {
		change(template)
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	write := func(kind string, bytes []byte) string {
		path := filepath.Join(t.TempDir(), "file.pem")
		require.NoError(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: bytes}), 0o600))
		return path
	}
	return identity{write("CERTIFICATE", certificate), write("PRIVATE KEY", private)}
}

// server asks clients for the certificate in the file clients, unless that is empty.
func (i identity) server(clients string) settings {
	return settings{"tls": settings{"cert_file": i.certificate, "key_file": i.key, "client_ca_file": clients}}
}

func TestAnEndpointWithoutASchemeUsesTLSWithTheRootsOfTheSystem(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		own := newIdentity(t, "127.0.0.1")
		c := startCollector(t, protocol, own.server(""))
		startNode(t, protocol, endpoint+c.address, "SSL_CERT_FILE="+own.certificate).waitForExport(c)
	})
}

func TestMutualTLSWorksOnceTheKeyIsThere(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		own, client := newIdentity(t, "127.0.0.1"), newIdentity(t, "127.0.0.1")
		c := startCollector(t, protocol, own.server(client.certificate))
		late := client.key + ".late"
		n := startNode(t, protocol, endpoint+"https://"+c.address, trusted+own.certificate,
			"OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE="+client.certificate, "OTEL_EXPORTER_OTLP_CLIENT_KEY="+late)
		n.waitForLog("cannot read the file that OTEL_EXPORTER_OTLP_CLIENT_KEY names")
		require.NoError(t, os.Rename(client.key, late))
		n.waitForExport(c)
	})
}

func TestACollectorThatIsNotTrustedGetsNothing(t *testing.T) {
	withEachProtocol(t, func(t *testing.T, protocol string) {
		own, other := newIdentity(t, "127.0.0.2"), newIdentity(t, "127.0.0.1")
		c := startCollector(t, protocol, own.server(""))
		for file, reason := range map[string]string{
			other.certificate: "UnknownIssuer",
			own.certificate:   "not valid for name",
			own.key:           "not a PEM file of that kind",
		} {
			startNode(t, protocol, endpoint+"https://"+c.address, trusted+file, "OTEL_EXPORTER_OTLP_INSECURE=true").waitForLog(reason)
		}
		require.Empty(t, c.traces.seen())
	})
}

// `openssl req -x509` makes such certificates.
func TestACAMayServeOnlyIfItIsTrustedAndValid(t *testing.T) {
	t.Parallel()
	asCA := func(it *x509.Certificate) { it.IsCA, it.BasicConstraintsValid = true, true }
	start := func(shown, known identity) (*node, *collector) {
		c := startCollector(t, "grpc", shown.server(""))
		return startNode(t, "grpc", endpoint+"https://"+c.address, trusted+known.certificate), c
	}
	valid, elsewhere := newIdentity(t, "127.0.0.1", asCA), newIdentity(t, "127.0.0.2", asCA)
	expired := newIdentity(t, "127.0.0.1", asCA, func(it *x509.Certificate) { it.NotAfter = it.NotBefore.Add(time.Minute) })
	n, c := start(valid, valid)
	n.waitForExport(c)
	for reason, pair := range map[string][2]identity{
		"invalid peer certificate": {valid, elsewhere},
		"not valid for name":       {elsewhere, elsewhere},
		"certificate expired":      {expired, expired},
	} {
		n, c = start(pair[0], pair[1])
		n.waitForLog(reason)
		require.Empty(t, c.traces.seen())
	}
}
