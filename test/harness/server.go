package harness

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// ServerKind describes how to run one kind of server.
type ServerKind struct {
	Name string
	// Install installs the program, if that is missing, and returns its path. See Install,
	// CondaProgram, GoProgram, JavaClasspath and PythonProgram.
	Install func(t testing.TB) string
	// Prepare fills the directory of a server before its first start. It may be nil.
	Prepare func(program string, s *Server) error
	// Command returns the command of a server with this address and directory. Without
	// Ready, the server is ready when it accepts connections.
	Command func(program string, s *Server) Spec

	once   sync.Once
	shared *Server
}

// Server is a server on loopback. It keeps its port and its data when it is restarted. Safe for
// concurrent use.
type Server struct {
	Port int
	// Addr is host:port.
	Addr string
	// Dir is the directory for its data.
	Dir string

	spec Spec
	mu   sync.Mutex
	proc *Process
}

// Shared returns the server that the tests of this binary share. Use Start to harm one.
func (k *ServerKind) Shared(t testing.TB) *Server {
	t.Helper()
	k.once.Do(func() {
		dir, err := newServerDir(k.Name)
		if err != nil {
			t.Fatalf("harness: %s: %v", k.Name, err)
		}

		AtEnd(func() { _ = os.RemoveAll(dir) })
		s := k.start(t, dir)
		AtEnd(func() { s.Process().Kill() })
		k.shared = s
	})
	if k.shared == nil {
		t.Fatalf("harness: %s did not start for an earlier test", k.Name)
	}

	return k.shared
}

// Start starts a server that ends with the test. It gets args at the end of its command line.
func (k *ServerKind) Start(t testing.TB, args ...string) *Server {
	t.Helper()
	s := k.start(t, t.TempDir(), args...)
	t.Cleanup(func() {
		s.Process().Kill()
		if t.Failed() {
			t.Logf("last output of %s:\n%s", k.Name, s.Process().Log())
		}
	})
	return s
}

func (k *ServerKind) start(t testing.TB, dir string, args ...string) *Server {
	t.Helper()
	program := k.Install(t)
	port := FreePort(t)
	s := &Server{Port: port, Addr: fmt.Sprintf("127.0.0.1:%d", port), Dir: dir}
	if k.Prepare != nil {
		if err := k.Prepare(program, s); err != nil {
			t.Fatalf("harness: prepare %s: %v", k.Name, err)
		}
	}

	s.spec = k.Command(program, s)
	s.spec.Name, s.spec.Args = k.Name, append(s.spec.Args, args...)
	if s.spec.Dir == "" {
		s.spec.Dir = dir
	}

	if s.spec.Ready == nil {
		s.spec.Ready = s.accepts
	}

	s.Restart(t)
	return s
}

func (s *Server) accepts(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.Addr)
	if err == nil {
		_ = conn.Close()
	}

	return err
}

// Process is the current process of the server: freeze, thaw, kill or stop it there.
func (s *Server) Process() *Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc
}

// Restart starts the server again, after it was stopped or killed.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	proc, err := startProcess(context.Background(), s.spec)
	if err != nil {
		t.Fatalf("harness: start %s: %v", s.spec.Name, err)
	}

	s.mu.Lock()
	s.proc = proc
	s.mu.Unlock()
}

// GoProgram builds the program of a Go package. The module test/servers/<name> pins its version.
func GoProgram(t testing.TB, name, version, pkg string) string {
	t.Helper()
	return filepath.Join(Cached(t, name+"-"+version, func(dir string) error {
		module, err := serverModule(name)
		if err != nil {
			return err
		}

		return goBuild(module, "-o", filepath.Join(dir, name), pkg)
	}), name)
}

// goBuild runs go build in the module of a server.
func goBuild(module string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build"}, args...)...)
	cmd.Dir, cmd.Env = module, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	return runQuietly(cmd)
}

// JavaClasspath downloads the jars that test/servers/<name>/pom.xml pins, and returns their
// classpath.
func JavaClasspath(t testing.TB, name, version string) string {
	t.Helper()
	NeedPrograms(t, "java", "mvn")

	return filepath.Join(Cached(t, name+"-"+version, func(dir string) error {
		module, err := serverModule(name)
		if err != nil {
			return err
		}

		return runQuietly(exec.Command("mvn", "-B", "-q", "-f", filepath.Join(module, "pom.xml"),
			"org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+dir))
	}), "*")
}

// PythonProgram installs packages with pinned versions, such as "moto[server]==5.2.7", into an
// environment of their own, and returns the path of one of their programs. args go to pip.
func PythonProgram(t testing.TB, name, program string, args ...string) string {
	t.Helper()
	NeedPrograms(t, "python3")

	return filepath.Join(cachedInPlace(t, name, func(dir string) error {
		if err := runQuietly(exec.Command("python3", "-m", "venv", dir)); err != nil {
			return err
		}

		return runQuietly(exec.Command(filepath.Join(dir, "bin", "pip"), append([]string{"install", "-q"}, args...)...))
	}), "bin", program)
}

// CondaProgram installs packages of conda-forge with pinned versions, such as "mongodb=8.3.7", into
// an environment of their own, and returns the path of one of their programs.
func CondaProgram(t testing.TB, program string, packages ...string) string {
	t.Helper()
	name := "conda-" + strings.ReplaceAll(strings.Join(packages, "-"), "=", "-")
	return filepath.Join(cachedInPlace(t, name, func(dir string) error {
		if _, err := exec.LookPath("micromamba"); err != nil {
			return fmt.Errorf("this test needs micromamba; as root: %s", installMicromamba)
		}

		return runQuietly(exec.Command("micromamba", append([]string{"create", "-y", "-q", "-p", dir, "-c", "conda-forge"}, packages...)...))
	}), "bin", program)
}

// installMicromamba is the command that its documentation gives.
const installMicromamba = "curl -Ls https://micro.mamba.pm/api/micromamba/linux-64/latest | tar -xj -C /usr/local bin/micromamba"

// runQuietly runs a command, whose output is part of the error.
func runQuietly(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}

	return nil
}
