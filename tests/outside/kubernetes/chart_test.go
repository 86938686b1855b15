package kubernetes

import (
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const chart = "../../../deploy/helm/kelda"

func template(options ...string) *exec.Cmd {
	return exec.Command("helm", append([]string{"template", "events", chart, "--namespace=shop"}, options...)...)
}

func render(t *testing.T, options ...string) map[string]string {
	rendered := t.TempDir()
	output(t, template(append(options, "--output-dir", rendered)...))
	return readFrom(t, filepath.Join(rendered, "kelda/templates"))
}

func TestTheObjectsOfAReleaseWithAnotherNameAndSizeFitEachOther(t *testing.T) {
	files := render(t, "--set=replicas=5")
	must(t, check(files))
	for name, text := range files {
		must(t, expect(strings.Contains(text, "\n  name: events-kelda") && !strings.Contains(text, "/name: kelda\n"),
			"%s would collide with the release kelda", name))
	}
}

func TestANodeAcceptsTheArgumentsOfALargeCluster(t *testing.T) {
	for _, replicas := range []string{"9", "10"} {
		t.Run(replicas, func(t *testing.T) {
			m, err := decode(render(t, "--set=replicas="+replicas))
			must(t, err)
			spawn(t, nodeCommand(t, m, m.container(), 0, t.TempDir()))
			waitFor(t, func() error { return get(address(0)+":8080/health/live", address(0)) })
		})
	}
}

func TestTheKafkaPortIsOpenAndEachPodAdvertisesItsOwnName(t *testing.T) {
	files := render(t, "--set=kafka.enabled=true,kafka.autoCreate=true")
	must(t, check(files))
	for name, expected := range map[string]string{
		"service.yaml":     "targetPort: kafka",
		"statefulset.yaml": "=$(POD_NAME).events-kelda-nodes.$(NAMESPACE).svc:9092",
	} {
		must(t, expect(strings.Contains(files[name], expected), "%q is missing from %s", expected, files[name]))
	}
	m, err := decode(files)
	must(t, err)
	spawn(t, nodeCommand(t, m, m.container(), 0, t.TempDir()))
	waitFor(t, func() error { return get(address(0)+":8080/health/live", address(0)) })
	connection, err := net.Dial("tcp", address(0)+":9092")
	must(t, err)
	must(t, connection.Close())
}

func TestRollingUpdatesNeedAKubernetesThatPausesBetweenPods(t *testing.T) {
	const rolling = "--set=updateStrategy=RollingUpdate"
	fails(t, template(rolling, "--kube-version=1.33.4"), "1.34 or newer")
	m, err := decode(render(t, rolling, "--kube-version=1.34.0-vendor.1"))
	must(t, err)
	must(t, expect(m.set.Spec.UpdateStrategy.Type == "RollingUpdate", "the strategy is %v", m.set.Spec.UpdateStrategy))
}

func TestThePodMonitorGivesEachClusterAJobThatTheAlertsKnow(t *testing.T) {
	text := output(t, template("--set=podMonitor.enabled=true,podMonitor.labels.release=metrics", "--show-only=templates/pod-monitor.yaml"))
	for _, expected := range []string{"replacement: kelda/shop/events-kelda", "release: metrics", "port: client"} {
		must(t, expect(strings.Contains(text, expected), "%q is missing from %s", expected, text))
	}
}

func TestThePlatformOrAValueMayChooseTheUser(t *testing.T) {
	for option, id := range map[string]string{
		"--api-versions=security.openshift.io/v1": "",
		"--set=platformAssignsUser=true":          "",
		"--set=userId=1000680000":                 "1000680000",
		"--set=userId=null":                       "10001",
	} {
		text := render(t, option)["statefulset.yaml"]
		must(t, expect(strings.Contains(text, "runAsNonRoot: true"), "%s allows root", option))
		for _, field := range []string{"runAsUser: ", "runAsGroup: ", "fsGroup: "} {
			must(t, expect(strings.Contains(text, field+id) == (id != ""), "%s: %q is wrong in %s", option, field, text))
		}
	}
}

func TestWrongValuesAreRefusedByName(t *testing.T) {
	for value, name := range map[string]string{
		"replicas=2":                            "replicas",
		"replicaCount=5":                        "replicaCount",
		"updateStrategy=Recreate":               "updateStrategy",
		"security.secret=keys":                  "security.enabled",
		"security.auth=reprot":                  "auth",
		"kafka.autoCreate=true":                 "kafka.enabled",
		"tier.secret=keys":                      "tier.location",
		"tier.location=s3://b,tier.claim=c":     "not both",
		"image.tag=":                            "tag",
		"storage.size=50GB":                     "size",
		"fullnameOverride=My.Queue":             "fullnameOverride",
		`podLabels.app\.kubernetes\.io/name=db`: "podLabels",
	} {
		fails(t, template("--set", value), name)
	}
}
