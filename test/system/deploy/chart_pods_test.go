//go:build servers && soak

package deploy

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

// chartWithRaft runs the default coordinator with routes, a secret and a shared volume.
func chartWithRaft(t *testing.T, e *engine) {
	k := newKubelet(t, e, "raft")
	k.project("keys", map[string]string{"orders": sampleKey})
	files := k.claim("exports")
	install := func(route string) {
		writeFile(t, filepath.Join(files, route+".csv"), "id\n1\n")
		routes := filepath.Join(t.TempDir(), "routes.yaml")
		writeFile(t, routes, routeWithSecret(route, "/files", "/run/secrets/keys/orders"))
		k.install("--set", "secrets={keys},files.existingClaim=exports", "--set-file", "routes="+routes)
	}
	awaitOutput := func(route string) {
		harness.Eventually(t, time.Minute, func() error {
			parts, err := filepath.Glob(filepath.Join(files, route, "part-*"))
			if err == nil && len(parts) == 0 {
				err = fmt.Errorf("route %s has written nothing", route)
			}

			return err
		})
	}

	install("orders")
	pods := k.startPods()
	awaitNodes(t, e, pods[2], len(pods), true)
	awaitOutput("orders")

	// An upgrade changes the routes of running pods.
	install("refunds")
	awaitOutput("refunds")

	// The first pod has created the cluster. Without its volume, it must not create another one.
	k.deletePodAndVolume(pods[0])
	k.startPod(pods[0])
	awaitNodes(t, e, pods[0], len(pods), true)
}

func chartWithEtcd(t *testing.T, e *engine) {
	k := newKubelet(t, e, "etcd")
	k.startContainer("etcd", "mqb-test-etcd", "--data-dir=/data", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://etcd:2379")
	k.project("etcd", map[string]string{"url": "etcd://etcd:2379"})
	k.install("--values", "test/system/deploy/testdata/values/etcd.yaml")

	pods := k.startPods()
	awaitNodes(t, e, pods[0], len(pods), false)
	e.awaitDoctor(t, pods)

	// The annotation names a port that other pods can reach.
	port := k.set.Spec.Template.Metadata.Annotations["prometheus.io/port"]
	_, err := e.runDocker(t, "run", "--rm", "--network", k.namespace, releaseImage, "health", "--server", pods[1]+":"+port)
	must(t, err)
}

// awaitNodes waits until a pod is ready and sees that many active nodes.
func awaitNodes(t *testing.T, e *engine, pod string, want int, areVoters bool) {
	t.Helper()
	must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		out, err := e.runDocker(t, "exec", pod, "mqbctl", "nodes", "-o", "json")
		if err != nil {
			return err
		}

		var answer struct {
			Nodes []struct {
				State string
				Voter bool
			}
		}
		must(t, json.Unmarshal([]byte(out), &answer))

		active := 0
		for _, node := range answer.Nodes {
			if node.State == string(api.NodeActive) && node.Voter == areVoters {
				active++
			}
		}

		if active != want {
			return fmt.Errorf("%d of %d nodes: %s", active, want, out)
		}

		_, err = e.runDocker(t, "exec", pod, "mqbd", "health")

		return err
	}))
}
