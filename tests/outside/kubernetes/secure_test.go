package kubernetes

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	core "k8s.io/api/core/v1"
)

// secure turns security on in a running release, in the phases of docs/run/kubernetes.md.
func secure(t *testing.T, n *namespace) {
	secrets, certificate := filepath.Join(t.TempDir(), "secrets"), filepath.Join(t.TempDir(), "certificate")
	keys := n.write(t, "keys", strings.Repeat("a1", 32))
	n.run(t, *binary, "init", secrets, "--host="+address(0), "--gossip-key-file="+keys, "--no-context")
	// Its three files have the names that cert-manager uses.
	n.run(t, *binary, "init", certificate, "--host="+address(0), "--no-context")
	n.create("secret", "generic", "kelda-gossip", "--from-file="+keys)
	n.create("secret", "generic", "kelda-secrets", "--from-file="+secrets)
	n.create("secret", "tls", "kelda-tls", "--cert="+certificate+"/tls.crt", "--key="+certificate+"/tls.key")
	n.create("serviceaccount", "cart")
	issuer, isAsked := n.issuerThatIsDown()
	admin, ca := "--token-file="+secrets+"/operator/admin.token", "--ca-file="+certificate+"/ca.crt"

	upgrade := n.installAndRun()
	kelda(t, 0, "", "topic", "create", "orders", "--partitions=1", "--replication-factor=3")
	upgrade("security.enabled=true,security.tls=optional,security.auth=report")
	kelda(t, 0, "plain", "produce", "orders")
	kelda(t, 0, "", "auth", "grant", "k8s:"+n.name+"/cart", "--produce=orders", admin, "--ca-file="+secrets+"/ca.crt")
	upgrade("security.tls=required,security.auth=enforce,security.certificateSecret=kelda-tls,security.kubernetes.enabled=true," +
		"security.oidc.caConfigMap=issuer-ca,security.oidc.issuers={" + issuer + "}")

	cart := "--token-file=" + n.write(t, "cart", n.create("token", "cart", "--audience=kelda"))
	kelda(t, 0, "secure", "produce", "orders", ca, cart)
	consume := func(options ...string) *exec.Cmd {
		return n.command(t.Context(), *binary, append([]string{"consume", "orders", "--timeout=1m", "--server=" + address(0) + ":8080"}, options...)...)
	}
	fails(t, consume(), "TLS")
	fails(t, consume(ca), "token")
	fails(t, consume(ca, cart), "kelda auth grant k8s:"+n.name+"/cart --consume orders")
	fails(t, consume(ca, "--token-file="+n.write(t, "for-api", n.create("token", "cart"))), "another audience")
	records := output(t, consume(ca, admin))
	must(t, expect(records == "plain\nsecure\n", "the topic has %q", records))
	waitFor(t, func() error { return expect(isAsked.Load(), "no node has asked the OIDC issuer") })
}

func (n *namespace) create(arguments ...string) string {
	return n.run(n.t, "kubectl", append([]string{"--namespace", n.name, "create"}, arguments...)...)
}

func (n *namespace) issuerThatIsDown() (string, *atomic.Bool) {
	var isAsked atomic.Bool
	issuer := httptest.NewTLSServer(http.HandlerFunc(func(response http.ResponseWriter, _ *http.Request) {
		isAsked.Store(true)
		response.WriteHeader(http.StatusServiceUnavailable)
	}))
	n.t.Cleanup(issuer.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Certificate().Raw})
	n.create("configmap", "issuer-ca", "--from-literal=ca.crt="+string(ca))
	return issuer.URL, &isAsked
}

