package kubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// controlPlane is etcd, the API server and the controller manager, on a loopback address of this run.
type controlPlane struct {
	home, url, token string
	client           *http.Client
}

func startControlPlane(t *testing.T) *controlPlane {
	host := address(100)
	c := &controlPlane{home: t.TempDir(), url: "https://" + host + ":16443", token: rand.Text()}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	keyFile := c.write(t, "accounts.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	tokens := c.write(t, "tokens", c.token+",admin,admin,system:masters\n")
	config := c.write(t, "config", fmt.Sprintf(`
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: %q, certificate-authority: apiserver.crt}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test}}]`, c.url, c.token))

	etcd := "http://" + host + ":12379"
	spawn(t, c.command(t.Context(), "etcd", "--data-dir="+filepath.Join(c.home, "etcd"), "--unsafe-no-fsync",
		"--listen-client-urls="+etcd, "--advertise-client-urls="+etcd, "--listen-peer-urls=http://"+host+":12380"))
	waitFor(t, func() error { return get(host+":12379/health", host) })
	spawn(t, c.command(t.Context(), "kube-apiserver", "--etcd-servers="+etcd, "--cert-dir="+c.home, "--token-auth-file="+tokens,
		"--bind-address="+host, "--advertise-address="+host, "--secure-port=16443", "--endpoint-reconciler-type=none",
		"--service-cluster-ip-range=127.96.0.0/24", "--disable-admission-plugins=ServiceAccount", "--authorization-mode=RBAC",
		"--service-account-issuer="+c.url, "--service-account-key-file="+keyFile, "--service-account-signing-key-file="+keyFile))
	waitFor(t, c.connect)
	spawn(t, c.command(t.Context(), "kube-controller-manager", "--kubeconfig="+config, "--controllers=statefulset,disruption",
		"--secure-port=0", "--leader-elect=false"))
	return c
}

func (c *controlPlane) write(t *testing.T, name, text string) string {
	path := filepath.Join(c.home, name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (c *controlPlane) connect() error {
	certificates, err := os.ReadFile(filepath.Join(c.home, "apiserver.crt"))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificates)
	c.client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	return c.call(http.MethodGet, "/readyz", "", nil)
}

// command leaves out the user's environment, so that no program can reach a cluster of theirs.
func (c *controlPlane) command(ctx context.Context, program string, arguments ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, program, arguments...)
	command.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.home, "KUBECONFIG=" + filepath.Join(c.home, "config")}
	return command
}

func (c *controlPlane) run(t *testing.T, program string, arguments ...string) string {
	t.Helper()
	return output(t, c.command(t.Context(), program, arguments...))
}

// call sends JSON to the API server, and decodes the response into result unless that is nil.
func (c *controlPlane) call(method, path, body string, result any) error {
	request, err := http.NewRequest(method, c.url+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// process runs until its test ends.
type process struct {
	*exec.Cmd
	logFile string
}

func spawn(t *testing.T, command *exec.Cmd) *process {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	defer log.Close()
	command.Stdout, command.Stderr = log, log
	if command.SysProcAttr == nil {
		command.SysProcAttr = &syscall.SysProcAttr{}
	}
	// A test that times out runs no cleanup.
	command.SysProcAttr.Pdeathsig = syscall.SIGKILL
	must(t, command.Start())
	p := &process{command, log.Name()}
	t.Cleanup(func() {
		if end := command.Wait(); t.Failed() {
			text := p.log(t)
			t.Logf("%s: %v\n%s", command.Path, end, text[max(0, len(text)-3000):])
		}
	})
	return p
}

func (p *process) log(t *testing.T) string {
	text, err := os.ReadFile(p.logFile)
	must(t, err)
	return string(text)
}

func (p *process) says(t *testing.T, text string) {
	t.Helper()
	waitFor(t, func() error { return expect(strings.Contains(p.log(t), text), "%s has not said %q", p.Path, text) })
}

func output(t *testing.T, command *exec.Cmd) string {
	t.Helper()
	var problems bytes.Buffer
	command.Stderr = &problems
	text, err := command.Output()
	must(t, expect(err == nil, "%s: %v\n%s%s", command, err, text, &problems))
	return string(text)
}

func fails(t *testing.T, command *exec.Cmd, message string) {
	t.Helper()
	text, err := command.CombinedOutput()
	must(t, expect(err != nil && strings.Contains(string(text), message), "%s should fail with %q: %v\n%s", command, message, err, text))
}

func expect(holds bool, format string, arguments ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(format, arguments...)
}
