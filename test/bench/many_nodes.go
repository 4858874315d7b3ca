package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	manyNodes = 30 // the small cluster has a third
	// maxNodeGrowth is how much an idle cost may grow with three times the nodes.
	maxNodeGrowth = 3.5
	// patientTTL is long enough for many nodes on a busy machine.
	patientTTL = 10 * time.Second
	// quietTime lets what a start or a look at the leases has caused come to its end.
	quietTime = 35 * time.Second
	// countTime is twice the time of a lifeline.
	countTime   = 50 * time.Second
	queueRoutes = 10
)

// etcdFleet is a cluster on etcd, whose nodes reach each other through relays.
type etcdFleet struct {
	fleet.Fleet
	servers *program
	etcd    *harness.EtcdMember
	names   []string
	// connections and packets count what nodes have sent to each other.
	connections, packets atomic.Int64
}

func (w *work) newEtcdFleet(servers *program) *etcdFleet {
	etcd := harness.Etcd(servers, 1)
	nodes := &etcdFleet{servers: servers, etcd: etcd.Members[0], Fleet: fleet.Fleet{
		Bin: w.fenced, Dir: servers.TempDir(), TTL: patientTTL, Coordinator: etcd.URL(), NewPort: func() int { return harness.FreePort(servers) },
	}}
	servers.Cleanup(nodes.KillAll)

	return nodes
}

// addNode starts a node that advertises its relay.
func (f *etcdFleet) addNode(ctx context.Context, env ...string) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}

	f.servers.Cleanup(func() { _ = listener.Close() })
	name := fmt.Sprint("n", len(f.names)+1)
	if err := f.Start(name, append(env, "MQBD_ADVERTISE="+listener.Addr().String())...); err != nil {
		return err
	}

	f.names = append(f.names, name)
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			f.connections.Add(1)
			go f.relay(client, f.Addr(name))
		}
	}()

	return fleet.Eventually(ctx, stallTimeout, func() error { return f.checkReady(ctx, name) })
}

func (f *etcdFleet) relay(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}

	go func() {
		defer server.Close()
		_, _ = io.Copy(server, io.TeeReader(client, writeCounter{&f.packets}))
	}()
	_, _ = io.Copy(client, server)
}

type writeCounter struct{ writes *atomic.Int64 }

func (c writeCounter) Write(data []byte) (int, error) {
	c.writes.Add(1)
	return len(data), nil
}

func (f *etcdFleet) checkReady(ctx context.Context, name string) error {
	_, err := getText(ctx, "http://"+f.Addr(name)+"/readyz")
	return err
}

func getText(ctx context.Context, url string) (string, error) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("GET %s: %s: %s", url, response.Status, text)
	}

	return string(text), err
}

// startQueue applies routes that read an idle queue, and waits until their partitions run. keys are added to each route.
func (f *etcdFleet) startQueue(ctx context.Context, w *work, partitions int, keys string) error {
	load, err := fedLoad(fedInput{keys: "consumer: bench", isQueue: true, seed: 1, start: startSystem("nats")})(w, ctx, 1)
	if err != nil {
		return err
	}

	perRoute := max(partitions/queueRoutes, 1)
	_, spec, _ := strings.Cut(strings.Replace(load.routes, "partitions: 1", fmt.Sprint("partitions: ", perRoute, keys), 1), ":")
	var routes strings.Builder
	for i := range queueRoutes {
		fmt.Fprintf(&routes, "r%d:%s", i, strings.Replace(spec, "consumer: bench", fmt.Sprint("consumer: c", i), 1))
	}

	path := filepath.Join(f.Dir, "routes.yaml")
	if err := os.WriteFile(path, []byte(routes.String()), 0o600); err != nil {
		return err
	}

	if _, err := fleet.Run(ctx, filepath.Join(f.Bin, "mqbctl"), "--server", f.Addr("n1"), "apply", path); err != nil {
		return err
	}

	// A look at the leases would cost a node memory for each partition.
	return fleet.Eventually(ctx, stallTimeout, func() error {
		started := 0
		for _, name := range f.names {
			started += strings.Count(f.Log(name), "msg=running")
		}

		if started < perRoute*queueRoutes {
			return fmt.Errorf("%d of %d partitions have started", started, partitions)
		}

		return nil
	})
}

// countAtEtcd reads etcd's own metrics. A keepalive is a message in a stream, so it counts messages and not calls.
func (f *etcdFleet) countAtEtcd(ctx context.Context) ([]figure, error) {
	text, err := getText(ctx, "http://"+f.etcd.Addr+"/metrics")
	sum := func(metric string) (total float64) {
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, metric) {
				value, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
				total += value
			}
		}

		return total
	}

	return append([]figure{
		{"requests to etcd", sum("grpc_server_msg_received_total{"), 1, 1},
		{"watch events", sum("etcd_debugging_mvcc_events_total "), 1, 1},
		{"bytes from etcd", sum("etcd_network_client_grpc_sent_bytes_total "), 1, 0},
	}, f.countBetweenNodes()...), err
}

