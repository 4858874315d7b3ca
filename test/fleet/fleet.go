// Package fleet runs mqbd processes and controls them with mqbctl, like an operator.
// The end-to-end tests and the benchmarks use it. It uses only the product's
// commands and its HTTP API.
package fleet

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/freeze"
)

// Fleet is a cluster of mqbd processes under one directory. Safe for concurrent use.
type Fleet struct {
	// Bin has mqbd and mqbctl. Dir gets a data directory and a log for each node.
	Bin, Dir string
	// TTL is the nodes' lease TTL; 0 means the default.
	TTL time.Duration
	// Coordinator is the nodes' --coordinator; "" means the embedded raft.
	Coordinator string
	// Args and Env are passed to all nodes.
	Args, Env []string
	// NewPort reserves the port of a node. Without it, the kernel chooses one, which another
	// program may take while the node is down.
	NewPort func() int
	// Launcher returns the words before mqbd in the command line of a node. It may be nil.
	Launcher func(name string) []string

	mu    sync.Mutex
	nodes map[string]*node
}

type node struct {
	cmd    *exec.Cmd
	addr   string
	frozen bool
	exited chan struct{}
}

func (n *node) dead() bool {
	select {
	case <-n.exited:
		return true
	default:
		return false
	}
}

// Start starts or restarts a node. The first node creates the cluster, and the others
// join it. env is only for this process.
func (f *Fleet) Start(name string, env ...string) error {
	return f.StartAt(name, f.Coordinator, env...)
}

// StartAt is like Start with another address of the coordinator.
func (f *Fleet) StartAt(name, coordinator string, env ...string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.nodes == nil {
		f.nodes = map[string]*node{}
	}

	addr := ""
	if old := f.nodes[name]; old != nil {
		addr = old.addr
	} else if f.NewPort != nil {
		addr = fmt.Sprintf("127.0.0.1:%d", f.NewPort())
	} else {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}

		addr = listener.Addr().String()
		_ = listener.Close()
	}

	args := []string{"--name", name, "--data-dir", filepath.Join(f.Dir, name), "--listen", addr}
	if f.TTL > 0 {
		args = append(args, "--lease-ttl", f.TTL.String())
	}

	if coordinator != "" {
		args = append(args, "--coordinator", coordinator)
	}

	for other, node := range f.nodes {
		if coordinator == "" && other != name && !node.dead() {
			args = append(args, "--join", node.addr)
			break
		}
	}

	log, err := os.OpenFile(f.LogPath(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	line := slices.Concat([]string{filepath.Join(f.Bin, "mqbd")}, args, f.Args)
	if f.Launcher != nil {
		line = append(f.Launcher(name), line...)
	}

	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	// Tests use files in any directory.
	cmd.Env = append(append(append(os.Environ(), "MQBD_FILE_ROOT=/"), f.Env...), env...)
	process := &node{cmd: cmd, addr: addr, exited: make(chan struct{})}
	if err := startChild(cmd, process.exited); err != nil {
		return err
	}

	f.nodes[name] = process
	return nil
}

// LogPath returns the log file of a node.
func (f *Fleet) LogPath(name string) string { return filepath.Join(f.Dir, name+".log") }

// Log returns the output of a node so far.
func (f *Fleet) Log(name string) string {
	data, _ := os.ReadFile(f.LogPath(name))
	return string(data)
}

// Addr returns the address of a node's API.
func (f *Fleet) Addr(name string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nodes[name].addr
}

// Pid returns the process id of a node.
func (f *Fleet) Pid(name string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nodes[name].cmd.Process.Pid
}

// Freeze stops a node with SIGSTOP and waits until it has stopped. Thaw resumes it.
func (f *Fleet) Freeze(name string) {
	f.MarkFrozen(name)
	_ = freeze.Process(f.Pid(name))
}

// Thaw resumes a frozen node.
func (f *Fleet) Thaw(name string) { f.signal(name, syscall.SIGCONT) }

// MarkFrozen tells the fleet that a node stopped itself at a hook.
func (f *Fleet) MarkFrozen(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodes[name].frozen = true
}

// Kill kills a node with SIGKILL and waits until it has ended.
func (f *Fleet) Kill(name string) {
	f.signal(name, syscall.SIGKILL)
	<-f.exited(name)
}

// Exited returns a channel that is closed when the node's process has ended.
func (f *Fleet) Exited(name string) <-chan struct{} { return f.exited(name) }

func (f *Fleet) exited(name string) <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nodes[name].exited
}

func (f *Fleet) signal(name string, signal syscall.Signal) {
	f.mu.Lock()
	defer f.mu.Unlock()
	node := f.nodes[name]
	node.frozen = false
	_ = node.cmd.Process.Signal(signal)
}

// Terminate sends SIGTERM to a node without waiting; see Exited.
func (f *Fleet) Terminate(name string) { f.signal(name, syscall.SIGTERM) }

// StopAll stops all nodes with SIGTERM, and kills them after a deadline.
func (f *Fleet) StopAll() {
	f.mu.Lock()
	nodes := make([]*node, 0, len(f.nodes))
	for _, node := range f.nodes {
		nodes = append(nodes, node)
		_ = node.cmd.Process.Signal(syscall.SIGCONT)
		_ = node.cmd.Process.Signal(syscall.SIGTERM)
	}

	f.mu.Unlock()
	deadline := time.After(20 * time.Second)
	for _, node := range nodes {
		select {
		case <-node.exited:
		case <-deadline:
			_ = node.cmd.Process.Kill()
			<-node.exited
		}
	}
}

