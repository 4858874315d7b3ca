//go:build servers && soak

package deploy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

// engine is a Docker engine for tests. It has its own namespaces for networks, mounts and
// processes. So it does not change the machine's network or firewall, and all its processes end
// with the test.
type engine struct {
	dir string
	env []string // the environment for its clients
	pid int      // a process in its network namespace
}

// The programs of Debian's packages, since $PATH may have others.
const docker, dockerCompose = "/usr/bin/docker", "/usr/bin/docker-compose"

func startEngine(t *testing.T) *engine {
	t.Helper()
	harness.Install(t, "docker.io", "docker-compose", "iproute2", "make")
	dir, err := os.MkdirTemp("", "mqb-engine-") // t.TempDir is too long for sockets
	must(t, err)
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	e := &engine{dir: dir, env: []string{
		"DOCKER_HOST=unix://" + filepath.Join(dir, "docker.sock"),
		"DOCKER_BUILDKIT=0", // Debian has no buildx
		"DOCKER_CONFIG=" + filepath.Join(dir, "client"),
	}}
	config := filepath.Join(dir, "daemon.json")
	must(t, os.WriteFile(config, []byte(`{"deprecated-key-path": "`+filepath.Join(dir, "key.json")+`"}`), 0o600))
	group, programs := filepath.Base(dir), filepath.Join(dir, "bin")
	writeRuntime(t, programs)
	// An empty /run hides the files of other engines. It also hides systemd, so that the engine
	// manages the control groups itself.
	p := harness.Start(t, harness.Spec{
		Name: "dockerd",
		Path: "unshare",
		Env:  []string{"PATH=" + programs + ":" + os.Getenv("PATH")},
		Args: []string{"--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child",
			"sh", "-c", `mount -t tmpfs tmpfs /run && ip link set lo up && exec dockerd "$@"`, "dockerd",
			"--config-file", config, "--data-root", filepath.Join(dir, "data"), "--exec-root", filepath.Join(dir, "exec"),
			"--pidfile", filepath.Join(dir, "pid"), "--host", "unix://" + filepath.Join(dir, "docker.sock"),
			"--cgroup-parent", group, "--log-level", "warn"},
		Ready: func(ctx context.Context) error {
			cmd := exec.CommandContext(ctx, docker, "version")
			cmd.Env = append(os.Environ(), e.env...)
			return cmd.Run()
		},
	})
	e.pid = p.Pid()
	t.Cleanup(func() {
		// unshare ignores SIGTERM. Killing it kills every process of the engine.
		p.Kill()
		removeControlGroups(t, group)
	})
	return e
}

// removeControlGroups removes the control groups of the remaining containers.
func removeControlGroups(t *testing.T, name string) {
	t.Helper()
	harness.Eventually(t, 10*time.Second, func() error {
		var errs []error
		for _, pattern := range []string{"/sys/fs/cgroup/" + name, "/sys/fs/cgroup/*/" + name} {
			tops, err := filepath.Glob(pattern)
			errs = append(errs, err)
			for _, top := range tops {
				inner, err := filepath.Glob(filepath.Join(top, "*", "cgroup.procs"))
				errs = append(errs, err)
				for _, f := range inner {
					errs = append(errs, os.Remove(filepath.Dir(f)))
				}

				errs = append(errs, os.Remove(top))
			}
		}

		return errors.Join(errs...)
	})
}

func (e *engine) runDocker(t *testing.T, args ...string) (string, error) {
	t.Helper()
	out, err := runCommand(t, 2*time.Minute, e.env, docker, args...)
	return strings.TrimSpace(out), err
}

// dialFromHost connects from the engine's network namespace, where it publishes ports.
func (e *engine) dialFromHost(ctx context.Context, network, address string) (conn net.Conn, err error) {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", e.pid))
	if err != nil {
		return nil, err
	}
	defer namespace.Close()

	original, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer original.Close()

	runtime.LockOSThread()
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}

	conn, err = new(net.Dialer).DialContext(ctx, network, address)
	if err := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err // the thread stays locked, so no other goroutine gets it
	}

	runtime.UnlockOSThread()

	return conn, err
}

// awaitDoctor waits until doctor, in the first container, calls all nodes ready. It does so only if
// each of them answers at an address of its own.
func (e *engine) awaitDoctor(t *testing.T, nodes []string) {
	t.Helper()
	must(t, fleet.Eventually(t.Context(), time.Minute, func() error {
		out, err := e.runDocker(t, "exec", nodes[0], "mqbctl", "doctor")
		for _, node := range nodes {
			if !regexp.MustCompile(`(?m)^ok +node ` + node + `: ready`).MatchString(out) {
				return errors.Join(fmt.Errorf("doctor does not call %s ready:\n%s", node, out), err)
			}
		}

		return nil
	}))
}

// volumeDir returns the directory of a volume. The test cannot see the engine's mounts, but
// volumes are plain directories.
func (e *engine) volumeDir(name string) string {
	return filepath.Join(e.dir, "data", "volumes", name, "_data")
}

// buildImage builds an image from a static program. It also has the mqbd of the release, for
// health checks.
func (e *engine) buildImage(t *testing.T, name, program string) {
	t.Helper()
	dir, base := t.TempDir(), filepath.Base(program)
	copyFile(t, program, filepath.Join(dir, base))
	e.buildFrom(t, name, dir, "FROM "+releaseImage+"\nUSER 0\nCOPY . /bin/\nENTRYPOINT [\"/bin/"+base+"\"]\n")
}

// buildSystemImage builds an image for containers that mount the /usr of this machine.
func (e *engine) buildSystemImage(t *testing.T, name string) {
	t.Helper()
	dir := t.TempDir()
	for _, link := range []string{"bin", "sbin", "lib", "lib64"} {
		must(t, os.Symlink("usr/"+link, filepath.Join(dir, link)))
	}

	must(t, os.Mkdir(filepath.Join(dir, "tmp"), 0o755))
	e.buildFrom(t, name, dir, "FROM scratch\nCOPY . /\n")
}

func (e *engine) buildFrom(t *testing.T, name, dir, instructions string) {
	t.Helper()
	dockerfile := filepath.Join(t.TempDir(), "Dockerfile")
	must(t, os.WriteFile(dockerfile, []byte(instructions), 0o600))
	_, err := runCommand(t, 2*time.Minute, e.env, docker, "build", "-q", "-t", name, "-f", dockerfile, dir)
	must(t, err)
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	must(t, err)
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	must(t, err)
	_, err = io.Copy(out, in)
	must(t, errors.Join(err, out.Close()))
}
