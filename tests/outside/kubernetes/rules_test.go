package kubernetes

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// A node that stops waits for HAND_OVER_TIMEOUT of server/broker/src/lib.rs twice.
const handOver = 2 * 5 * time.Second

type requirement func(holds bool, mistake string)

func TestTheManifestsFitTheAPITypesAndEachOther(t *testing.T) {
	must(t, check(read(t)))
}

func TestPlantedMistakesAreFound(t *testing.T) {
	for _, it := range []struct{ file, right, wrong, message string }{
		{"statefulset", "periodSeconds", "period", "unknown field"},
		{"statefulset", "runAsUser", "runasuser", "unknown field"},
		{"statefulset", "replicas: 3", "replicas: 3\n  replicas: 3", "already set"},
		{"statefulset", "replicas: 3", `replicas: "3"`, "cannot unmarshal"},
		{"statefulset", "50Gi", "50GB", "quantities"},
		{"statefulset", "Parallel", "OrderedReady", "in parallel"},
		{"statefulset", "type: OnDelete", "type: RollingUpdate", "ignores the disruption budget"},
		{"statefulset", "_AFTER_REPLACEMENT", "", "lost volume"},
		{"statefulset", "kelda-2.kelda-nodes", "kelda-2.kelda", "--seeds"},
		{"statefulset", "stop-timeout=10s", "stop-timeout=30s", "grace period"},
		{"statefulset", "data-dir=/var/lib/kelda", "data-dir=/data", "--data-dir"},
		{"statefulset", "0440", "0444", "mode"},
		{"statefulset", "/health/live", "/health/ready", "probe"},
		{"statefulset", "Key: topology.kubernetes.io/zone", "Key: zone", "zones"},
		{"service", "targetPort: client", "targetPort: grpc", "no port grpc"},
		{"service", "spec:", "---\nspec:", "one object"},
		{"service", "kelda\n  ports", "other\n  ports", "selector"},
		{"headless-service", "Addresses: true", "Addresses: false", "not ready"},
		{"disruption-budget", "policy/v1", "policy/v1beta1", "expected policy/v1"},
		{"disruption-budget", "maxUnavailable: 1", "maxUnavailable: 2", "majority"},
		{"network-policy", "UDP", "TCP", "blocks gossip-udp"},
	} {
		files, name := read(t), it.file+".yaml"
		files[name] = strings.Replace(files[name], it.right, it.wrong, 1)
		if err := check(files); err == nil || !strings.Contains(err.Error(), it.message) {
			t.Errorf("%q in %s: expected %q, got %v", it.wrong, name, it.message, err)
		}
	}
}

func check(files map[string]string) error {
	m, err := decode(files)
	if err != nil {
		return err
	}
	for _, rules := range []func(requirement){m.bootstrap, m.selectors, m.ports, m.volumes, m.availability, m.limits} {
		rules(func(holds bool, mistake string) {
			if !holds {
				err = errors.Join(err, errors.New(mistake))
			}
		})
	}
	return err
}

func (m *manifests) bootstrap(require requirement) {
	require(m.set.Spec.PodManagementPolicy == apps.ParallelPodManagement, "start the pods in parallel")
	require(m.set.Spec.ServiceName == m.headless.Name && m.headless.Spec.ClusterIP == core.ClusterIPNone,
		"serviceName must name a headless service")
	require(m.headless.Spec.PublishNotReadyAddresses, "publish the addresses of pods that are not ready")
	var seeds []string
	for index := range *m.set.Spec.Replicas {
		seeds = append(seeds, fmt.Sprintf("%s-%d.%s:%d", m.set.Name, index, m.headless.Name, m.port("gossip-udp", core.ProtocolUDP)))
	}
	require(m.flag("--seeds") == strings.Join(seeds, ","), "--seeds must name every pod")
	require(m.flag("--bootstrap-expect") == fmt.Sprint(len(seeds)), "--bootstrap-expect must equal replicas")
}

