//go:build servers && soak

package deploy

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

// Each variant has a namespace with its name, which admits only pods of the strictest security standard.
func TestKubernetesAcceptsTheChart(t *testing.T) {
	t.Parallel()
	c := startControlPlane(t)
	c.defineOperatorKinds(t)
	for _, variant := range chartVariants {
		c.create(t, "/api/v1/namespaces", "metadata: {name: "+variant+", labels: {pod-security.kubernetes.io/enforce: restricted}}")
	}

	c.create(t, "/api/v1/namespaces/everything/serviceaccounts", "metadata: {name: mqb}")
	c.create(t, "/apis/scheduling.k8s.io/v1/priorityclasses", "metadata: {name: high}\nvalue: 1000")

	for variant, pods := range map[string]int{"defaults": 3, "everything": 5, "etcd": 2} {
		t.Run(variant, func(t *testing.T) {
			c.helm(t, "install", variant, "--values", valuesFile(variant))
			c.awaitPods(t, variant, pods)
			c.helm(t, "upgrade", variant, "--reuse-values", "--set", fmt.Sprint("replicas=", pods+1))
			c.awaitPods(t, variant, pods+1)
		})
	}

	t.Run("an upgrade keeps the certificate", func(t *testing.T) { upgradeKeepsTheCertificate(t, c) })
	t.Run("autoscaling", func(t *testing.T) { podsFollowTheMetric(t, c) })
}

// helm installs or upgrades the release shop.
func (c *controlPlane) helm(t *testing.T, action, namespace string, flags ...string) {
	t.Helper()
	args := append([]string{action, "shop", chart, "--namespace", namespace}, flags...)
	_, err := runCommand(t, kubernetesWait, []string{"KUBECONFIG=" + c.kubeconfig, "KUBECACHEDIR=" + t.TempDir()}, helmProgram(t), args...)
	must(t, err)
}

func upgradeKeepsTheCertificate(t *testing.T, c *controlPlane) {
	const path = "/api/v1/namespaces/default/secrets/shop-mqb-tls"
	var before, after struct{ Data map[string]string }
	c.helm(t, "install", "default")
	c.get(t, path, &before)
	c.helm(t, "upgrade", "default")
	c.get(t, path, &after)

	if len(before.Data) != 3 || !maps.Equal(before.Data, after.Data) {
		t.Errorf("the %d files of the Secret have changed", len(before.Data))
	}
}

func podsFollowTheMetric(t *testing.T, c *controlPlane) {
	const namespace = "autoscaling"
	wanted := serveNodesWanted(t, c, namespace)
	c.helm(t, "install", namespace, "--values", valuesFile(namespace))

	// The values allow from two to six pods.
	for _, step := range []struct{ wanted, pods int }{{1, 2}, {5, 5}, {9, 6}} {
		wanted.Store(int64(step.wanted))
		c.awaitPods(t, namespace, step.pods)
	}

	wanted.Store(1)
	harness.Eventually(t, kubernetesWait, func() error {
		var autoscaler struct {
			Status struct{ Conditions []struct{ Reason string } }
		}
		c.get(t, "/apis/autoscaling/v2/namespaces/"+namespace+"/horizontalpodautoscalers/shop-mqb", &autoscaler)
		for _, condition := range autoscaler.Status.Conditions {
			if condition.Reason == "ScaleDownStabilized" {
				return nil
			}
		}

		return fmt.Errorf("the autoscaler doesn't wait before it removes pods: %v", autoscaler.Status.Conditions)
	})

	c.helm(t, "upgrade", namespace, "--reuse-values")
	var set struct{ Spec struct{ Replicas int } }
	if c.get(t, "/apis/apps/v1/namespaces/"+namespace+"/statefulsets/shop-mqb", &set); set.Spec.Replicas != 6 {
		t.Errorf("%d pods after a lull and an upgrade", set.Spec.Replicas)
	}

	var monitor struct {
		Spec struct{ PodTargetLabels []string }
	}
	c.get(t, "/apis/monitoring.coreos.com/v1/namespaces/"+namespace+"/podmonitors/shop-mqb", &monitor)
	if labels := monitor.Spec.PodTargetLabels; len(labels) != 1 || labels[0] != "app.kubernetes.io/instance" {
		t.Errorf("the metric gets the labels %v, and not that of its release", labels)
	}
}

// serveNodesWanted stands in for prometheus-adapter. It has the metric only for the release shop.
func serveNodesWanted(t *testing.T, c *controlPlane, namespace string) *atomic.Int64 {
	t.Helper()
	const version = "external.metrics.k8s.io/v1beta1"
	wanted := new(atomic.Int64)
	wanted.Store(1)

	mux := http.NewServeMux()
	mux.HandleFunc("/apis/"+version, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": %q,
			"resources": [{"name": "mqb_nodes_wanted", "namespaced": true, "kind": "ExternalMetricValueList", "verbs": ["get"]}]}`, version)
	})
	mux.HandleFunc("/apis/"+version+"/namespaces/"+namespace+"/mqb_nodes_wanted", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("labelSelector") != "app_kubernetes_io_instance=shop" {
			http.NotFound(w, r)
			return
		}

		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind": "ExternalMetricValueList", "apiVersion": %q, "items": [{"metricName": "mqb_nodes_wanted", "timestamp": %q, "value": "%d"}]}`,
			version, time.Now().Format(time.RFC3339), wanted.Load())
	})
	adapter := httptest.NewTLSServer(mux)
	t.Cleanup(adapter.Close)
	_, port, _ := net.SplitHostPort(adapter.Listener.Addr().String())

	c.create(t, "/api/v1/namespaces/default/services", "metadata: {name: adapter}\nspec: {type: ExternalName, externalName: localhost}")
	c.create(t, "/apis/apiregistration.k8s.io/v1/apiservices", `
metadata: {name: v1beta1.external.metrics.k8s.io}
spec:
  group: external.metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {namespace: default, name: adapter, port: `+port+`}
`)
	c.awaitPath(t, "/apis/"+version)

	return wanted
}
