package kubernetes

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const chart = "../../deploy/helm/kelda"

func template(options ...string) *exec.Cmd {
	return exec.Command("helm", append([]string{"template", "events", chart, "--namespace=shop"}, options...)...)
}

func TestTheObjectsOfAReleaseWithAnotherNameAndSizeFitEachOther(t *testing.T) {
	rendered := t.TempDir()
	output(t, template("--set=replicas=5", "--output-dir", rendered))
	files := readFrom(t, filepath.Join(rendered, "kelda/templates"))
	must(t, check(files))
	for name, text := range files {
		must(t, expect(strings.Contains(text, "\n  name: events-kelda") && !strings.Contains(text, "/name: kelda\n"),
			"%s would collide with the release kelda", name))
	}
}

func TestThePodMonitorGivesEachClusterAJobThatTheAlertsKnow(t *testing.T) {
	text := output(t, template("--set=podMonitor.enabled=true,podMonitor.labels.release=metrics", "--show-only=templates/pod-monitor.yaml"))
	for _, expected := range []string{"replacement: kelda/shop/events-kelda", "release: metrics", "port: client"} {
		must(t, expect(strings.Contains(text, expected), "%q is missing from %s", expected, text))
	}
}

func TestWrongValuesAreRefusedByName(t *testing.T) {
	for value, name := range map[string]string{
		"replicas=2":                            "replicas",
		"replicaCount=5":                        "replicaCount",
		"image.tag=":                            "tag",
		"storage.size=50GB":                     "size",
		"fullnameOverride=My.Queue":             "fullnameOverride",
		`podLabels.app\.kubernetes\.io/name=db`: "podLabels",
	} {
		fails(t, template("--set", value), name)
	}
}
