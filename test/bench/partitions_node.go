package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/lease/kv"
	"github.com/mqbridge/mqb/test/fleet"
)

// stallTimeout is how long a job waits for partitions that don't start, or for records that don't arrive.
const stallTimeout = 2 * time.Minute

// watchedNode is a cluster of one node, which keeps its lease while it is frozen.
type watchedNode struct {
	*fleet.Fleet
	pid int
	// frozenRevision is the revision of a node that can't answer, or 0.
	frozenRevision int64
}

func (w *work) startWatchedNode(ctx context.Context) (*watchedNode, error) {
	dir, err := os.MkdirTemp(w.dir, "node-")
	if err != nil {
		return nil, err
	}

	nodes := &fleet.Fleet{Bin: w.fenced, Dir: dir, TTL: 10 * time.Minute}
	if err := nodes.Start("n1"); err != nil {
		return nil, err
	}

	if err := nodes.Voters(ctx, 1); err != nil {
		nodes.KillAll()
		return nil, fmt.Errorf("%w\n%s", err, nodes.Log("n1"))
	}

	return &watchedNode{Fleet: nodes, pid: nodes.Pid("n1")}, nil
}

// withLog adds the end of the node's log to an error.
func (n *watchedNode) withLog(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}

	log := n.Log("n1")
	return fmt.Errorf("%w\n%s", err, log[max(0, len(log)-2000):])
}

// startRoutes applies routes, and waits until all their partitions run or are done.
func (n *watchedNode) startRoutes(ctx context.Context, routes string, size int) error {
	path := filepath.Join(n.Dir, "routes.yaml")
	if err := os.WriteFile(path, []byte(routes), 0o600); err != nil {
		return err
	}

	// The timeout of Fleet.Ctl is too short for hundreds of routes.
	if _, err := fleet.Run(ctx, filepath.Join(n.Bin, "mqbctl"), "--server", n.Addr("n1"), "apply", path); err != nil {
		return err
	}

	return fleet.Eventually(ctx, stallTimeout, func() error {
		// A look at the leases would cost the node CPU time for each partition.
		if started := strings.Count(n.Log("n1"), "msg=running"); started < size {
			return fmt.Errorf("%d of %d partitions have started", started, size)
		}

		sleepContext(ctx, time.Second) // for the status
		leases, err := n.Leases(ctx)
		if started := leases.Count("running", "") + leases.Count("done", ""); err == nil && started != size {
			return fmt.Errorf("%d of %d partitions run", started, size)
		}

		return err
	})
}

// nodeMetrics has the figures of one scrape.
type nodeMetrics struct{ series, goroutines, epochs, written float64 }

func (n *watchedNode) scrape(ctx context.Context) (metrics nodeMetrics, err error) {
	text, err := n.Get(ctx, "/metrics")
	for line := range strings.Lines(string(text)) {
		if line[0] == '#' {
			continue
		}

		metrics.series++
		value, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
		switch {
		case strings.HasPrefix(line, "go_goroutines "):
			metrics.goroutines = value
		case strings.HasPrefix(line, "mqb_partition_epoch{"):
			metrics.epochs += value
		case strings.HasPrefix(line, "mqb_records_total{") && strings.Contains(line, `result="written"`):
			metrics.written += value
		}
	}

	return metrics, err
}

// revision counts the transactions that have changed the coordinator. Only a backup shows that.
func (n *watchedNode) revision(ctx context.Context) (int64, error) {
	if n.frozenRevision != 0 {
		return n.frozenRevision, nil
	}

	backup, err := n.Get(ctx, "/v1/backup")
	if err != nil {
		return 0, err
	}

	store := kv.New(kv.Options{})
	defer store.Close()
	err = store.Restore(bytes.NewReader(backup))

	return store.Revision(), err
}

// phaseCost has the figures of one phase. Its pairs are for the input's server and the output's server.
type phaseCost struct {
	name      string
	wall, cpu time.Duration
	peakMiB   float64
	// sockets has the highest counts, except that it has the last ones for an idle node.
	sockets, requestRates [2]float64
	writeRate             float64
	nodeMetrics           // at the end
}

// figure is a column of the table. Values below floor are too small to compare.
type figure struct {
	name         string
	value, floor float64
	decimals     int
}

func (c phaseCost) figures() []figure {
	return []figure{
		{"time s", c.wall.Seconds(), 1, 1}, {"CPU s", c.cpu.Seconds(), 0.1, 2}, {"RssAnon MiB", c.peakMiB, 1, 0},
		{"goroutines", c.goroutines, 1, 0},
		{"input sockets", c.sockets[0], 1, 0}, {"input requests/s", c.requestRates[0], 2, 1},
		{"output sockets", c.sockets[1], 1, 0}, {"output requests/s", c.requestRates[1], 2, 1},
		{"series", c.series, 1, 0}, {"coordinator writes/s", c.writeRate, 1, 1}, {"epochs", c.epochs, 1, 0},
	}
}