func (f *etcdFleet) countBetweenNodes() []figure {
	return []figure{{"new connections between nodes", float64(f.connections.Load()), 1, 1}, {"packets between nodes", float64(f.packets.Load()), 1, 1}}
}

// ratesOver returns by how much counters grow in a second.
func ratesOver(ctx context.Context, length time.Duration, count func(context.Context) ([]figure, error)) ([]figure, error) {
	first, err := count(ctx)
	began := time.Now()
	sleepContext(ctx, length)

	rates, lastErr := count(ctx)
	for i := range rates {
		rates[i].value = (rates[i].value - first[i].value) / time.Since(began).Seconds()
	}

	return rates, cmp.Or(err, lastErr)
}

// measureManyNodes runs the jobs that measure what the size of a cluster costs.
func (w *work) measureManyNodes(ctx context.Context) (failed error) {
	for _, job := range []struct {
		name    string
		size    int
		measure func(context.Context, int) error
	}{{"many-nodes", manyNodes, w.compareClusters}, {"foreign-partitions", foreignPartitions, w.measureForeign}} {
		if ctx.Err() != nil || !isSelected(job.name) {
			continue
		}

		if err := job.measure(ctx, cmp.Or(givenSizes[job.name], job.size)); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", job.name, err))
		}

		w.stopServers()
	}

	return failed
}

// compareClusters fails if an idle cost grows faster than the nodes, or if an outage keeps opening connections.
func (w *work) compareClusters(ctx context.Context, size int) (failed error) {
	smallIdle, smallOutage, err := w.measureFleet(ctx, size/3)
	if err != nil {
		return err
	}

	idle, outage, err := w.measureFleet(ctx, size)
	if err != nil {
		return err
	}

	fmt.Printf("\n| each second, TTL %v | %d nodes | %d nodes | factor |\n|---|---|---|---|\n", patientTTL, size/3, size)
	compare := func(phase string, small, large figure) (factor float64) {
		factor = large.value / max(small.value, small.floor)
		fmt.Printf("| %s: %s | %.*f | %.*f | %.1f |\n", phase, large.name, small.decimals, small.value, large.decimals, large.value, factor)
		return factor
	}

	for i, large := range idle {
		if factor := compare("idle", smallIdle[i], large); factor > maxNodeGrowth {
			failed = errors.Join(failed, fmt.Errorf("idle %s grow %.1f times, at most %g", large.name, factor, maxNodeGrowth))
		}
	}

	for i, large := range outage {
		compare("outage", smallOutage[i], large)
	}

	// Only lifelines still open connections.
	if opened := outage[0].value; opened > float64(size) {
		failed = errors.Join(failed, fmt.Errorf("an outage opens %.0f connections a second, at most %d", opened, size))
	}

	return failed
}

// measureFleet measures a cluster with two partitions for each node, first idle and then while etcd is frozen.
func (w *work) measureFleet(ctx context.Context, size int) (idle, outage []figure, err error) {
	servers := &program{ctx: ctx}
	defer servers.runCleanups()

	nodes := w.newEtcdFleet(servers)
	for range size {
		if err := nodes.addNode(ctx); err != nil {
			return nil, nil, err
		}
	}

	if err := cmp.Or(nodes.Active(ctx, size), nodes.startQueue(ctx, w, 2*size, "")); err != nil {
		return nil, nil, err
	}

	sleepContext(ctx, quietTime)
	if idle, err = ratesOver(ctx, countTime, nodes.countAtEtcd); err != nil {
		return nil, nil, err
	}

	outage, err = nodes.measureOutage(ctx)
	return idle, outage, err
}

// measureOutage fails unless all nodes agree on the outage, and so stay ready.
func (f *etcdFleet) measureOutage(ctx context.Context) ([]figure, error) {
	f.etcd.Process().Freeze()
	defer f.etcd.Process().Thaw()

	sleepContext(ctx, patientTTL)
	rates, err := ratesOver(ctx, 2*patientTTL, func(context.Context) ([]figure, error) {
		var cpu time.Duration
		for _, name := range f.names {
			cpu += processCPU(f.Pid(name))
		}

		return append(f.countBetweenNodes(), figure{"CPU ms of all nodes", float64(cpu.Milliseconds()), 1, 0}), nil
	})
	for _, name := range f.names {
		err = cmp.Or(err, f.checkReady(ctx, name))
	}

	return rates, err
}
