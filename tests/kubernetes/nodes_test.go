package kubernetes

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

var binary = flag.String("kelda", "../../target/debug/kelda", "the binary that gets the arguments of the pods")

// The last pod has no zone, as before Kubernetes 1.35.
var zones = []string{"zone-a", "zone-b", ""}

func TestNodesWithTheArgumentsOfThePodsFormAClusterAndPassTheProbes(t *testing.T) {
	m, err := decode(read(t))
	must(t, err)
	for index := range zones {
		start(t, m, index)
	}
	node := m.container()
	at := func(index int, port string) string {
		return fmt.Sprintf("%s:%d", address(index), m.port(port, core.ProtocolTCP))
	}
	for index := range zones {
		for _, probe := range []*core.Probe{node.StartupProbe, node.LivenessProbe, node.ReadinessProbe} {
			waitFor(t, func() error { return get(at(index, probe.HTTPGet.Port.StrVal)+probe.HTTPGet.Path, address(index)) })
		}
	}
	must(t, get(at(0, "client")+"/metrics", m.service.Name+".shop.svc.cluster.local"))
	peer, err := net.Dial("tcp", at(0, "peer"))
	must(t, err)
	must(t, peer.Close())

	output, err := exec.Command(*binary, "cluster", "nodes", "-o", "json", "--server", at(0, "client")).Output()
	must(t, err)
	var nodes []struct{ Name, Rack string }
	must(t, json.Unmarshal(output, &nodes))
	racks := map[string]string{}
	for _, node := range nodes {
		racks[node.Name] = node.Rack
	}
	for index, zone := range zones {
		if rack, found := racks[m.pod(index)]; !found || rack != zone {
			t.Errorf("expected %s in rack %q: %s", m.pod(index), zone, output)
		}
	}
}

func (m *manifests) pod(index int) string {
	return fmt.Sprintf("%s-%d", m.set.Name, index)
}

// address is a loopback address for one pod of this run, so that all pods can use the ports of the manifest.
func address(index int) string {
	return fmt.Sprintf("127.%d.%d.%d", 128+os.Getpid()/256%128, os.Getpid()%256, index+1)
}

// start runs a node as the kubelet would, except for addresses and mount points.
func start(t *testing.T, m *manifests, index int) {
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, bytes.Repeat([]byte("a1"), 32), 0o600))
	pairs := []string{"0.0.0.0", address(index), m.flag("--data-dir"), t.TempDir(), m.flag("--gossip-key-file"), keys}
	for other := range zones {
		pairs = append(pairs, m.pod(other)+"."+m.headless.Name, address(other))
	}
	fields := map[string]string{"metadata.name": m.pod(index), "metadata.namespace": "shop"}
	fields["metadata.labels['"+core.LabelTopologyZone+"']"] = zones[index]
	node := exec.CommandContext(t.Context(), *binary)
	for _, variable := range m.container().Env {
		value := variable.Value
		if variable.ValueFrom != nil {
			value = fields[variable.ValueFrom.FieldRef.FieldPath]
		}
		node.Env = append(node.Env, variable.Name+"="+value)
		pairs = append(pairs, "$("+variable.Name+")", value)
	}
	for _, argument := range m.container().Args {
		node.Args = append(node.Args, strings.NewReplacer(pairs...).Replace(argument))
	}
	var log bytes.Buffer
	node.Stdout, node.Stderr = &log, &log
	must(t, node.Start())
	t.Cleanup(func() {
		if end := node.Wait(); t.Failed() {
			t.Logf("%s: %v\n%s", m.pod(index), end, &log)
		}
	})
}

func get(page, host string) error {
	request, err := http.NewRequest(http.MethodGet, "http://"+page, nil)
	if err != nil {
		return err
	}
	request.Host = host
	response, err := (&http.Client{Timeout: 10 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s as %s: %s", page, host, response.Status)
	}
	return nil
}

func waitFor(t *testing.T, condition func() error) {
	t.Helper()
	deadline := time.Now().Add(time.Minute)
	for err := condition(); err != nil; err = condition() {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
