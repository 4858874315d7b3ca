package harness

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// EtcdCluster is an etcd cluster on loopback with real fsync. Its election timeout is half of
// etcd's default, so that leases can be as short as one second.
type EtcdCluster struct {
	Members []*EtcdMember

	bin, dir string
	args     []string
	scheme   string
}

// EtcdMember is one server of a cluster. It keeps its ports and data over a restart. Safe for
// concurrent use.
type EtcdMember struct {
	Name string
	// Addr is the host:port for clients.
	Addr string

	cluster      *EtcdCluster
	peer, health string // URLs
	listenPeer   string // URL; peer leads to it
	peerProxy    *Proxy // nil unless the cluster can be cut

	mu   sync.Mutex
	proc *Process
}

// Etcd starts a cluster that ends with the test. args are added to the command line of every
// member. If they include --cert-file, clients must use TLS.
func Etcd(t testing.TB, members int, args ...string) *EtcdCluster {
	t.Helper()
	c := newEtcd(t, members, args)
	c.Start(t)
	return c
}

// EtcdBehindProxies is Etcd with a proxy before the peer port of each member, for CutFromPeers.
func EtcdBehindProxies(t testing.TB, members int, args ...string) *EtcdCluster {
	t.Helper()
	c := newEtcd(t, members, args)
	for _, m := range c.Members {
		m.peerProxy = NewProxy(t, strings.TrimPrefix(m.listenPeer, "http://"))
		m.peer = "http://" + m.peerProxy.Addr
	}

	c.Start(t)
	return c
}

// CutFromPeers stalls the raft messages from and to the member. It still accepts clients.
func (m *EtcdMember) CutFromPeers() (heal func()) {
	for _, other := range m.cluster.Members {
		// Each request names the peer URL of its sender in a header.
		other.peerProxy.StillIf(func(opening []byte) bool { return other == m || bytes.Contains(opening, []byte(m.peer+"\r\n")) })
	}

	return func() {
		for _, other := range m.cluster.Members {
			other.peerProxy.Heal()
		}
	}
}

func newEtcd(t testing.TB, members int, args []string) *EtcdCluster {
	t.Helper()
	bin := Cached(t, "etcd-"+etcdModule(t), buildEtcd)
	c := &EtcdCluster{bin: bin, dir: t.TempDir(), args: args, scheme: "http"}
	if slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "--cert-file") }) {
		c.scheme = "https"
	}

	for i := range members {
		peer := fmt.Sprintf("http://127.0.0.1:%d", FreePort(t))
		c.Members = append(c.Members, &EtcdMember{
			Name:       fmt.Sprintf("m%d", i),
			Addr:       fmt.Sprintf("127.0.0.1:%d", FreePort(t)),
			cluster:    c,
			peer:       peer,
			listenPeer: peer,
			health:     fmt.Sprintf("http://127.0.0.1:%d", FreePort(t)),
		})
	}

	t.Cleanup(func() {
		for _, m := range c.Members {
			p := m.Process()
			if p == nil {
				continue
			}

			p.Kill()
			if t.Failed() {
				t.Logf("last output of etcd %s:\n%s", m.Name, p.Log())
			}
		}
	})
	return c
}

// etcdSource returns the directory of the module that pins the version of etcd.
func etcdSource() string {
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		panic(fmt.Sprintf("harness: find the repository: %v", err))
	}

	return filepath.Join(filepath.Dir(strings.TrimSpace(string(module))), "test", "servers", "etcd")
}

// etcdModule returns a digest of the module, so that a change rebuilds the server.
func etcdModule(t testing.TB) string {
	t.Helper()
	sum := sha256.New()
	for _, name := range []string{"go.mod", "go.sum", "main.go"} {
		b, err := os.ReadFile(filepath.Join(etcdSource(), name))
		if err != nil {
			t.Fatalf("harness: %v", err)
		}

		_, _ = sum.Write(b)
	}

	return hex.EncodeToString(sum.Sum(nil)[:6])
}

// buildEtcd builds the server and its offline tool.
func buildEtcd(dir string) error {
	for name, pkg := range map[string]string{"etcd": ".", "etcdutl": "go.etcd.io/etcd/etcdutl/v3"} {
		if err := goBuild(etcdSource(), "-o", filepath.Join(dir, name), pkg); err != nil {
			return err
		}
	}

	return nil
}

// Endpoints returns the client addresses of the members.
func (c *EtcdCluster) Endpoints() []string {
	var addrs []string
	for _, m := range c.Members {
		addrs = append(addrs, m.Addr)
	}

	return addrs
}

// URL returns the cluster's URL for mqbd --coordinator.
func (c *EtcdCluster) URL() string { return "etcd://" + strings.Join(c.Endpoints(), ",") }

// Start starts all stopped members and waits until all members are healthy.
func (c *EtcdCluster) Start(t testing.TB) {
	t.Helper()
	for _, m := range c.Members {
		m.Start(t)
	}

	for _, m := range c.Members {
		m.AwaitHealthy(t)
	}
}

// Kill kills every member.
func (c *EtcdCluster) Kill() {
	for _, m := range c.Members {
		m.Process().Kill()
	}
}

