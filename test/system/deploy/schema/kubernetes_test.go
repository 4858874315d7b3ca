package schema

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	apps "k8s.io/api/apps/v1"
	autoscaling "k8s.io/api/autoscaling/v2"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"
)

// manifests has the objects that kubectl apply would send.
type manifests struct {
	service core.Service
	budget  policy.PodDisruptionBudget
	set     apps.StatefulSet

	configMaps map[string]core.ConfigMap
	secrets    []core.Secret
	monitor    podMonitor
	rules      customResource[map[string]any]
}

type customResource[Spec any] struct {
	meta.TypeMeta
	meta.ObjectMeta `json:"metadata"`
	Spec            Spec
}

// podMonitor has the fields of the Prometheus Operator's type that the chart uses.
type podMonitor = customResource[struct {
	Selector            meta.LabelSelector
	PodTargetLabels     []string
	PodMetricsEndpoints []struct {
		Port, Interval string
		Relabelings    []struct {
			Action, TargetLabel, Replacement string
			SourceLabels                     []string
		}
	}
}]

var operator = schema.GroupVersion{Group: "monitoring.coreos.com", Version: "v1"}

// decode decodes the manifests. Unknown keys and kinds are errors.
func decode(text []byte) (m manifests, err error) {
	m.configMaps = map[string]core.ConfigMap{}
	for _, doc := range bytes.Split(text, []byte("\n---\n")) {
		var kind meta.TypeMeta
		if err := yaml.Unmarshal(doc, &kind); err != nil {
			return m, err
		}
		var into any
		switch kind.GroupVersionKind() {
		case core.SchemeGroupVersion.WithKind("Service"):
			into = &m.service
		case policy.SchemeGroupVersion.WithKind("PodDisruptionBudget"):
			into = &m.budget
		case apps.SchemeGroupVersion.WithKind("StatefulSet"):
			into = &m.set
		case core.SchemeGroupVersion.WithKind("ConfigMap"):
			into = &core.ConfigMap{}
		case core.SchemeGroupVersion.WithKind("Secret"):
			m.secrets = append(m.secrets, core.Secret{})
			into = &m.secrets[len(m.secrets)-1]
		case autoscaling.SchemeGroupVersion.WithKind("HorizontalPodAutoscaler"):
			into = &autoscaling.HorizontalPodAutoscaler{}
		case operator.WithKind("PodMonitor"):
			into = &m.monitor
		case operator.WithKind("PrometheusRule"):
			into = &m.rules
		default:
			return m, &unknownKind{kind}
		}
		if err := yaml.UnmarshalStrict(doc, into); err != nil {
			return m, err
		}

		if configMap, ok := into.(*core.ConfigMap); ok {
			m.configMaps[configMap.Name] = *configMap
		}
	}
	return m, nil
}

type unknownKind struct{ meta.TypeMeta }

func (u *unknownKind) Error() string { return "unknown kind " + u.GroupVersionKind().String() }

func read(t *testing.T) []byte {
	t.Helper()
	files, err := filepath.Glob(deploy + "/kubernetes/*.yaml")
	if err != nil || len(files) == 0 {
		t.Fatalf("no manifests: %v", err)
	}
	var all [][]byte
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, text)
	}
	return bytes.Join(all, []byte("\n---\n"))
}

func TestManifestsFollowTheTypesOfKubernetes(t *testing.T) {
	t.Parallel()
	m, err := decode(read(t))
	if err != nil {
		t.Fatal(err)
	}

	checkObjects(t, m)

	// The kubelet can't reach the loopback address of a pod.
	c := m.set.Spec.Template.Spec.Containers[0]
	if c.ReadinessProbe.Exec == nil {
		t.Errorf("readiness: %+v", c.ReadinessProbe)
	}

	if l := c.Lifecycle; l == nil || l.PreStop == nil || l.PreStop.Exec == nil || l.PreStop.Exec.Command[1] != "drain" {
		t.Errorf("nothing drains before a stop: %+v", l)
	}
}

func checkSelector(t *testing.T, owner string, selector *meta.LabelSelector, podLabels labels.Set) {
	t.Helper()
	parsed, err := meta.LabelSelectorAsSelector(selector)
	if err != nil || parsed.Empty() || !parsed.Matches(podLabels) {
		t.Errorf("the selector of the %s does not select the pods: %v %v", owner, parsed, err)
	}
}

// checkObjects checks that the objects fit together, and that the pod has few rights.
func checkObjects(t *testing.T, m manifests) {
	t.Helper()
	pod := m.set.Spec.Template
	if m.service.Name != m.set.Spec.ServiceName || m.service.Spec.ClusterIP != core.ClusterIPNone {
		t.Errorf("the set's service is %q, ours %q at %q", m.set.Spec.ServiceName, m.service.Name, m.service.Spec.ClusterIP)
	}
	for name, s := range map[string]*meta.LabelSelector{
		"service": {MatchLabels: m.service.Spec.Selector}, "budget": m.budget.Spec.Selector, "set": m.set.Spec.Selector,
		"spread": pod.Spec.TopologySpreadConstraints[0].LabelSelector,
	} {
		checkSelector(t, name, s, pod.Labels)
	}
	if n := m.budget.Spec.MaxUnavailable; n == nil || n.IntValue() != 1 {
		t.Errorf("%v pods may be away", n)
	}
	c := pod.Spec.Containers[0]
	if c.ReadinessProbe == nil || c.LivenessProbe != nil {
		t.Fatalf("probes: %+v %+v", c.ReadinessProbe, c.LivenessProbe)
	}
	mounted := map[string]bool{}
	for _, v := range c.VolumeMounts {
		mounted[v.Name] = true
		if v.SubPath != "" {
			t.Errorf("volume %s has a subPath, which shows no changes", v.Name)
		}
	}
	for _, v := range pod.Spec.Volumes {
		if !mounted[v.Name] {
			t.Errorf("volume %s is not mounted", v.Name)
		}
		if v.Secret != nil && (v.Secret.DefaultMode == nil || *v.Secret.DefaultMode != 0o440) {
			t.Errorf("volume %s does not have the mode 0440", v.Name)
		}
		delete(mounted, v.Name)
	}
	for _, v := range m.set.Spec.VolumeClaimTemplates {
		delete(mounted, v.Name)
	}
	if len(mounted) > 0 {
		t.Errorf("mounted without a volume: %v", mounted)
	}
	if s := c.SecurityContext; !*s.ReadOnlyRootFilesystem || *s.AllowPrivilegeEscalation || !*pod.Spec.SecurityContext.RunAsNonRoot {
		t.Error("the pod may do more than it needs to")
	}
}

func TestKubernetesTypesRefuseAnUnknownKey(t *testing.T) {
	t.Parallel()
	text := bytes.Replace(read(t), []byte("readinessProbe:"), []byte("readynessProbe:"), 1)
	if _, err := decode(text); err == nil {
		t.Error("not refused")
	}
}
