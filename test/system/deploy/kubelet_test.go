//go:build servers && soak

package deploy

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
)

// manifest has the fields of Kubernetes objects that decide how a pod runs.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		Replicas    int
		ServiceName string `yaml:"serviceName"`
		Template    struct {
			Metadata struct{ Annotations map[string]string }
			Spec     podSpec
		}
	}
}

type podSpec struct {
	SecurityContext struct {
		User  int `yaml:"runAsUser"`
		Group int `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	Containers []struct {
		Image  string
		Args   []string
		Env    []variable
		Mounts []struct {
			Name     string
			Path     string `yaml:"mountPath"`
			ReadOnly bool   `yaml:"readOnly"`
		} `yaml:"volumeMounts"`
	}
	Volumes []volume
}

type variable struct {
	Name, Value string
	From        struct {
		Field struct {
			Path string `yaml:"fieldPath"`
		} `yaml:"fieldRef"`
		Secret struct{ Name, Key string } `yaml:"secretKeyRef"`
	} `yaml:"valueFrom"`
}

type volume struct {
	Name   string
	Secret struct {
		Name string `yaml:"secretName"`
	}
	ConfigMap struct{ Name string } `yaml:"configMap"`
	Claim     struct {
		Name string `yaml:"claimName"`
	} `yaml:"persistentVolumeClaim"`
}

// imageUser is the user and the group of the image.
const imageUser = 65532

// kubelet runs the pods of the rendered chart as containers, with the arguments, variables, files
// and host names that Kubernetes would give them.
type kubelet struct {
	*engine
	t         *testing.T
	namespace string // also the name of the release and of the network
	volumes   string // has a directory for each Secret, ConfigMap and claim
	set       manifest
}

func newKubelet(t *testing.T, e *engine, namespace string) *kubelet {
	t.Helper()
	k := &kubelet{engine: e, t: t, namespace: namespace, volumes: t.TempDir()}
	k.mustDocker("network", "create", "--internal", namespace)

	return k
}

func (k *kubelet) mustDocker(args ...string) {
	k.t.Helper()
	_, err := k.runDocker(k.t, args...)
	must(k.t, err)
}

// install renders the chart and updates its files. Like the chart in a real cluster, it keeps the
// Secrets of an earlier installation.
func (k *kubelet) install(flags ...string) {
	k.t.Helper()
	repository, tag, _ := strings.Cut(releaseImage, ":")
	out, err := runHelm(k.t, append([]string{"template", k.namespace, chart, "--namespace", k.namespace,
		"--set", "image.repository=" + repository + ",image.tag=" + tag}, flags...)...)
	must(k.t, err)

	isFirst := k.set.Kind == ""
	for text := range strings.SplitSeq(out, "\n---\n") {
		var object manifest
		must(k.t, yaml.Unmarshal([]byte(text), &object))
		switch {
		case object.Kind == "StatefulSet":
			k.set = object
		case object.Kind == "ConfigMap":
			k.project(object.Metadata.Name, object.Data)
		case object.Kind == "Secret" && isFirst:
			for key, encoded := range object.Data {
				decoded, err := base64.StdEncoding.DecodeString(encoded)
				must(k.t, err)
				object.Data[key] = string(decoded)
			}

			k.project(object.Metadata.Name, object.Data)
		}
	}
}

// project writes the files of a Secret or ConfigMap as the kubelet does. Each is a link through the
// link ..data, which an update replaces.
func (k *kubelet) project(name string, data map[string]string) {
	k.t.Helper()
	dir := k.claim(name)
	version, err := os.MkdirTemp(dir, "..version")
	must(k.t, err)
	must(k.t, os.Chmod(version, 0o755))

	for key, value := range data {
		must(k.t, os.WriteFile(filepath.Join(version, key), []byte(value), 0o440))
		must(k.t, os.Chown(filepath.Join(version, key), 0, imageUser))
		if _, err := os.Lstat(filepath.Join(dir, key)); err != nil {
			must(k.t, os.Symlink(filepath.Join("..data", key), filepath.Join(dir, key)))
		}
	}

	must(k.t, os.Symlink(filepath.Base(version), filepath.Join(dir, "..next")))
	must(k.t, os.Rename(filepath.Join(dir, "..next"), filepath.Join(dir, "..data")))
}

// claim returns the directory of a volume, which belongs to root and the group of the pods.
func (k *kubelet) claim(name string) string {
	k.t.Helper()
	dir := filepath.Join(k.volumes, name)
	must(k.t, os.MkdirAll(dir, 0o755))
	must(k.t, os.Chown(dir, 0, imageUser))
	must(k.t, os.Chmod(dir, 0o775|fs.ModeSetgid))

	return dir
}

// startPods returns the names of the pods, which are also those of their containers.
func (k *kubelet) startPods() (pods []string) {
	k.t.Helper()
	for i := range k.set.Spec.Replicas {
		pods = append(pods, fmt.Sprintf("%s-%d", k.set.Metadata.Name, i))
		k.startPod(pods[i])
	}

	return pods
}

func (k *kubelet) startPod(name string) {
	k.t.Helper()
	pod := k.set.Spec.Template.Spec
	container := pod.Containers[0]
	args := []string{
		"--hostname", name, "--network-alias", fmt.Sprintf("%s.%s.%s.svc", name, k.set.Spec.ServiceName, k.namespace),
		"--user", fmt.Sprintf("%d:%d", pod.SecurityContext.User, pod.SecurityContext.Group), "--read-only", "--cap-drop=ALL", "--no-healthcheck",
	}

	var references []string
	for _, v := range container.Env {
		switch {
		case v.From.Field.Path == "metadata.name":
			v.Value = name
		case v.From.Secret.Name != "":
			v.Value = readFile(k.t, k.volumes, v.From.Secret.Name, v.From.Secret.Key)
		}

		args = append(args, "--env", v.Name+"="+v.Value)
		references = append(references, "$("+v.Name+")", v.Value)
	}

	for _, mount := range container.Mounts {
		var source volume
		if i := slices.IndexFunc(pod.Volumes, func(v volume) bool { return v.Name == mount.Name }); i >= 0 {
			source = pod.Volumes[i]
		}

		dir := k.claim(cmp.Or(source.Secret.Name, source.ConfigMap.Name, source.Claim.Name, mount.Name+"-"+name))
		args = append(args, "--mount", fmt.Sprintf("type=bind,source=%s,target=%s,readonly=%t", dir, mount.Path, mount.ReadOnly))
	}

	args = append(args, container.Image)
	for _, arg := range container.Args {
		args = append(args, strings.NewReplacer(references...).Replace(arg))
	}

	k.startContainer(name, args...)
}

// startContainer starts a container that ends with the test.
func (k *kubelet) startContainer(name string, args ...string) {
	k.t.Helper()
	k.t.Cleanup(func() {
		if k.t.Failed() {
			out, _ := runCommand(k.t, time.Minute, k.env, "sh", "-c", docker+` logs --tail=30 "$0" 2>&1`, name)
			k.t.Logf("log of %s:\n%s", name, out)
		}

		_, _ = k.runDocker(k.t, "rm", "--force", name) // a pod that was started twice is gone already
	})
	k.mustDocker(append([]string{"run", "--detach", "--name", name, "--network", k.namespace}, args...)...)
}

func (k *kubelet) deletePodAndVolume(name string) {
	k.t.Helper()
	k.mustDocker("rm", "--force", name)
	must(k.t, os.RemoveAll(filepath.Join(k.volumes, "data-"+name)))
}
