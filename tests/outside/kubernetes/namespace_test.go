package kubernetes

import (
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
)

// namespace holds one Kelda cluster of three pods. There is no scheduler and no kubelet, so the tests take their steps.
type namespace struct {
	*controlPlane
	t    *testing.T
	name string
}

func (c *controlPlane) namespace(t *testing.T, name string) *namespace {
	body := fmt.Sprintf(`{"metadata": {"name": %q, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, name)
	must(t, c.call(http.MethodPost, "/api/v1/namespaces", body, nil))
	return &namespace{c, t, name}
}

func (n *namespace) helm(verb string, options ...string) {
	n.t.Helper()
	n.run(n.t, "helm", append([]string{verb, "kelda", chart, "--namespace", n.name}, options...)...)
}

func (n *namespace) updatePods(options ...string) *exec.Cmd {
	return n.command(n.t.Context(), "../../../deploy/update-pods", append(options, "--namespace", n.name)...)
}

func (n *namespace) podPath(index int) string {
	return fmt.Sprintf("/api/v1/namespaces/%s/pods/kelda-%d", n.name, index)
}

// pod waits until the pod exists.
func (n *namespace) pod(index int) (pod core.Pod) {
	n.t.Helper()
	waitFor(n.t, func() error { return n.call(http.MethodGet, n.podPath(index), "", &pod) })
	return pod
}

// schedule binds a pod to a machine. From then on, a deleted pod stays until `finish`.
func (n *namespace) schedule(index int) {
	body := fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"name": "machine-%d"}}`, n.pod(index).Name, index)
	must(n.t, n.call(http.MethodPost, n.podPath(index)+"/binding", body, nil))
	n.setReady(index, core.ConditionFalse)
}

func (n *namespace) setReady(index int, status core.ConditionStatus) {
	body := fmt.Sprintf(`{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": %q}]}}`, status)
	must(n.t, n.call(http.MethodPatch, n.podPath(index)+"/status", body, nil))
}

func (n *namespace) finish(index int) {
	must(n.t, n.call(http.MethodDelete, n.podPath(index)+"?gracePeriodSeconds=0", "", nil))
}

// budgetCounts waits until the disruption controller has seen that this many pods are ready.
func (n *namespace) budgetCounts(ready int32) {
	n.t.Helper()
	waitFor(n.t, func() error {
		var budget policy.PodDisruptionBudget
		must(n.t, n.call(http.MethodGet, "/apis/policy/v1/namespaces/"+n.name+"/poddisruptionbudgets/kelda", "", &budget))
		return expect(budget.Status.CurrentHealthy == ready && len(budget.Status.DisruptedPods) == 0, "the budget has %+v", budget.Status)
	})
}

// onlyTerminating checks which pods are being deleted, once the controller has acted on the last change of the stateful set.
func (n *namespace) onlyTerminating(indexes ...int) {
	n.t.Helper()
	waitFor(n.t, func() error {
		var set apps.StatefulSet
		must(n.t, n.call(http.MethodGet, "/apis/apps/v1/namespaces/"+n.name+"/statefulsets/kelda", "", &set))
		return expect(set.Status.ObservedGeneration == set.Generation, "the controller has not seen the change")
	})
	for index := range zones {
		terminating := n.pod(index).DeletionTimestamp != nil
		must(n.t, expect(terminating == slices.Contains(indexes, index), "kelda-%d is terminating: %v", index, terminating))
	}
}

// evict makes the request of `kubectl drain`.
func (n *namespace) evict(index int) error {
	body := fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "kelda-%d"}}`, index)
	return n.call(http.MethodPost, n.podPath(index)+"/eviction", body, nil)
}

func (n *namespace) refusesDrain(index int) {
	n.t.Helper()
	err := n.evict(index)
	must(n.t, expect(err != nil && strings.Contains(err.Error(), "disruption budget"), "the eviction of kelda-%d gave %v", index, err))
}

// pretendReady makes all pods ready without running them.
func (n *namespace) pretendReady() {
	for index := range zones {
		n.schedule(index)
		n.setReady(index, core.ConditionTrue)
	}
	n.budgetCounts(3)
}