// Leader returns the leader that a majority of the members reports.
func (c *EtcdCluster) Leader(t testing.TB) *EtcdMember {
	t.Helper()
	var leader *EtcdMember
	Eventually(t, 30*time.Second, func() error {
		votes := map[uint64]int{}
		ids := map[uint64]*EtcdMember{}
		for _, m := range c.Members {
			status, err := m.fetchStatus(t)
			if err != nil {
				continue
			}

			votes[status.Leader]++
			ids[status.Header.MemberId] = m
		}

		for id, n := range votes {
			if m := ids[id]; m != nil && n > len(c.Members)/2 {
				leader = m
				return nil
			}
		}

		return fmt.Errorf("no leader: %v", votes)
	})
	return leader
}

func (m *EtcdMember) fetchStatus(t testing.TB) (*clientv3.StatusResponse, error) {
	c := m.cluster.newClient(t, m.Addr)
	defer func() { _ = c.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	return c.Status(ctx, m.Addr)
}

// newClient returns a client for clusters without TLS.
func (c *EtcdCluster) newClient(t testing.TB, endpoints ...string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		t.Fatalf("harness: etcd client: %v", err)
	}

	return client
}

// Compact deletes the history on every member. Afterwards, watches of earlier revisions
// fail.
func (c *EtcdCluster) Compact(t testing.TB) {
	t.Helper()
	client := c.newClient(t, c.Endpoints()...)
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	r, err := client.Get(ctx, "compact")
	if err == nil {
		_, err = client.Compact(ctx, r.Header.Revision, clientv3.WithCompactPhysical())
	}

	if err != nil {
		t.Fatalf("harness: compact etcd: %v", err)
	}

	for _, m := range c.Members {
		// A linearizable read waits until the member has applied the compaction.
		one := c.newClient(t, m.Addr)
		_, err := one.Get(ctx, "compact")
		_ = one.Close()
		if err != nil {
			t.Fatalf("harness: compact etcd: %v", err)
		}
	}
}

// Snapshot saves the store to a new file and returns its path.
func (c *EtcdCluster) Snapshot(t testing.TB) string {
	t.Helper()
	client := c.newClient(t, c.Members[0].Addr)
	defer func() { _ = client.Close() }()
	f, err := os.CreateTemp(c.dir, "snapshot-")
	if err != nil {
		t.Fatalf("harness: %v", err)
	}
	defer f.Close()
	r, err := client.Snapshot(t.Context())
	if err == nil {
		_, err = io.Copy(f, r)
		err = errors.Join(err, r.Close())
	}

	if err != nil {
		t.Fatalf("harness: etcd snapshot: %v", err)
	}

	return f.Name()
}

// Restore replaces the data of every member with a snapshot and starts the cluster, as an
// operator does after a disaster. args are added to the command line of etcdutl snapshot
// restore. All members must be stopped.
func (c *EtcdCluster) Restore(t testing.TB, snapshot string, args ...string) {
	t.Helper()
	for _, m := range c.Members {
		if err := os.RemoveAll(m.dataDir()); err != nil {
			t.Fatalf("harness: %v", err)
		}

		cmd := exec.Command(filepath.Join(c.bin, "etcdutl"), append([]string{"snapshot", "restore", snapshot,
			"--name=" + m.Name, "--data-dir=" + m.dataDir(), "--initial-cluster=" + c.initialCluster(),
			"--initial-advertise-peer-urls=" + m.peer}, args...)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("harness: etcdutl snapshot restore: %v\n%s", err, out)
		}
	}

	c.Start(t)
}

func (c *EtcdCluster) initialCluster() string {
	var peers []string
	for _, m := range c.Members {
		peers = append(peers, m.Name+"="+m.peer)
	}

	return strings.Join(peers, ",")
}

func (m *EtcdMember) dataDir() string { return filepath.Join(m.cluster.dir, m.Name) }

// Process returns the current process of the member; nil before the first start.
func (m *EtcdMember) Process() *Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.proc
}

// Start starts the member if it does not run. It does not wait, since a member becomes healthy
// only when a majority runs.
func (m *EtcdMember) Start(t testing.TB) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.proc != nil {
		select {
		case <-m.proc.Done():
		default:
			return
		}
	}

	clients := m.cluster.scheme + "://" + m.Addr
	p, err := startProcess(context.Background(), Spec{
		Name: "etcd " + m.Name,
		Path: filepath.Join(m.cluster.bin, "etcd"),
		Args: append([]string{
			"--name=" + m.Name, "--data-dir=" + m.dataDir(), "--initial-cluster=" + m.cluster.initialCluster(),
			"--listen-client-urls=" + clients, "--advertise-client-urls=" + clients,
			"--listen-peer-urls=" + m.listenPeer, "--initial-advertise-peer-urls=" + m.peer,
			"--listen-metrics-urls=" + m.health, "--log-level=warn",
			"--heartbeat-interval=50", "--election-timeout=500",
		}, m.cluster.args...),
	})
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	m.proc = p
}

// AwaitHealthy waits until the member is part of a cluster with a leader.
func (m *EtcdMember) AwaitHealthy(t testing.TB) {
	t.Helper()
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	Eventually(t, 60*time.Second, func() error {
		select {
		case <-m.Process().Done():
			t.Fatalf("harness: etcd %s ended:\n%s", m.Name, m.Process().Log())
		default:
		}

		r, err := client.Get(m.health + "/health")
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if r.StatusCode != http.StatusOK {
			return fmt.Errorf("etcd %s: %s", m.Name, r.Status)
		}

		return nil
	})
}
