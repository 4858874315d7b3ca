//go:build chart

package schema

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

// rendered decodes what helm made of a file in ../testdata/values. TestChartPassesLintAndTheSchemas
// of the parent directory runs helm, and then the tests of this file.
func rendered(t *testing.T, name string) manifests {
	t.Helper()
	m, err := decode(readFile(t, filepath.Join(os.Getenv("MQB_RENDERED"), name+".yaml")))
	if err != nil {
		t.Fatal(err)
	}

	return m
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	return text
}

func TestChartFollowsTheTypesOfKubernetes(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"defaults", "everything", "etcd", "autoscaling"} {
		t.Run(name, func(t *testing.T) {
			m := rendered(t, name)
			checkObjects(t, m)

			probe := m.set.Spec.Template.Spec.Containers[0].ReadinessProbe.HTTPGet
			if probe.Path != "/readyz" || probe.Scheme != core.URISchemeHTTPS || !hasPort(m, probe.Port.String(), 7070) {
				t.Errorf("readiness: %+v", probe)
			}
		})
	}
}

func hasPort(m manifests, name string, number int32) bool {
	return slices.Contains(m.set.Spec.Template.Spec.Containers[0].Ports, core.ContainerPort{Name: name, ContainerPort: number})
}

func TestChartPassesValuesOn(t *testing.T) {
	t.Parallel()
	m := rendered(t, "everything")
	pod := m.set.Spec.Template.Spec
	if pod.ServiceAccountName != "mqb" || pod.PriorityClassName != "high" || pod.NodeSelector["disk"] != "ssd" ||
		len(pod.ImagePullSecrets) != 1 || len(pod.Tolerations) != 1 || pod.Affinity == nil {
		t.Errorf("the pod lacks a value: %+v", pod)
	}

	if grace := *pod.TerminationGracePeriodSeconds; grace <= 120 || !slices.Contains(pod.Containers[0].Args, "--drain-timeout=120s") {
		t.Errorf("%d s to stop, with %v", grace, pod.Containers[0].Args)
	}

	if len(m.secrets) > 0 {
		t.Error("the chart creates a certificate despite tls.existingSecret")
	}

	if routes := m.configMaps["shop-mqb-routes"].Data["routes.yaml"]; !strings.HasPrefix(routes, "# Text stays text: {{ .Values }}\n") {
		t.Errorf("the routes have changed:\n%s", routes)
	}
}

func TestChartHasTheFilesOfMonitoring(t *testing.T) {
	t.Parallel()
	m := rendered(t, "everything")

	var alerts map[string]any
	if err := yaml.Unmarshal(readFile(t, deploy+"/monitoring/alerts.yml"), &alerts); err != nil || !reflect.DeepEqual(m.rules.Spec, alerts) {
		t.Errorf("the rules are not those of alerts.yml: %v", err)
	}

	if m.configMaps["shop-mqb-dashboard"].Data["mqb.json"] != string(readFile(t, deploy+"/monitoring/dashboard.json")) {
		t.Error("the dashboard is not that of dashboard.json")
	}

	checkSelector(t, "PodMonitor", &m.monitor.Spec.Selector, m.set.Spec.Template.Labels)
	endpoint := m.monitor.Spec.PodMetricsEndpoints[0]
	if job := endpoint.Relabelings[0]; !hasPort(m, endpoint.Port, 9090) || job.TargetLabel != "job" || job.Replacement != "mqb" {
		t.Errorf("the PodMonitor reads %+v", endpoint)
	}

	if m.monitor.Labels["release"] != "prometheus" || m.rules.Labels["release"] != "prometheus" {
		t.Errorf("labels for the operator: %v %v", m.monitor.Labels, m.rules.Labels)
	}
}
