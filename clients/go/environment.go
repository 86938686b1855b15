package kelda

import (
	"errors"
	"os"
	"slices"
	"strings"
)

const defaultServer = "127.0.0.1:8080"

// NewClientFromEnv is [NewClient] with the settings of the variables that the command line reads:
//
//   - KELDA_SERVER has the addresses, with commas between them. The default is 127.0.0.1:8080.
//   - KELDA_CA_FILE is [WithCAFile], and KELDA_CERT_FILE with KELDA_KEY_FILE is [WithClientCertificate].
//   - KELDA_TOKEN is [WithToken], or KELDA_TOKEN_FILE is [WithTokenFile].
//
// An option wins over its variables. A blank variable counts as unset, but a blank KELDA_SERVER is an error. So is a token of the
// environment that would reach another machine without TLS. All errors have the code InvalidArgument.
func NewClientFromEnv(options ...ClientOption) (*Client, error) {
	var config clientConfig
	if err := apply(&config, options); err != nil {
		return nil, err
	}
	var env environment
	client, err := env.newClient(config)
	if err != nil && len(env.used) > 0 {
		err.Message += " (the environment has " + strings.Join(env.used, ", ") + ")"
	}
	return client, err.orNil()
}

// environment notes the variables that have given a setting, so that an error can name them.
type environment struct{ used []string }

func (e *environment) newClient(config clientConfig) (*Client, *Error) {
	server := e.text("KELDA_SERVER")
	if _, isSet := os.LookupEnv("KELDA_SERVER"); !isSet {
		server = defaultServer
	} else if server == "" {
		return nil, invalid("KELDA_SERVER is blank: set it to host:port, or unset it")
	}
	if err := e.readTLS(&config); err != nil {
		return nil, err
	}
	addresses, usesTLS, err := parseAddresses([]string{server}, config.usesTLS())
	if err != nil {
		return nil, err
	}
	if !config.hasToken {
		if err := e.readToken(&config); err != nil {
			return nil, err
		}
		isExposed := !usesTLS && slices.ContainsFunc(addresses, func(address string) bool { return !isLoopback(address) })
		if isExposed && config.token+config.tokenFile != "" {
			return nil, invalid("a token is not sent to another machine without TLS: set KELDA_CA_FILE, or use https:// addresses")
		}
	}
	return newClient([]string{server}, config)
}

func (e *environment) readTLS(config *clientConfig) (err *Error) {
	if config.caFile == nil && (config.tls == nil || config.tls.RootCAs == nil) {
		if config.caFile, err = e.file("KELDA_CA_FILE"); err != nil {
			return err
		}
	}
	if config.certFile != nil || config.tls != nil && (len(config.tls.Certificates) > 0 || config.tls.GetClientCertificate != nil) {
		return nil
	}
	if config.certFile, err = e.file("KELDA_CERT_FILE"); err != nil {
		return err
	}
	if config.keyFile, err = e.file("KELDA_KEY_FILE"); err != nil {
		return err
	}
	if (config.certFile == nil) != (config.keyFile == nil) {
		return invalid("set both KELDA_CERT_FILE and KELDA_KEY_FILE, or neither")
	}
	return nil
}

func (e *environment) readToken(config *clientConfig) *Error {
	config.token = e.text("KELDA_TOKEN")
	file, err := e.file("KELDA_TOKEN_FILE")
	switch {
	case err != nil:
		return err
	case strings.ContainsFunc(config.token, func(r rune) bool { return r <= ' ' || r > '~' }):
		return invalid("KELDA_TOKEN must have one token, and nothing else")
	case file != nil && config.token != "":
		return invalid("KELDA_TOKEN and KELDA_TOKEN_FILE are both set: unset one of them")
	case file != nil:
		config.tokenFile = *file
	}
	return nil
}

// text is empty for a variable that is unset or blank.
func (e *environment) text(name string) string {
	value := trim(os.Getenv(name))
	if value != "" {
		e.used = append(e.used, name)
	}
	return value
}

// file returns nil for a variable that is unset or blank. Its error does not show the value, which may be a secret by mistake.
func (e *environment) file(name string) (*string, *Error) {
	path := e.text(name)
	if path == "" {
		return nil, nil
	}
	path = fromHome(path)
	if _, err := os.Stat(path); err != nil {
		return nil, invalid("%s must be the path of a file: %v", name, errors.Unwrap(err)).because(errors.Unwrap(err))
	}
	return &path, nil
}

// fromHome expands the home directory, as no shell has done for a file of variables. A file with that very name wins.
func fromHome(path string) string {
	first, rest, _ := strings.Cut(path, "/")
	if _, err := os.Lstat(path); err == nil || !slices.Contains([]string{"~", "$HOME", "${HOME}"}, first) {
		return path
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return path
	}
	return home + "/" + rest
}
