package kubernetes

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

func TestWithTheControllersOfKubernetes(t *testing.T) {
	c := startControlPlane(t)
	// Before the others, since its nodes use the same addresses.
	t.Run("security is turned on in phases, and admits a service account", func(t *testing.T) { secure(t, c.namespace(t, "secure")) })
	// They mostly wait, and only the first runs nodes.
	run := func(title, name string, test func(*testing.T, *namespace)) {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			test(t, c.namespace(t, name))
		})
	}
	run("an update replaces one running node at a time", "shop", update)
	run("nothing is evicted beside a drain or without a majority", "drained", disrupted)
	run("the pods of a release survive the new manifests and Helm", "old", migrate)
	run("the API server accepts every value", "values", everyValue)
}

func update(t *testing.T, n *namespace) {
	const pause = 2 * time.Second
	m, err := decode(read(t))
	must(t, err)
	volumes, nodes := []string{t.TempDir(), t.TempDir(), t.TempDir()}, make([]*process, len(zones))
	run := func(index int) {
		n.schedule(index)
		nodes[index] = spawn(t, nodeCommand(t, m, n.pod(index).Spec.Containers[0], index, volumes[index]))
	}
	// probe returns a time just before the pod became ready.
	probe := func(index int) time.Time {
		page := address(index) + ":8080" + n.pod(index).Spec.Containers[0].ReadinessProbe.HTTPGet.Path
		waitFor(t, func() error { return get(page, address(index)) })
		defer n.setReady(index, core.ConditionTrue)
		return time.Now()
	}
	n.helm("install", fmt.Sprint("--set=minReadySeconds=", pause.Seconds()))
	for index := range zones {
		run(index)
	}
	probe(1)
	probe(2)
	kelda(t, 1, "", "topic", "create", "orders", "--partitions=1", "--replication-factor=3")

	// kelda-0 is not ready, so it is the only pod that may go.
	n.helm("upgrade", "--reuse-values", "--set=image.tag=next")
	n.onlyTerminating()
	updating := spawn(t, n.updatePods())
	var allReady time.Time
	for _, index := range []int{0, 2, 1} {
		other := (index + 1) % len(zones)
		updating.says(t, "evicted "+m.pod(index))
		must(t, expect(time.Since(allReady) >= pause, "%s was evicted without a pause", m.pod(index)))
		must(t, nodes[index].Process.Signal(syscall.SIGTERM))
		must(t, nodes[index].Wait())
		kelda(t, other, m.pod(index), "produce", "orders")
		n.budgetCounts(2)
		n.onlyTerminating(index)
		n.finish(index)
		run(index)
		updating.says(t, "not ready: "+m.pod(index))
		n.refusesDrain(other)
		n.onlyTerminating()
		must(t, expect(n.pod(index).Spec.Containers[0].Image == "kelda:next", "%s has its old image", m.pod(index)))
		allReady = probe(index)
	}
	updating.says(t, "up to date and ready")
	must(t, updating.Wait())
	records := kelda(t, 0, "", "consume", "orders")
	must(t, expect(records == "kelda-0\nkelda-2\nkelda-1\n", "the topic has %q", records))
}

func kelda(t *testing.T, index int, input string, arguments ...string) string {
	t.Helper()
	command := exec.CommandContext(t.Context(), *binary, append(arguments, "--timeout=1m", "--server="+address(index)+":8080")...)
	command.Stdin = strings.NewReader(input)
	return output(t, command)
}

func disrupted(t *testing.T, n *namespace) {
	n.helm("install", "--set=minReadySeconds=0")
	n.pretendReady()
	must(t, n.evict(0))
	n.refusesDrain(1)
	n.run(t, "kubectl", "--namespace", n.name, "rollout", "restart", "statefulset/kelda")
	n.onlyTerminating(0)
	fails(t, n.updatePods("--timeout=1"), "gave up after 1 s: not ready: kelda-0")

	// It may be catching up, and then the others need its vote.
	n.setReady(1, core.ConditionFalse)
	n.budgetCounts(1)
	n.refusesDrain(1)
	fails(t, n.updatePods("--timeout=1"), "cannot evict kelda-1")

	n.run(t, "kubectl", "--namespace", n.name, "delete", "poddisruptionbudget/kelda")
	fails(t, n.updatePods("--timeout=1"), "needs its disruption budget")
	fails(t, n.updatePods("other"), "cannot read the stateful set other")
	fails(t, n.updatePods("--timeout=5m"), "number of seconds")
	n.onlyTerminating(0)
}

func migrate(t *testing.T, n *namespace) {
	const released = "0388e2d:deploy/kubernetes/"
	var manifests []string
	for _, name := range strings.Fields(output(t, exec.Command("git", "ls-tree", "--full-tree", "--name-only", released))) {
		manifests = append(manifests, output(t, exec.Command("git", "show", released+name)))
	}
	n.run(t, "kubectl", "--namespace", n.name, "apply", "-f", n.write(t, "released.yaml", strings.Join(manifests, "---\n")))
	n.pretendReady()
	fails(t, n.updatePods("--timeout=1"), "apply the current manifests first")

	n.run(t, "kubectl", "--namespace", n.name, "apply", "--validate=strict", "--warnings-as-errors", "-f", directory)
	n.onlyTerminating()
	n.helm("install", "--take-ownership", "--server-side=false")
	n.helm("upgrade", "--set=image.tag=next")
	n.onlyTerminating()
}

func everyValue(t *testing.T, n *namespace) {
	n.helm("install", "--values=every-value.yaml")
	text := n.run(t, "kubectl", "--namespace", n.name, "get", "statefulset,networkpolicy", "-o", "yaml")
	for _, expected := range []string{
		"replicas: 5", "--bootstrap-expect=5", ",queue-4.queue-nodes:7946", "image: example/kelda:20260101", "imagePullPolicy: Always",
		"name: registry", "secretName: keys", "--workers=4", "memory: 8Gi", "storage: 1Ti", "storageClassName: fast",
		".svc.example.test,queue.example.test", "- --profiling", "name: KELDA_LOG_LEVEL", "disk: ssd", "key: dedicated",
		"priorityClassName: high", "team: billing", "owner: platform",
		"--tier=s3://history/prod", "name: bucket-keys", "serviceAccountName: uploader",
	} {
		must(t, expect(strings.Contains(text, expected), "%q is missing from %s", expected, text))
	}
	for _, disabled := range []string{"NetworkPolicy", core.LabelHostname} {
		must(t, expect(!strings.Contains(text, disabled), "%s was turned off", disabled))
	}
}
