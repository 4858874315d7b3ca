package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// restartDelay is how long a killed node stays away.
	restartDelay = 3 * time.Second
	// maxCrashes is how often a node may exit with an error before the demo fails.
	maxCrashes = 3
)

// node is one member of the cluster, over all its processes.
type node struct {
	name, address string
	client        *client.Client
	trap          trap
	process       atomic.Pointer[os.Process]
}

func (n *node) signal(sig syscall.Signal) error {
	if process := n.process.Load(); process != nil {
		return process.Signal(sig)
	}

	return fmt.Errorf("node %s is not running", n.name)
}

// freeAddress returns a loopback address that none of the nodes has. Its port is below those of outgoing
// connections, so that none of them takes it while the node is away.
func freeAddress(nodes []*node) (address string, err error) {
	for range 100 {
		address = fmt.Sprintf("127.0.0.1:%d", 10_000+rand.IntN(8000)) // #nosec G404 -- protects nothing
		if slices.ContainsFunc(nodes, func(n *node) bool { return n.address == address }) {
			continue
		}

		var listener net.Listener
		if listener, err = net.Listen("tcp", address); err == nil {
			return address, listener.Close()
		}
	}

	return "", fmt.Errorf("find a free port: %w", err)
}

// superviseNode keeps a node running until ctx ends, and then kills it.
func (d *demo) superviseNode(ctx context.Context, n *node) error {
	runtime.LockOSThread() // Linux kills a child when the thread ends that has started it
	defer runtime.UnlockOSThread()

	for crashes := 0; ; {
		status, err := d.runProcess(ctx, n)
		if err != nil || ctx.Err() != nil {
			return err
		}

		if status.ExitStatus() > 0 {
			if crashes++; crashes == maxCrashes {
				return fmt.Errorf("node %s keeps failing: %s", n.name, d.lastLogLine(n))
			}
		}

		d.board.nodeEnded(n.name, status.Signaled())
		if wait.Sleep(ctx, restartDelay) != nil {
			return nil
		}
	}
}

// runProcess runs one process of a node, and reports what happens to it, whoever sends the signals.
func (d *demo) runProcess(ctx context.Context, n *node) (status syscall.WaitStatus, err error) {
	process, lifeline, err := d.startProcess(n)
	if err != nil {
		return 0, fmt.Errorf("start node %s: %w", n.name, err)
	}
	defer lifeline.Close()

	n.process.Store(process)
	defer n.process.Store(nil)
	defer context.AfterFunc(ctx, func() { _ = process.Kill() })()
	d.board.nodeStarted(n.name, process.Pid)

	for {
		switch _, err := syscall.Wait4(process.Pid, &status, syscall.WUNTRACED|syscall.WCONTINUED, nil); {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return 0, errors.Join(fmt.Errorf("wait for node %s: %w", n.name, err), process.Kill())
		case status.Exited() || status.Signaled():
			return status, nil
		case isContinued(status):
			d.board.nodeWoke(n.name)
		default:
			d.board.nodeFroze(n.name, n.trap.takeCommit())
		}
	}
}

// startProcess starts a node, which exits when lifeline is closed.
func (d *demo) startProcess(n *node) (_ *os.Process, lifeline *os.File, err error) {
	args := []string{roleNode, string(d.workspace), n.name, n.address}
	if first := d.nodes[0]; n != first {
		args = append(args, first.address)
	}

	cmd, err := childCommand(args...)
	if err != nil {
		return nil, nil, err
	}

	log, err := os.Create(d.workspace.path(n.name + ".log"))
	if err != nil {
		return nil, nil, err
	}
	defer log.Close()

	input, lifeline, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer input.Close()

	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = input, log, log, []*os.File{d.sweeper.hold}
	cmd.Dir, cmd.SysProcAttr = d.workspace.file(), nodeAttributes()
	if err := cmd.Start(); err != nil {
		return nil, nil, errors.Join(err, lifeline.Close())
	}

	return cmd.Process, lifeline, nil
}

// maxLogBytes is far more than a node writes before it fails to start.
const maxLogBytes = 16 << 20

func (d *demo) lastLogLine(n *node) string {
	log, _ := limit.ReadFile(d.workspace.path(n.name+".log"), maxLogBytes)
	text := strings.TrimSpace(string(log))
	return text[strings.LastIndexByte(text, '\n')+1:]
}
