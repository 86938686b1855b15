package collector

import (
	"flag"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var kelda = flag.String("kelda", "../../../target/debug/kelda", "the binary to test")

// patience is longer than anything here takes, unless it hangs.
const patience = time.Minute

type node struct {
	t       *testing.T
	address string
	logPath string
}

// startNode starts a node, and makes one call that is traced.
func startNode(t *testing.T, protocol string, variables ...string) *node {
	n := &node{t: t, logPath: filepath.Join(t.TempDir(), "log")}
	log, err := os.Create(n.logPath)
	require.NoError(t, err)
	defer log.Close()
	process := exec.CommandContext(t.Context(), *kelda, "serve", "--node-id=node1", "--address=127.0.0.1", "--port=0",
		"--cluster-port=0", "--workers=1", "--free-floor-bytes=1MiB", "--data-dir", t.TempDir())
	process.Env = append(variables, "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol, "OTEL_BSP_SCHEDULE_DELAY=0")
	process.Stdout, process.Stderr = log, log
	require.NoError(t, process.Start())
	t.Cleanup(func() {
		// The end of the context has killed it.
		_ = process.Wait()
		if t.Failed() {
			t.Log(n.log())
		}
	})
	ready := regexp.MustCompile(`ready (127\.0\.0\.1:\d+)\n`)
	eventually(t, "the node is ready", func() bool { return ready.MatchString(n.log()) })
	n.address = ready.FindStringSubmatch(n.log())[1]
	n.call()
	return n
}

func (n *node) call() {
	command := exec.CommandContext(n.t.Context(), *kelda, "topic", "list", "--server", n.address, "--timeout=1m")
	command.Env = []string{}
	output, err := command.CombinedOutput()
	require.NoError(n.t, err, "%s", output)
}

func (n *node) log() string {
	text, err := os.ReadFile(n.logPath)
	require.NoError(n.t, err)
	return string(text)
}

func (n *node) waitForLog(text string) {
	eventually(n.t, "the log has "+text, func() bool { return strings.Contains(n.log(), text) })
}

// spans returns how many spans the node counts as "exported" or "dropped".
func (n *node) spans(outcome string) int {
	response, err := (&http.Client{Timeout: patience}).Get("http://" + n.address + "/metrics")
	require.NoError(n.t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	require.NoError(n.t, err)
	_, rest, _ := strings.Cut(string(page), "kelda_otlp_"+outcome+`_total{signal="traces"} `)
	value, _, _ := strings.Cut(rest, "\n")
	count, err := strconv.Atoi(value)
	require.NoError(n.t, err)
	return count
}

// waitForExport waits until spans have arrived, and the node has counted just those.
func (n *node) waitForExport(c *collector) {
	eventually(n.t, "spans are exported", func() bool {
		count := c.traces.SpanCount()
		return count > 0 && n.spans("exported") == count
	})
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(50 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "waited in vain until %s", what)
	}
}

func withEachProtocol(t *testing.T, test func(t *testing.T, protocol string)) {
	t.Parallel()
	for _, protocol := range []string{"grpc", "http/protobuf"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			test(t, protocol)
		})
	}
}
