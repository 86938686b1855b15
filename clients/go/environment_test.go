package kelda

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestAddressesMayHaveASchemeThatAgreesWithTLS(t *testing.T) {
	for typed, want := range map[string]string{
		"a:1, http://[::1]:2/":   "[a:1 [::1]:2] false",
		"a:1,HTTPS://b:2/":       "[a:1 b:2] true",
		"unix:///run/kelda":      "[unix:///run/kelda] false",
		"http://a:1,https://b:2": "", "grpc://a:1": "", "https://a": "", "https://a:1/path": "", "a:": "",
	} {
		addresses, usesTLS, err := parseAddresses([]string{typed}, false)
		if equal(t, err != nil, want == ""); err == nil {
			equal(t, fmt.Sprint(addresses, usesTLS), want)
		}
	}
	equal(t, status.Code(errorOf(NewClient([]string{"http://a:1"}, WithTLS(nil)))), codes.InvalidArgument)
}

// setEnvironment sets only these of the variables, each given as NAME=value without "KELDA_".
func setEnvironment(t *testing.T, variables ...string) {
	for _, name := range []string{"SERVER", "CA_FILE", "CERT_FILE", "KEY_FILE", "TOKEN", "TOKEN_FILE"} {
		// The first call restores the variable after the test.
		t.Setenv("KELDA_"+name, "")
		is(t, os.Unsetenv("KELDA_"+name), nil)
	}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv("KELDA_"+name, value)
	}
}

func TestOnlyNewClientFromEnvReadsTheEnvironmentAndOptionsWin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	is(t, os.WriteFile(file, []byte("filed"), 0o600), nil)
	settings := func(client *Client, err error) string {
		defer must(client, err).Close()
		return fmt.Sprint(client.servers.Value, " ", client.transport.base != nil, " ", must(client.tokens.get(0)))
	}
	setEnvironment(t, "TOKEN= secret\r\n", "CA_FILE= ")
	equal(t, settings(NewClientFromEnv()), "127.0.0.1:8080 false secret")
	equal(t, settings(NewClient([]string{"a:1"})), "a:1 false ")
	setEnvironment(t, "SERVER=https://a:1, b:2", "TOKEN_FILE="+file)
	equal(t, settings(NewClientFromEnv()), "a:1,b:2 true filed")
	setEnvironment(t, "SERVER=a:1", "TOKEN=secret", "TOKEN_FILE=missing")
	equal(t, settings(NewClientFromEnv(WithToken("own"))), "a:1 false own")
}

func TestAWrongEnvironmentNamesItsVariableAndShowsNoToken(t *testing.T) {
	for _, variables := range [][]string{
		{"SERVER= "}, {"SERVER=a"}, {"CA_FILE=missing"}, {"CA_FILE=" + os.DevNull}, {"KEY_FILE=" + os.DevNull},
		{"TOKEN=secret", "TOKEN_FILE=" + os.DevNull}, {"TOKEN=secret\nsecret"}, {"TOKEN_FILE=secret"},
		{"TOKEN=secret", "SERVER=localhost:1,a:1"},
	} {
		setEnvironment(t, variables...)
		_, err := NewClientFromEnv()
		name, _, _ := strings.Cut(variables[0], "=")
		text := fmt.Sprint(err)
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(text, name) || strings.Contains(text, "secret") {
			t.Errorf("%q: got %v", variables, err)
		}
	}
}
