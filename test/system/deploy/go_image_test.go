//go:build servers && soak

package deploy

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// goImageMarker is a variable that only containers of the stand-in for the Go image have.
const goImageMarker = "MQB_TEST_GO_IMAGE"

// buildGoImage builds a stand-in for the image that deploy/Dockerfile compiles in. The runtime of
// the engine gives its containers the tools and caches of this machine.
func (e *engine) buildGoImage(t *testing.T) {
	t.Helper()
	stage := regexp.MustCompile(`FROM (golang:\S+) AS build`).FindStringSubmatch(readFile(t, projectRoot(t), "deploy/Dockerfile"))
	if stage == nil {
		t.Fatal("deploy/Dockerfile has no build stage")
	}

	// The build can't download what is missing.
	_, err := runCommand(t, 20*time.Minute, nil, "go", "mod", "download")
	must(t, err)

	e.buildSystemImage(t, "mqb-test-go")
	e.buildFrom(t, stage[1], t.TempDir(), "FROM mqb-test-go\nENV "+goImageMarker+"=1 HOME=/root GOPATH=/go GOTOOLCHAIN=local GOPROXY=off PATH=/goroot/bin:/usr/bin\n")
}

// writeRuntime writes a runc into dir that adds mounts to the containers of the Go image. A build
// takes no mounts from its command line, and an image with copies of the caches would have gigabytes.
func writeRuntime(t *testing.T, dir string) {
	t.Helper()
	out, err := runCommand(t, time.Minute, nil, "go", "env", "-json", "GOROOT", "GOMODCACHE", "GOCACHE")
	must(t, err)
	var paths map[string]string
	must(t, json.Unmarshal([]byte(out), &paths))

	bind := func(source, destination, mode string) map[string]any {
		return map[string]any{"type": "bind", "source": source, "destination": destination, "options": []string{"rbind", mode}}
	}
	mounts, err := json.Marshal([]any{
		bind("/usr", "/usr", "ro"),
		bind(paths["GOROOT"], "/goroot", "ro"),
		bind(paths["GOMODCACHE"], "/go/pkg/mod", "ro"),
		bind(paths["GOCACHE"], "/root/.cache/go-build", "rw"),
	})
	must(t, err)

	runc, err := exec.LookPath("runc")
	must(t, err)

	script := `#!/bin/sh
for argument; do
	if [ "$previous" = --bundle ] && grep -q ` + goImageMarker + ` "$argument/config.json"; then
		sed -i 's|"mounts":\[|"mounts":` + strings.TrimSuffix(string(mounts), "]") + `,|' "$argument/config.json"
	fi
	previous=$argument
done
exec ` + runc + ` "$@"
`
	must(t, os.MkdirAll(dir, 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "runc"), []byte(script), 0o755))
}

// imageFromSource uses the builder of a Docker without buildx, which runs every stage, needed or not.
func imageFromSource(t *testing.T, e *engine) {
	const image = "mqb-test-source"
	_, err := runCommand(t, 30*time.Minute, e.env, docker, "build", "-f", "deploy/Dockerfile", "--build-arg", "VERSION=v4.5.6", "-t", image, ".")
	must(t, err)

	version, err := e.runDocker(t, "run", "--rm", "--network", "none", image, "version")
	must(t, err)
	if version != "mqbd v4.5.6" {
		t.Errorf("the image has %s", version)
	}

	const settings = "{{with .Config}}{{json .Env}} {{.User}} {{json .Healthcheck}} {{.StopSignal}} {{.Entrypoint}} {{.Volumes}}{{end}}"
	out, err := e.runDocker(t, "image", "inspect", "-f", settings, image, releaseImage)
	must(t, err)
	if got, want, _ := strings.Cut(out, "\n"); got != want {
		t.Errorf("the image from source has\n%s\nbut that of a release has\n%s", got, want)
	}
}
