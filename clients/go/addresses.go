package kelda

import (
	"net"
	"net/netip"
	"strings"
)

// parseAddresses returns the addresses without their schemes, and whether to use TLS. It never drops TLS that options ask for.
func parseAddresses(lists []string, optionsUseTLS bool) (addresses []string, usesTLS bool, err *Error) {
	usesTLS = optionsUseTLS
	var plain string
	for _, entry := range entries(lists) {
		address := entry
		if scheme, rest, _ := strings.Cut(entry, "://"); strings.EqualFold(scheme, "https") {
			address, usesTLS = rest, true
		} else if strings.EqualFold(scheme, "http") {
			address, plain = rest, entry
		}
		address = strings.TrimRight(address, "/")
		_, port, err := net.SplitHostPort(address)
		// gRPC dials a path after "unix:".
		if err != nil || port == "" || strings.Contains(address, "/") && !strings.HasPrefix(address, "unix:") {
			return nil, false, invalid("write the address %q as host:port or https://host:port", entry).because(err)
		}
		addresses = append(addresses, address)
	}
	if len(addresses) == 0 {
		return nil, false, invalid("give at least one address, as host:port")
	}
	if usesTLS && plain != "" {
		return nil, false, invalid("the address %q asks for no TLS, but TLS is on: write it with https://", plain)
	}
	return addresses, usesTLS, nil
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return ip.IsLoopback() || strings.EqualFold(host, "localhost")
}