func (m *manifests) selectors(require requirement) {
	apart := m.set.Spec.Template.Spec.Affinity.PodAntiAffinity
	machines := apart.RequiredDuringSchedulingIgnoredDuringExecution[0]
	zones := apart.PreferredDuringSchedulingIgnoredDuringExecution[0].PodAffinityTerm
	require(machines.TopologyKey == core.LabelHostname, "spread the pods over machines")
	require(zones.TopologyKey == core.LabelTopologyZone, "spread the pods over zones")
	for name, selector := range map[string]labels.Set{
		"stateful set":          m.set.Spec.Selector.MatchLabels,
		"service":               m.service.Spec.Selector,
		"headless service":      m.headless.Spec.Selector,
		"disruption budget":     m.budget.Spec.Selector.MatchLabels,
		"network policy":        m.network.Spec.PodSelector.MatchLabels,
		"ingress from nodes":    m.network.Spec.Ingress[0].From[0].PodSelector.MatchLabels,
		"machine anti-affinity": machines.LabelSelector.MatchLabels,
		"zone anti-affinity":    zones.LabelSelector.MatchLabels,
	} {
		require(len(selector) > 0 && selector.AsSelector().Matches(labels.Set(m.set.Spec.Template.Labels)),
			"the selector of the "+name+" misses the pods")
	}
}

func (m *manifests) ports(require requirement) {
	for _, port := range slices.Concat(m.service.Spec.Ports, m.headless.Spec.Ports) {
		require(m.port(port.TargetPort.StrVal, port.Protocol) != 0, "the container has no port "+port.TargetPort.String())
	}
	for _, port := range m.container().Ports {
		open := false
		for _, rule := range m.network.Spec.Ingress {
			for _, allowed := range rule.Ports {
				open = open || allowed.Port.IntVal == port.ContainerPort && *allowed.Protocol == port.Protocol
			}
		}
		require(open, "the network policy blocks "+port.Name)
	}
}

func (m *manifests) volumes(require requirement) {
	mounted := map[string]string{}
	for _, mount := range m.container().VolumeMounts {
		mounted[mount.MountPath] = mount.Name
	}
	pod := m.set.Spec.Template.Spec
	keys := pod.Volumes[0]
	require(mounted[m.flag("--data-dir")] == m.set.Spec.VolumeClaimTemplates[0].Name, "--data-dir must be the claimed volume")
	require(mounted[path.Dir(m.flag("--gossip-key-file"))] == keys.Name, "--gossip-key-file must be in the secret")
	require(is(keys.Secret.DefaultMode, 0o440) && pod.SecurityContext.FSGroup != nil, "the keys need mode 0440 and an fsGroup")
}

func (m *manifests) availability(require requirement) {
	node := m.container()
	require(m.budget.Spec.MaxUnavailable.String() == "1", "evict one pod at a time, otherwise partitions lose their majority")
	require(m.set.Spec.UpdateStrategy.Type == apps.OnDeleteStatefulSetStrategyType, "a rolling update ignores the disruption budget")
	require(slices.Contains(node.Env, core.EnvVar{Name: "KELDA_READY_AFTER_REPLACEMENT", Value: "true"}),
		"a pod with a lost volume must not be ready at once")
	stop, err := time.ParseDuration(m.flag("--stop-timeout"))
	grace := *m.set.Spec.Template.Spec.TerminationGracePeriodSeconds - node.Lifecycle.PreStop.Sleep.Seconds
	require(err == nil && time.Duration(grace)*time.Second > stop+handOver, "the grace period must outlast a graceful stop")
	// A restart does not help a node that has lost touch with the others.
	require(asks(node.StartupProbe, "/health/live") && asks(node.LivenessProbe, "/health/live"),
		"the startup and liveness probes must ask /health/live")
	require(asks(node.ReadinessProbe, "/health/ready"), "the readiness probe must ask /health/ready")
}

func (m *manifests) limits(require requirement) {
	node := m.container()
	require(!node.Resources.Requests.Cpu().IsZero() && !node.Resources.Limits.Memory().IsZero(), "request CPU and limit memory")
	require(is(m.set.Spec.Template.Spec.SecurityContext.RunAsNonRoot, true), "do not run as root")
	require(is(node.SecurityContext.ReadOnlyRootFilesystem, true), "make the root filesystem read-only")
}

func asks(probe *core.Probe, page string) bool {
	return probe != nil && probe.HTTPGet != nil && probe.HTTPGet.Path == page
}

func is[T comparable](field *T, value T) bool {
	return field != nil && *field == value
}
