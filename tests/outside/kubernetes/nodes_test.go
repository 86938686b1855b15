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
	"syscall"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

var binary = flag.String("kelda", "../../../target/debug/kelda", "the binary that gets the arguments of the pods")

// The last pod has no zone, as before Kubernetes 1.35.
var zones = []string{"zone-a", "zone-b", ""}

func TestNodesWithTheArgumentsOfThePodsFormAClusterAndPassTheProbes(t *testing.T) {
	m, err := decode(read(t))
	must(t, err)
	for index := range zones {
		spawn(t, nodeCommand(t, m, m.container(), index, t.TempDir()))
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

func TestAVolumeOfRootWithAnFsGroupGivesNoWarning(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can start a node as another user")
	}
	const user = 10001
	volume, program := t.TempDir(), filepath.Join(t.TempDir(), "kelda")
	output(t, exec.Command("install", *binary, program))
	must(t, os.Chmod(filepath.Dir(volume), 0o755))
	must(t, os.Chmod(filepath.Dir(program), 0o755))
	must(t, os.Chown(volume, 0, user))
	must(t, os.Chmod(volume, 0o775|os.ModeSetgid))
	command := exec.CommandContext(t.Context(), program, "serve", "--address="+address(0), "--cluster-port=0", "--data-dir="+volume)
	command.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	reach := exec.Command("test", "-x", program)
	reach.SysProcAttr = command.SysProcAttr
	if reach.Run() != nil {
		t.Skip("other users cannot run programs in the temporary directory")
	}
	node := spawn(t, command)
	waitFor(t, func() error { return get(address(0)+":8080/health/ready", address(0)) })
	must(t, node.Process.Signal(syscall.SIGTERM))
	must(t, node.Wait())
	must(t, expect(!strings.Contains(node.log(t), "cannot restrict access"), "the node warns about its volume"))
}

func (m *manifests) pod(index int) string {
	return fmt.Sprintf("%s-%d", m.set.Name, index)
}

// address is a loopback address for one pod of this run, so that all pods can use the ports of the manifest.
func address(index int) string {
	return fmt.Sprintf("127.%d.%d.%d", 128+os.Getpid()/256%128, os.Getpid()%256, index+1)
}

// nodeCommand runs a node as the kubelet would, except for addresses and mount points.
func nodeCommand(t *testing.T, m *manifests, container core.Container, index int, volume string) *exec.Cmd {
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, bytes.Repeat([]byte("a1"), 32), 0o600))
	pairs := []string{"0.0.0.0", address(index), m.flag("--data-dir"), volume, m.flag("--gossip-key-file"), keys}
	for other := range int(*m.set.Spec.Replicas) {
		pairs = append(pairs, m.pod(other)+"."+m.headless.Name, address(other))
	}
	fields := map[string]string{"metadata.name": m.pod(index), "metadata.namespace": "shop"}
	fields["metadata.labels['"+core.LabelTopologyZone+"']"] = zones[index]
	node := exec.CommandContext(t.Context(), *binary)
	for _, variable := range container.Env {
		value := variable.Value
		if variable.ValueFrom != nil {
			value = fields[variable.ValueFrom.FieldRef.FieldPath]
		}
		node.Env = append(node.Env, variable.Name+"="+value)
		pairs = append(pairs, "$("+variable.Name+")", value)
	}
	for _, argument := range container.Args {
		node.Args = append(node.Args, strings.NewReplacer(pairs...).Replace(argument))
	}
	return node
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
	deadline := time.Now().Add(3 * time.Minute)
	for err := condition(); err != nil; err = condition() {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
