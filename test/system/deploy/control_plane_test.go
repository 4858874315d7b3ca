//go:build servers && soak

package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/test/harness"
)

// controlPlane is Kubernetes without machines: the API server, and the controllers that create pods
// and scale them. The pods stay pending.
type controlPlane struct {
	url, kubeconfig string
	client          *http.Client
}

const (
	kubernetesPackage = "kubernetes-server=1.34.3"
	kubernetesWait    = 2 * time.Minute
)

func startControlPlane(t *testing.T) *controlPlane {
	t.Helper()
	etcd, identity := harness.Etcd(t, 1), harness.NewAuthority(t).Issue(t, "kubernetes")
	tlsConfig, err := client.Access{CAFile: identity.CA, CertFile: identity.Cert, KeyFile: identity.Key}.TLS()
	must(t, err)

	port := strconv.Itoa(harness.FreePort(t))
	c := &controlPlane{
		url: "https://127.0.0.1:" + port, kubeconfig: filepath.Join(t.TempDir(), "kubeconfig"),
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig}, Timeout: time.Minute},
	}
	writeFile(t, c.kubeconfig, fmt.Sprintf(`current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: test, user: {client-certificate: %q, client-key: %q}}]
`, c.url, identity.CA, identity.Cert, identity.Key))

	server := harness.Start(t, harness.Spec{
		Path: harness.CondaProgram(t, "kube-apiserver", kubernetesPackage),
		Args: []string{
			"--etcd-servers=http://" + etcd.Endpoints()[0], "--secure-port=" + port,
			"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
			"--tls-cert-file=" + identity.Cert, "--tls-private-key-file=" + identity.Key, "--client-ca-file=" + identity.CA,
			"--service-account-key-file=" + identity.Cert, "--service-account-signing-key-file=" + identity.Key,
			"--service-account-issuer=" + c.url, "--service-cluster-ip-range=10.0.0.0/24",
		},
		Ready: func(ctx context.Context) error { return c.call(ctx, http.MethodGet, "/readyz", "", nil) },
	})
	t.Cleanup(server.Kill) // an orderly stop is slow

	harness.Start(t, harness.Spec{
		Path: harness.CondaProgram(t, "kube-controller-manager", kubernetesPackage),
		Args: []string{
			"--kubeconfig=" + c.kubeconfig, "--secure-port=0", "--leader-elect=false",
			"--controllers=statefulset,serviceaccount,horizontalpodautoscaling", "--horizontal-pod-autoscaler-sync-period=1s",
		},
	})

	return c
}

// call sends YAML, and decodes the answer if out is not nil.
func (c *controlPlane) call(ctx context.Context, method, path, body string, out any) error {
	request, err := http.NewRequestWithContext(ctx, method, c.url+path, strings.NewReader(body))
	if err != nil {
		return err
	}

	request.Header.Set("Content-Type", "application/yaml")
	response, err := c.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, answer)
	case out == nil:
		return nil
	}

	return json.Unmarshal(answer, out)
}

func (c *controlPlane) create(t *testing.T, collection, object string) {
	t.Helper()
	must(t, c.call(t.Context(), http.MethodPost, collection, object, nil))
}

func (c *controlPlane) get(t *testing.T, path string, out any) {
	t.Helper()
	must(t, c.call(t.Context(), http.MethodGet, path, "", out))
}

// awaitPath waits until the server answers at a path, such as that of a new kind.
func (c *controlPlane) awaitPath(t *testing.T, path string) {
	t.Helper()
	harness.Eventually(t, kubernetesWait, func() error { return c.call(t.Context(), http.MethodGet, path, "", nil) })
}

// defineOperatorKinds stands in for the Prometheus Operator. Its kinds accept any fields here.
func (c *controlPlane) defineOperatorKinds(t *testing.T) {
	t.Helper()
	for _, kind := range []string{"PodMonitor", "PrometheusRule"} {
		plural := strings.ToLower(kind) + "s"
		c.create(t, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", fmt.Sprintf(`
metadata: {name: %[1]s.monitoring.coreos.com}
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: {plural: %[1]s, kind: %[2]s}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`, plural, kind))
		c.awaitPath(t, "/apis/monitoring.coreos.com/v1/"+plural)
	}
}

// awaitPods waits until a namespace has that many pods. A pod that the server refuses leaves an event.
func (c *controlPlane) awaitPods(t *testing.T, namespace string, want int) {
	t.Helper()
	harness.Eventually(t, kubernetesWait, func() error {
		var pods, events struct{ Items []struct{ Message string } }
		c.get(t, "/api/v1/namespaces/"+namespace+"/pods", &pods)
		if len(pods.Items) == want {
			return nil
		}

		c.get(t, "/api/v1/namespaces/"+namespace+"/events", &events)

		return fmt.Errorf("%d pods instead of %d, after %q", len(pods.Items), want, events.Items)
	})
}
