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

// chartVariants are the names of the files in testdata/values.
var chartVariants = []string{"defaults", "everything", "etcd", "autoscaling"}

func valuesFile(variant string) string {
	return "test/system/deploy/testdata/values/" + variant + ".yaml"
}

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
	for _, name := range chartVariants {
		values := valuesFile(name)
		_, err := runHelm(t, "lint", "--strict", "--values", values, chart)
		must(t, err)

		out, err := runHelm(t, "template", "shop", chart, "--values", values)
		must(t, err)
		writeFile(t, filepath.Join(rendered, name+".yaml"), out)
	}

	_, err := runCommand(t, 20*time.Minute, []string{"MQB_RENDERED=" + rendered},
		"go", "-C", "test/system/deploy/schema", "test", "-count=1", "-vet=off", "-tags=chart", "-run=^TestChart")
	must(t, err)
}

func TestChartRefusesValuesThatCannotWork(t *testing.T) {
	t.Parallel()
	const autoscaling = "coordinator.type=etcd,coordinator.etcd.url=etcd://a:1,autoscaling.enabled=true,"
	for values, want := range map[string]string{
		"replica=5":                        "replica",
		"coordinator.type=consul":          "raft",
		"coordinator.type=etcd":            "needs one URL",
		"coordinator.etcd.url=etcd://a:1":  "set coordinator.type=etcd",
		"persistence.enabled=false":        "would lose routes and positions",
		"routes=routes:,existingRoutes=my": "either routes or existingRoutes",
		"coordinator.type=etcd,coordinator.etcd.url=etcd://user:password@a:1": "has a password",
		"metrics.enabled=false,metrics.podMonitor.enabled=true":               "has nothing to read",

		"autoscaling.enabled=true":            "would remove voters",
		autoscaling + "metrics.enabled=false": "needs the metric",
		autoscaling + "replicas=0":            "from 1 to autoscaling.maxReplicas",
		autoscaling + "replicas=11":           "from 1 to autoscaling.maxReplicas",
		"memory=plenty":                       "not a size",
	} {
		_, err := runHelm(t, "template", chart, "--set", values)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "Error:"); !strings.Contains(message, want) {
			t.Errorf("%s: want an error with %q, got %v", values, want, err)
		}
	}
}

//tier:soak
func TestChartLetsTheDefaultLimitFollowMemory(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"replicas=3":                                    "limits: memory: 256Mi requests: cpu: 250m memory: 192Mi",
		"partitionsPerNode=1000":                        "limits: memory: 381Mi",
		"partitionsInCluster=20000":                     "limits: memory: 362Mi",
		"partitionsPerNode=1000,partitionsInCluster=10": "limits: memory: 381Mi",
		"partitionsInCluster=null,replicas=100":         "limits: memory: 256Mi",
		"memory=32MiB":                                  "limits: memory: 256Mi",
		"memory=512MiB":                                 "limits: memory: 640Mi",
		"memory=1GB,resources.limits.cpu=2":             "limits: cpu: 2 memory: 1082Mi",
		"memory=1GB,resources.limits.memory=2Gi":        "limits: memory: 2Gi",
		"memory=1GB,resources.limits=null":              "requests: cpu",
		"resources=null":                                "{}",
	} {
		out, err := runHelm(t, "template", chart, "--set", values, "--show-only", "templates/statefulset.yaml")
		must(t, err)
		if _, got, _ := strings.Cut(strings.Join(strings.Fields(out), " "), "resources: "); !strings.HasPrefix(got, want) {
			t.Errorf("%s: want %q, got %.80q", values, want, got)
		}
	}
}

// mqbd and Kubernetes write sizes differently, and YAML reads some of them as numbers.
//
//tier:soak
func TestChartRefusesMemoryAboveTheLimit(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		memory, limit string
		isAbove       bool
	}{
		{"256MiB", "256Mi", false},
		{"257MiB", "256Mi", true},
		{"256MiB", "256M", true},
		{"268 mb", "256Mi", false},
		{"1.5GiB", "1535Mi", true},
		{"1,024KiB", "0.5Gi", false},
		{"268435457", "268435456", true},
		{"128MiB", "135e6", false},
		{"128MiB", "256m", true},
		{"1TiB", "null", false},
	} {
		// An upgrade from an earlier chart with --reuse-values has no key autoscaling.
		values := filepath.Join(t.TempDir(), "values.yaml")
		writeFile(t, values, fmt.Sprintf("{memory: %q, resources: {limits: {memory: %s}}, autoscaling: null}", test.memory, test.limit))

		_, err := runHelm(t, "template", chart, "--values", values)
		if test.isAbove != (err != nil) || err != nil && !strings.Contains(err.Error(), "is above resources.limits.memory") {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
