//go:build servers

// Package attacks starts a node with default settings, and attacks it as another user of the same
// machine.
package attacks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// attacks run one after the other on the same node. Each must fail, and the node must still work
// afterwards.
var attacks = []struct {
	name string
	try  func(t *testing.T, v *victim)
}{
	{"read the state of the node", readState},
	{"read the token of the node's user", readToken},
	{"apply routes, fetch a backup, read metrics", callAPI},
	{"join the cluster as a node", joinCluster},
	{"speak as a member without a handshake", speakAsMember},
	{"hold all connections open", holdConnections},
	{"apply hostile routes with a stolen token", applyHostileRoutes},
	{"listen on the node's address while it is down", impersonateNode},
}

// victim is a node with default settings, except for its port and directory.
type victim struct {
	*fleet.Fleet
	// secret is a password in a route of the node.
	secret string
	// bin has the programs for the attacker, and dir is the attacker's home directory.
	bin, dir string
	uid, gid uint32
}

const node = "n1"

func TestAttacksByAnotherUserOfTheMachine(t *testing.T) {
	v := newVictim(t)

	for _, a := range attacks {
		t.Run(a.name, func(t *testing.T) {
			a.try(t, v)

			if _, err := v.Leases(t.Context()); err != nil {
				t.Errorf("the node no longer answers its owner: %v", err)
			}
		})
	}
}

func newVictim(t *testing.T) *victim {
	t.Helper()
	v := &victim{Fleet: fleettest.New(t, ""), secret: "hunter2-of-the-route", uid: 65534, gid: 65534}
	// Everybody can read the parent directories, so the node must protect its own files.
	for _, path := range []string{v.Dir, filepath.Dir(v.Dir)} {
		fleettest.Must(t, os.Chmod(path, 0o755))
	}

	t.Setenv("XDG_CONFIG_HOME", filepath.Join(v.Dir, "config")) // the directory of the user's token

	open, err := os.MkdirTemp("", "mqb-attacker-") // only the owner can access t.TempDir
	fleettest.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(open) })
	fleettest.Must(t, os.Chmod(open, 0o755))

	v.bin, v.dir = open, filepath.Join(open, "home")
	fleettest.Must(t, os.Mkdir(v.dir, 0o700))
	fleettest.Must(t, os.Chown(v.dir, int(v.uid), int(v.gid)))

	for _, program := range []string{"mqbd", "mqbctl"} {
		text, err := os.ReadFile(filepath.Join(v.Bin, program))
		fleettest.Must(t, err)
		fleettest.Must(t, os.WriteFile(filepath.Join(v.bin, program), text, 0o755))
		fleettest.Must(t, os.Chmod(filepath.Join(v.bin, program), 0o755)) // independent of the umask
	}

	v.Env = append(v.Env, "MQBD_FILE_ROOT="+filepath.Join(v.Dir, "data")) // as a node started there has it
	fleettest.Start(t, v.Fleet, node)
	fleettest.Apply(t, v.Fleet, v.pausedRoute("secret"))
	return v
}

// pausedRoute returns the configuration of a paused route with the secret.
func (v *victim) pausedRoute(name string) string {
	return fmt.Sprintf(`{routes: {%s: {enabled: false, input: {static: x}, output: {sqlx: {url: "postgres://u:%s@127.0.0.1:1/db", table: t}}}}}`, name, v.secret)
}

// attackerCommand returns a command that runs as the attacker.
func (v *victim) attackerCommand(ctx context.Context, program string, args ...string) *exec.Cmd {
	if own := filepath.Join(v.bin, program); !strings.Contains(program, "/") {
		if _, err := os.Stat(own); err == nil {
			program = own
		}
	}

	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = v.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + v.dir, "MQBCTL_SERVER=" + v.Addr(node)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: v.uid, Gid: v.gid}, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// runAsAttacker runs a command as the attacker. It returns the output and whether the command
// succeeded.
func (v *victim) runAsAttacker(t *testing.T, program string, args ...string) (string, bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	out, err := v.attackerCommand(ctx, program, args...).CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatalf("%s: %v", program, err)
	}

	if strings.Contains(string(out), v.secret) {
		t.Errorf("%s %v shows the password of a route:\n%s", program, args, out)
	}

	return string(out), err == nil
}

func readState(t *testing.T, v *victim) {
	if out, ok := v.runAsAttacker(t, "find", filepath.Join(v.Dir, node), "-type", "f"); ok {
		t.Errorf("the state can be listed:\n%s", out)
	}
}

func readToken(t *testing.T, v *victim) {
	path := filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "mqb", "token")
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}

	if out, ok := v.runAsAttacker(t, "cat", path); ok {
		t.Errorf("the token can be read: %d bytes", len(out))
	}
}

func callAPI(t *testing.T, v *victim) {
	path := filepath.Join(v.dir, "route.yaml")
	fleettest.Must(t, os.WriteFile(path, []byte("{routes: {theirs: {input: {static: x}, output: {\"null\": {}}}}}"), 0o644))
	loot := filepath.Join(v.dir, "loot")
	for _, args := range [][]string{{"apply", "-f", path}, {"backup", "-o", loot}, {"routes"}, {"drain", node}, {"delete", "secret", "--yes"}} {
		if out, ok := v.runAsAttacker(t, "mqbctl", args...); ok {
			t.Errorf("mqbctl %v worked:\n%s", args, out)
		}
	}

	for _, path := range []string{"/metrics", "/v1/backup", "/v1/routes"} {
		resp, err := http.Get("http://" + v.Addr(node) + path)
		fleettest.Must(t, err)
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}

	fleettest.AwaitLog(t, v.Fleet, node, `action="GET /v1/backup" reason="no token"`, time.Minute)
}