// installAndRun returns a function that sets values, and replaces each pod once the one before passes its probes.
func (n *namespace) installAndRun() func(values string) {
	t := n.t
	m, err := decode(read(t))
	must(t, err)
	volumes, nodes := []string{t.TempDir(), t.TempDir(), t.TempDir()}, make([]*process, len(zones))
	run := func(index int) {
		pod := n.pod(index).Spec
		nodes[index] = spawn(t, n.withMounts(pod, nodeCommand(t, m, pod.Containers[0], index, volumes[index])))
	}
	probeAll := func() {
		for index := range zones {
			node := n.pod(index).Spec.Containers[0]
			for _, probe := range []*core.Probe{node.StartupProbe, node.LivenessProbe, node.ReadinessProbe} {
				waitFor(t, func() error { return get(address(index)+":8080"+probe.HTTPGet.Path, address(index)) })
			}
		}
	}
	n.helm("install")
	for index := range zones {
		run(index)
	}
	probeAll()
	return func(values string) {
		n.helm("upgrade", "--reset-then-reuse-values", "--set="+values)
		n.onlyTerminating()
		for index := range zones {
			must(t, nodes[index].Process.Signal(syscall.SIGTERM))
			must(t, nodes[index].Wait())
			n.finish(index)
			run(index)
			probeAll()
		}
	}
}

// withMounts gives a node the secrets, config maps and service account of its pod, below a directory of its own.
func (n *namespace) withMounts(pod core.PodSpec, node *exec.Cmd) *exec.Cmd {
	root, mounts := n.t.TempDir(), map[string]string{}
	put := func(directory, name string, content []byte) {
		must(n.t, os.MkdirAll(root+directory, 0o700))
		must(n.t, os.WriteFile(filepath.Join(root, directory, name), content, 0o400))
	}
	fetch := func(kind, name string, object any) {
		must(n.t, n.call(http.MethodGet, fmt.Sprintf("/api/v1/namespaces/%s/%s/%s", n.name, kind, name), "", object))
	}
	for _, mount := range pod.Containers[0].VolumeMounts {
		mounts[mount.Name] = mount.MountPath
	}
	for _, volume := range pod.Volumes {
		if volume.Secret != nil {
			var secret core.Secret
			fetch("secrets", volume.Secret.SecretName, &secret)
			must(n.t, expect(is(volume.Secret.DefaultMode, 0o440), "%s needs mode 0440", volume.Name))
			must(n.t, expect(secret.Data["ca.key"] == nil && secret.Data["admin.token"] == nil, "the pods have the operator's files"))
			for name, content := range secret.Data {
				put(mounts[volume.Name], name, content)
			}
		} else if volume.ConfigMap != nil {
			var config core.ConfigMap
			fetch("configmaps", volume.ConfigMap.Name, &config)
			put(mounts[volume.Name], "ca.crt", []byte(config.Data["ca.crt"]))
		}
	}
	for index, argument := range node.Args {
		node.Args[index] = strings.Replace(argument, "=/etc/", "="+root+"/etc/", 1)
	}
	if is(pod.AutomountServiceAccountToken, true) {
		ca, err := os.ReadFile(filepath.Join(n.home, "apiserver.crt"))
		must(n.t, err)
		put("/account", "ca.crt", ca)
		put("/account", "token", []byte(n.create("token", pod.ServiceAccountName)))
		host, port, _ := strings.Cut(strings.TrimPrefix(n.url, "https://"), ":")
		node.Env = append(node.Env, "KUBERNETES_SERVICE_HOST="+host, "KUBERNETES_SERVICE_PORT="+port, "KELDA_KUBERNETES_ACCOUNT_DIR="+root+"/account")
	}
	return node
}

func TestASecureReleaseIsNotInsecureAndIsScrapedWithAToken(t *testing.T) {
	text := output(t, template("--set=security.enabled=true,podMonitor.enabled=true"))
	for _, expected := range []string{
		"--tls=required", "--auth=enforce", "automountServiceAccountToken: false", "prometheus.io/scheme: https", "  scheme: https",
		"serverName: events-kelda.shop.svc", `{name: "events-kelda-secrets", key: ca.crt}`, `{name: "events-kelda-monitor", key: token}`,
	} {
		must(t, expect(strings.Contains(text, expected), "%q is missing from %s", expected, text))
	}
	must(t, expect(!strings.Contains(text, "--insecure"), "a secure release has --insecure"))
}
