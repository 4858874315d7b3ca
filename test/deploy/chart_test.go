//go:build servers

package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

const chart = "deploy/helm/mqb"

func helmProgram(t *testing.T) string {
	t.Helper()
	return harness.CondaProgram(t, "helm", "kubernetes-helm=4.2.0")
}

func runHelm(t *testing.T, args ...string) (string, error) {
	t.Helper()
	return runCommand(t, time.Minute, []string{"KUBECONFIG=" + os.DevNull}, helmProgram(t), args...)
}

// The schemas are in a module of their own, which can't use the harness to install helm.
func TestChartPassesLintAndTheSchemas(t *testing.T) {
	t.Parallel()
	rendered := t.TempDir()
	for _, name := range []string{"defaults", "everything", "etcd"} {
		values := "test/deploy/testdata/values/" + name + ".yaml"
		_, err := runHelm(t, "lint", "--strict", "--values", values, chart)
		must(t, err)

		out, err := runHelm(t, "template", "shop", chart, "--values", values)
		must(t, err)
		writeFile(t, filepath.Join(rendered, name+".yaml"), out)
	}

	_, err := runCommand(t, 20*time.Minute, []string{"MQB_RENDERED=" + rendered},
		"go", "-C", "test/deploy/schema", "test", "-count=1", "-vet=off", "-tags=chart", "-run=^TestChart")
	must(t, err)
}

func TestChartRefusesValuesThatCannotWork(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"replica=5":                        "replica",
		"coordinator.type=consul":          "raft",
		"coordinator.type=etcd":            "needs one URL",
		"coordinator.etcd.url=etcd://a:1":  "set coordinator.type=etcd",
		"persistence.enabled=false":        "would lose routes and positions",
		"routes=routes:,existingRoutes=my": "either routes or existingRoutes",
		"coordinator.type=etcd,coordinator.etcd.url=etcd://user:password@a:1": "has a password",
		"metrics.enabled=false,metrics.podMonitor.enabled=true":               "has nothing to read",
	} {
		_, err := runHelm(t, "template", chart, "--set", values)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "Error:"); !strings.Contains(message, want) {
			t.Errorf("%s: want an error with %q, got %v", values, want, err)
		}
	}
}