func (c phaseCost) String() string {
	row := c.name + " |"
	for _, column := range c.figures() {
		row += fmt.Sprintf(" %.*f |", column.decimals, column.value)
	}

	return row
}

// phaseMeter measures a node during one phase.
type phaseMeter struct {
	phaseCost
	// markProgress moves the end of the phase to now. finish reads the other figures.
	markProgress, finish func()
}

// measurePhase measures run. If run doesn't call the functions of the meter, the phase ends when it returns.
func (n *watchedNode) measurePhase(ctx context.Context, name string, ports [2]string, run func(*phaseMeter) error) (phaseCost, error) {
	firstRevision, failed := n.revision(ctx)
	sockets := &socketWatch{pid: n.pid, ports: ports, segments: map[string]int{}}
	sockets.look()
	sentBefore := sockets.sent
	defer repeatEvery(500*time.Millisecond, sockets.look)()

	memory := &memoryWatch{pid: n.pid}
	defer repeatEvery(20*time.Millisecond, memory.look)()

	meter := &phaseMeter{phaseCost: phaseCost{name: name}}
	began, cpuBefore := time.Now(), processCPU(n.pid)
	meter.markProgress = func() { meter.wall, meter.cpu = time.Since(began), processCPU(n.pid)-cpuBefore }
	meter.finish = func() {
		seconds := time.Since(began).Seconds()
		meter.peakMiB = memory.peak()

		sockets.look()
		sockets.mu.Lock()
		defer sockets.mu.Unlock()
		if meter.sockets = sockets.most; name == "idle" {
			meter.sockets = sockets.open
		}

		for side, sent := range sockets.sent {
			meter.requestRates[side] = (sent - sentBefore[side]) / seconds
		}

		revision, err := n.revision(ctx)
		metrics, scrapeErr := n.scrape(ctx)
		meter.writeRate, meter.nodeMetrics = float64(revision-firstRevision)/seconds, metrics
		failed = errors.Join(failed, err, scrapeErr, sockets.err)
	}

	if err := run(meter); err != nil {
		return phaseCost{}, fmt.Errorf("%s: %w", name, err)
	}

	if meter.wall == 0 {
		meter.markProgress()
		meter.finish()
	}

	return meter.phaseCost, failed
}

// repeatEvery calls look in the background until stop is called.
func repeatEvery(interval time.Duration, look func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for ; ctx.Err() == nil; sleepContext(ctx, interval) {
			look()
		}
	}()

	return cancel
}

// memoryWatch finds the highest RssAnon of a process. The kernel's own peak includes the program file.
type memoryWatch struct {
	pid int

	mu  sync.Mutex
	mib float64
}

func (m *memoryWatch) look() {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kib float64
	_, _ = fmt.Sscan(rest, &kib)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.mib = max(m.mib, kib/1024)
}

func (m *memoryWatch) peak() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mib
}

// socketWatch counts the sockets of a process to two ports, and the TCP segments with data that it sends.
// A request is one segment, unless it is larger than 64 KiB. What a socket sends between the last look
// and its end is missed.
type socketWatch struct {
	pid   int
	ports [2]string

	mu               sync.Mutex
	segments         map[string]int // by inode
	open, most, sent [2]float64
	err              error
}

var socketLine = regexp.MustCompile(`\bino:(\d+) .*\bdata_segs_out:(\d+)`)

func (s *socketWatch) look() {
	s.mu.Lock()
	defer s.mu.Unlock()

	isOwned := map[string]bool{}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.pid))
	for _, file := range files {
		link, _ := os.Readlink(file)
		isOwned[link] = true
	}

	for side, port := range s.ports {
		if port == "" {
			continue
		}

		list, err := exec.Command("ss", "-tineHO", "state", "established", "dport", "=", ":"+port).Output()
		if err != nil {
			s.err = fmt.Errorf("ss (Debian: iproute2): %w", err)
		}

		s.open[side] = 0
		for _, match := range socketLine.FindAllStringSubmatch(string(list), -1) {
			if inode := match[1]; isOwned["socket:["+inode+"]"] {
				count, _ := strconv.Atoi(match[2])
				s.open[side]++
				s.sent[side] += float64(count - s.segments[inode])
				s.segments[inode] = count
			}
		}

		s.most[side] = max(s.most[side], s.open[side])
	}
}