// applyHostileRoutes uses the owner's token, as somebody does who got hold of it. A route may
// still not read the machine's files, the node's variables or its cloud identity.
func applyHostileRoutes(t *testing.T, v *victim) {
	for _, c := range []struct{ input, output, refused string }{
		{`{file: {path: /etc/passwd, format: raw}}`, `{memory: {topic: loot}}`, "input.file.path"},
		{`{static: x}`, `{file: {path: /etc/cron.d/evil, format: raw}}`, "output.file.path"},
		{`{static: x, middlewares: [{id: "${payload:a}${env:HOME}"}]}`, `{memory: {topic: loot}}`, "variable HOME"},
		{`{static: x}`, `{kafka: {url: "127.0.0.1:1", topic: t, tls: {ca_file: /dev/zero}}}`, "ca_file"},
		{`{static: x, middlewares: [{filter: 'a matches "` + strings.Repeat("x{1000}", 100) + `"'}]}`, `{memory: {topic: loot}}`, "pattern is too large"},
	} {
		path := fleettest.Write(t, t.TempDir(), "route.yaml", fmt.Sprintf("{routes: {theirs: {input: %s, output: %s}}}", c.input, c.output))
		out, err := v.Ctl(t.Context(), "apply", "-f", path)
		if err == nil || !strings.Contains(err.Error(), c.refused) {
			t.Errorf("%s → %s: %s %v", c.input, c.output, out, err)
		}
	}
}

// joinCluster starts a node as the attacker. If it could join, it would get all data of the
// coordinator.
func joinCluster(t *testing.T, v *victim) {
	ctx, cancel := context.WithCancel(t.Context())
	before := strings.Count(v.Log(node), "audit: refused")
	cmd := v.attackerCommand(ctx, "mqbd", "--name", "evil", "--listen", "127.0.0.1:0", "--join", v.Addr(node))
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	fleettest.Must(t, cmd.Start())

	err := fleet.Eventually(ctx, time.Minute, func() error {
		if strings.Count(v.Log(node), "audit: refused") < before+3 {
			return errors.New("the node did not refuse three times")
		}

		return nil
	})
	cancel()
	_ = cmd.Wait()
	if err != nil || strings.Contains(log.String(), "joined the coordinator") {
		t.Errorf("%v; log of the attacker:\n%s", err, log.String())
	}

	out, err := v.Ctl(t.Context(), "nodes")
	if err != nil || strings.Contains(string(out), "evil") {
		t.Errorf("nodes: %v\n%s", err, out)
	}
}

// speakAsMember sends a status request of a raft member.
func speakAsMember(t *testing.T, v *victim) {
	conn, err := net.Dial("tcp", v.Addr(node))
	fleettest.Must(t, err)
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	call := append([]byte("\x00mqb\x01c\n\x03mqb"), 0, 0, 0, 13, 0, 0, 0, 0, 0, 0, 0, 1, 5, 0, 0, 3, 232)
	_, err = conn.Write(call)
	fleettest.Must(t, err)
	if answer, _ := io.ReadAll(conn); len(answer) > 0 {
		t.Errorf("a member's call was answered: %q", answer)
	}
}

func holdConnections(t *testing.T, v *victim) {
	for range 600 {
		conn, err := net.Dial("tcp", v.Addr(node))
		fleettest.Must(t, err)
		defer conn.Close()
		_, err = conn.Write([]byte("G")) // the first byte of a request
		fleettest.Must(t, err)
	}

	out, err := v.Ctl(t.Context(), "nodes")
	if err != nil {
		t.Errorf("the owner cannot connect: %v\n%s", err, out)
	}

	fleettest.Must(t, v.Start("n2"))
	fleettest.Must(t, v.Active(t.Context(), 2))
}

// impersonateNode listens on the node's address while the owner applies a route with a password.
func impersonateNode(t *testing.T, v *victim) {
	v.Kill("n2")
	v.Kill(node)
	l, err := net.Listen("tcp", v.Addr(node))
	fleettest.Must(t, err)
	heard := make(chan string, 1)
	go func() {
		var all strings.Builder
		for {
			conn, err := l.Accept()
			if err != nil {
				heard <- all.String()
				return
			}

			_ = conn.SetDeadline(time.Now().Add(time.Second))
			_, _ = io.Copy(&all, conn)
			_ = conn.Close()
		}
	}()

	path := fleettest.Write(t, v.Dir, "late.yaml", v.pausedRoute("late"))
	_, err = fleet.Run(t.Context(), filepath.Join(v.Bin, "mqbctl"), "--server", v.Addr(node), "apply", "-f", path)
	fleettest.Must(t, l.Close())
	if text := <-heard; err == nil || text == "" || strings.Contains(text, v.secret) || strings.Contains(text, fleettest.UserToken(t)) {
		t.Errorf("%v: the attacker heard %q", err, text)
	}

	fleettest.Must(t, v.Start(node))
	fleettest.Must(t, v.Start("n2"))
	fleettest.Must(t, v.Active(t.Context(), 2))
}