// KillAll kills all nodes and waits until they have ended. StopAll may take over ten seconds, because the
// last nodes have no quorum to hand their partitions over.
func (f *Fleet) KillAll() {
	f.mu.Lock()
	names := slices.Collect(maps.Keys(f.nodes))
	f.mu.Unlock()

	for _, name := range names {
		f.Kill(name)
	}
}

// Ctl runs mqbctl with a running node and returns its standard output.
func (f *Fleet) Ctl(ctx context.Context, args ...string) ([]byte, error) {
	addr, err := f.runningAddr()
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return Run(ctx, filepath.Join(f.Bin, "mqbctl"), append([]string{"--server", addr}, args...)...)
}

// ExitError is returned if a command exits with a code other than 0.
type ExitError struct {
	Args   []string
	Code   int
	Stderr string
}

func (e *ExitError) Error() string {
	return fmt.Sprintf("%s: exit %d: %s", strings.Join(e.Args, " "), e.Code, strings.TrimSpace(e.Stderr))
}

// Run runs a command and returns its standard output.
func Run(ctx context.Context, path string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, path, args...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err := cmd.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return out.Bytes(), &ExitError{Args: append([]string{filepath.Base(path)}, args...), Code: exit.ExitCode(), Stderr: errOut.String()}
	}

	return out.Bytes(), err
}

// Eventually calls check until it returns nil or the time is over. It returns the last
// error.
func Eventually(ctx context.Context, within time.Duration, check func() error) error {
	deadline := time.Now().Add(within)
	for {
		began := time.Now()
		err := check()
		if err == nil || time.Now().After(deadline) {
			return err
		}

		select {
		case <-time.After(testkit.PauseAfter(began, 100*time.Millisecond)):
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// Lease is a row of mqbctl leases.
type Lease struct {
	Route, Partition, Owner, State, Position, Reason string
	Epoch                                            uint64
	Counters                                         map[string]int64
}

// Leases are the rows of mqbctl leases.
type Leases []Lease

// Leases returns what mqbctl leases shows.
func (f *Fleet) Leases(ctx context.Context) (Leases, error) {
	out, err := f.list(ctx, "leases")
	if err != nil {
		return nil, err
	}

	var answer struct{ Leases Leases }
	return answer.Leases, json.Unmarshal(out, &answer)
}

// Count counts the leases with a state and an owner; "" means any.
func (l Leases) Count(state, owner string) (size int) {
	for _, lease := range l {
		if (state == "" || lease.State == state) && (owner == "" || lease.Owner == owner) {
			size++
		}
	}

	return size
}

// Busiest returns the node with the most partitions, except the node not.
func (l Leases) Busiest(not string) (name string) {
	by := map[string]int{}
	for _, lease := range l {
		if lease.Owner != "" && lease.Owner != not {
			by[lease.Owner]++
		}
	}

	for node, index := range by {
		if name == "" || index > by[name] || index == by[name] && node < name {
			name = node
		}
	}

	return name
}

// Until waits until ok returns true for the leases.
func (f *Fleet) Until(ctx context.Context, within time.Duration, what string, ok func(Leases) bool) error {
	var last Leases
	err := Eventually(ctx, within, func() error {
		leases, err := f.Leases(ctx)
		if err != nil {
			return err
		}

		if last = leases; !ok(leases) {
			return errors.New("not yet")
		}

		return nil
	})
	if err != nil {
		return fmt.Errorf("waiting until %s: %w (%v)", what, err, last)
	}

	return nil
}

// MovedFrom waits until n partitions run (or are done) on other nodes than name.
func (f *Fleet) MovedFrom(ctx context.Context, name string, size int) error {
	return f.Until(ctx, time.Minute, "the partitions of "+name+" run elsewhere", func(leases Leases) bool {
		busy := 0
		for _, lease := range leases {
			if lease.Owner != "" && lease.Owner != name && (lease.State == "running" || lease.State == "done") {
				busy++
			}
		}

		return busy == size
	})
}

// Voters waits until want nodes are active voters of the embedded raft.
func (f *Fleet) Voters(ctx context.Context, want int) error { return f.active(ctx, want, true) }

// Active waits until want nodes are active, with or without a vote.
func (f *Fleet) Active(ctx context.Context, want int) error { return f.active(ctx, want, false) }

func (f *Fleet) active(ctx context.Context, want int, voters bool) error {
	return Eventually(ctx, 30*time.Second, func() error {
		out, err := f.list(ctx, "nodes")
		if err != nil {
			return err
		}

		var answer struct {
			Nodes []struct {
				Name, State string
				Voter       bool
			}
		}
		if err := json.Unmarshal(out, &answer); err != nil {
			return err
		}

		size := 0
		for _, node := range answer.Nodes {
			if (node.Voter || !voters) && node.State == "active" {
				size++
			}
		}

		if size != want {
			return fmt.Errorf("%d of %d nodes: %s", size, want, out)
		}

		return nil
	})
}
