// Package kubernetes checks the Helm chart and its manifests against the API types, the binary and a real control plane.
package kubernetes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

const directory = "../../../deploy/kubernetes"

type manifests struct {
	set               apps.StatefulSet
	service, headless core.Service
	budget            policy.PodDisruptionBudget
	network           networking.NetworkPolicy
}

// read returns the text of every manifest by the name of its file.
func read(t *testing.T) map[string]string {
	return readFrom(t, directory)
}

func readFrom(t *testing.T, directory string) map[string]string {
	entries, err := os.ReadDir(directory)
	must(t, err)
	files := map[string]string{}
	for _, entry := range entries {
		text, err := os.ReadFile(filepath.Join(directory, entry.Name()))
		must(t, err)
		files[entry.Name()] = string(text)
	}
	return files
}

func decode(files map[string]string) (*manifests, error) {
	var m manifests
	results := []error{
		decodeOne(files["statefulset.yaml"], "apps/v1 StatefulSet", &m.set),
		decodeOne(files["service.yaml"], "v1 Service", &m.service),
		decodeOne(files["headless-service.yaml"], "v1 Service", &m.headless),
		decodeOne(files["disruption-budget.yaml"], "policy/v1 PodDisruptionBudget", &m.budget),
		decodeOne(files["network-policy.yaml"], "networking.k8s.io/v1 NetworkPolicy", &m.network),
	}
	if len(files) > len(results) {
		return nil, errors.New("a file is not checked: add it to decode")
	}
	return &m, errors.Join(results...)
}

// decodeOne uses the decoder of the API server: unlike encoding/json, it minds the case of names.
func decodeOne(text, kind string, object any) error {
	if strings.Contains(text, "\n---") {
		return fmt.Errorf("%s: put one object into each file", kind)
	}
	data, err := yaml.YAMLToJSONStrict([]byte(text))
	if err != nil {
		return fmt.Errorf("%s: %w", kind, err)
	}
	var found meta.TypeMeta
	err = json.UnmarshalCaseSensitivePreserveInts(data, &found)
	if err != nil || found.APIVersion+" "+found.Kind != kind {
		return fmt.Errorf("expected %s, found %q %q", kind, found.APIVersion, found.Kind)
	}
	unknown, err := json.UnmarshalStrict(data, object)
	if err = errors.Join(append(unknown, err)...); err != nil {
		return fmt.Errorf("%s: %w", kind, err)
	}
	return nil
}

func (m *manifests) container() core.Container {
	return m.set.Spec.Template.Spec.Containers[0]
}

// flag returns the value of a flag of the node, or "".
func (m *manifests) flag(name string) string {
	for _, argument := range m.container().Args {
		if value, found := strings.CutPrefix(argument, name+"="); found {
			return value
		}
	}
	return ""
}

// port returns the number of a named port of the container, or 0.
func (m *manifests) port(name string, protocol core.Protocol) int32 {
	for _, port := range m.container().Ports {
		if port.Name == name && port.Protocol == protocol {
			return port.ContainerPort
		}
	}
	return 0
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
