package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/leasetest"
)

func TestConformanceOfOneNode(t *testing.T) {
	t.Parallel()
	leasetest.Run(t, func(t *testing.T) *leasetest.Harness {
		return &leasetest.Harness{Clients: []lease.Coordinator{newCluster(t, 1, smallHistory())[0]}, HistoryEvents: testHistory}
	})
}

func TestConformanceOfThreeNodes(t *testing.T) {
	t.Parallel()
	leasetest.Run(t, func(t *testing.T) *leasetest.Harness {
		// No leader may lose its leadership on a busy machine: the suite does not
		// expect requests with an unknown outcome.
		options := smallHistory()
		options.HeartbeatTimeout = 2 * time.Second
		nodes := newCluster(t, 3, options)
		harness := &leasetest.Harness{HistoryEvents: testHistory}
		first, rest := waitForLeader(t, nodes)
		cut := append([]*node{first}, rest...)
		for _, node := range cut {
			harness.Clients = append(harness.Clients, node)
		}

		harness.SetAvailable = func(_ *testing.T, i int, up bool) { cut[i].setCut(!up) }
		if testing.Short() {
			return harness
		}

		harness.Disturb = func(t *testing.T) {
			for range 2 { // each time another node becomes the leader
				old, rest := waitForLeader(t, nodes)
				old.setCut(true)
				waitForLeader(t, rest)
				old.setCut(false)
			}

			waitForLeader(t, nodes)
		}
		return harness
	})
}

func TestANewLeaderTakesOverAndNothingIsLost(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a lease's end")
	}

	t.Parallel()
	replaceLeader(t)
}

func BenchmarkBoundReplaceLeader(b *testing.B) {
	for b.Loop() {
		replaceLeader(b)
	}
}

func replaceLeader(t testing.TB) {
	nodes := newCluster(t, 3, Options{})
	old, rest := waitForLeader(t, nodes)
	ctx := t.Context()
	held, err := rest[0].Grant(ctx, 6*time.Second)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := rest[0].Txn(ctx, nil, []lease.Op{lease.PutLeased("/held", nil, held)}); err != nil {
		t.Fatal(err)
	}

	from := put(t, old, "/n", "0") + 1
	watches := []<-chan lease.WatchResponse{rest[0].Watch(ctx, "/n", from), rest[1].Watch(ctx, "/n", from)}
	for i := 1; i <= 10; i++ {
		put(t, rest[i%2], "/n", fmt.Sprint(i))
	}

	old.setCut(true)
	cut := time.Now()
	if value := get(t, rest[0], "/n"); value != "10" {
		t.Fatalf("the new leader knows %q", value)
	}

	testkit.BoundInBenchmark(t, "election", time.Since(cut), 20*time.Second)

	if _, err := rest[1].KeepAlive(ctx, held); err != nil {
		t.Fatalf("the lease did not survive its leader: %v", err)
	}

	for i := 11; i <= 20; i++ {
		put(t, rest[i%2], "/n", fmt.Sprint(i))
	}

	for _, watch := range watches {
		for want := 1; want <= 20; want++ {
			if response := <-watch; response.Err != nil || string(response.Events[0].KV.Value) != fmt.Sprint(want) {
				t.Fatalf("watch: %+v, want value %d", response, want)
			}
		}
	}

	// Nobody renews the lease, so the new leader ends it.
	waitUntil(t, "the lease's end", func() bool { _, ok := rest[0].store.TTL(held); return !ok })
	old.setCut(false)
	waitUntil(t, "the old leader follows", func() bool { return old.State() == hraft.Follower.String() })
	if value := get(t, old, "/n"); value != "20" {
		t.Fatalf("the old leader knows %q", value)
	}
}

// State returns the member's raft state.
func (n *node) State() string { return n.raft.Load().State().String() }

func TestALeaderCutOffAnswersNothing(t *testing.T) {
	t.Parallel()
	askCutOffLeader(t)
}

func BenchmarkBoundAskCutOffLeader(b *testing.B) {
	for b.Loop() {
		askCutOffLeader(b)
	}
}

func askCutOffLeader(t testing.TB) {
	nodes := newCluster(t, 3, Options{})
	old, rest := waitForLeader(t, nodes)
	id, err := old.Grant(t.Context(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}

	put(t, old, "/x", "1")
	old.setCut(true)
	for name, call := range map[string]func(context.Context) error{
		"get":       func(ctx context.Context) error { _, _, err := old.Get(ctx, "/x"); return err },
		"keepalive": func(ctx context.Context) error { _, err := old.KeepAlive(ctx, id); return err },
		"txn": func(ctx context.Context) error {
			_, err := old.Txn(ctx, nil, []lease.Op{lease.Put("/x", nil)})
			return err
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
		begin := time.Now()
		err := call(ctx)
		cancel()
		if !errors.Is(err, lease.ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}

		testkit.BoundInBenchmark(t, name, time.Since(begin), 8*time.Second)
	}

	waitUntil(t, "a successor", func() bool { name, _ := rest[0].Leader(); return name != "" && name != old.options.Node })
	put(t, rest[0], "/x", "2")
	old.setCut(false)
	if value := get(t, old, "/x"); value != "2" {
		t.Fatalf("read %q", value)
	}
}

func TestAFullRestartKeepsEverything(t *testing.T) {
	t.Parallel()
	testFullRestart(t, false)
}

// testFullRestart restarts all three members. With moved, two of them get new
// addresses.
func testFullRestart(t *testing.T, moved bool) {
	t.Helper()
	nodes := newCluster(t, 3, Options{})
	id, err := nodes[1].Grant(t.Context(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := nodes[1].Txn(t.Context(), nil, []lease.Op{lease.PutLeased("/held", []byte("v"), id)}); err != nil {
		t.Fatal(err)
	}

	var rev int64
	for i := range 50 {
		rev = put(t, nodes[i%3], "/n", fmt.Sprint(i))
	}

	if err := nodes[0].raft.Load().Snapshot().Error(); err != nil { // one from a snapshot, two from logs
		t.Fatal(err)
	}

	for _, node := range nodes {
		node.stop()
	}

	for i, node := range nodes {
		node.reopen(moved && i > 0)
	}

	for _, node := range nodes {
		if value := get(t, node, "/n"); value != "49" {
			t.Fatalf("%s knows %q", node.options.Node, value)
		}

		if got := node.store.Revision(); got != rev {
			t.Fatalf("%s is at revision %d, was at %d", node.options.Node, got, rev)
		}
	}

	if ttl, err := nodes[2].KeepAlive(t.Context(), id); err != nil || ttl != time.Minute {
		t.Fatalf("lease after the restart: %v, %v", ttl, err)
	}

	if got := put(t, nodes[2], "/n", "50"); got != rev+1 {
		t.Fatalf("revision %d after %d", got, rev)
	}

	waitUntil(t, "new addresses in the configuration", func() bool {
		for _, node := range nodes {
			if server, _ := nodes[0].findServer(hraft.ServerID(node.options.Node)); string(server.Address) != node.options.Advertise {
				return false
			}
		}

		return true
	})
}

func TestASoleNodeThatMovedIsFoundAtItsNewAddress(t *testing.T) {
	t.Parallel()
	node := newCluster(t, 1, Options{})[0]
	put(t, node, "/x", "1")
	node.restart(true)
	if value := get(t, node, "/x"); value != "1" {
		t.Fatalf("read %q", value)
	}

	waitUntil(t, "the new address", func() bool { members := node.Members(t.Context()); return members[0].Address == node.options.Advertise })
	other := newNode(t, "other", t.TempDir(), Options{Join: []string{node.options.Advertise}})
	if value := get(t, other, "/x"); value != "1" {
		t.Fatalf("read %q", value)
	}
}

func TestAFollowerStepsInForARemovedVoter(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 4, Options{})
	first, rest := waitForLeader(t, nodes)
	waitForVoters(t, first, 3)
	var gone string
	for _, member := range first.Members(t.Context()) {
		if !member.Reachable {
			t.Errorf("%s is not reachable", member.Node)
		}

		if member.Voter && !member.Leader {
			gone = member.Node
		}
	}

	if err := rest[0].Remove(t.Context(), gone); err != nil {
		t.Fatal(err)
	}

	waitUntil(t, "three voters of three", func() bool { return len(first.voters()) == 3 && len(first.servers()) == 3 })
	if err := first.Remove(t.Context(), gone); err == nil {
		t.Error("removed twice")
	}

	put(t, first, "/x", "1")
}

func TestRemovingTheLeaderOrTheOnlyVoter(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{})
	first, rest := waitForLeader(t, nodes)
	if err := rest[0].Remove(t.Context(), first.options.Node); err != nil {
		t.Fatal(err)
	}

	put(t, rest[0], "/x", "1")
	if value := get(t, rest[1], "/x"); value != "1" {
		t.Fatalf("read %q", value)
	}

	one := newCluster(t, 1, Options{})[0]
	if err := one.Remove(t.Context(), one.options.Node); err == nil {
		t.Error("a group of nobody")
	}
}

func TestAVoterThatLostItsDiskJoinsAsNew(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{})
	put(t, nodes[0], "/x", "1")
	_, rest := waitForLeader(t, nodes)
	wiped := rest[0]
	wiped.stop()
	wiped.options.DataDir, wiped.options.Join = filepath.Join(t.TempDir(), "empty"), []string{rest[1].options.Advertise}
	wiped.reopen(false)
	if value := get(t, wiped, "/x"); value != "1" {
		t.Fatalf("read %q", value)
	}

	waitForVoters(t, rest[1], 3)
}

func TestANameOfALiveNodeIsNotGivenAway(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{})
	_, rest := waitForLeader(t, nodes)
	thief := newNode(t, rest[0].options.Node, t.TempDir(), Options{Join: []string{rest[1].options.Advertise}})
	reply, err := thief.peers.callMember(t.Context(), rest[1].options.Advertise, verbJoin,
		lease.Encode(candidate{Node: thief.options.Node, Address: thief.options.Advertise, Instance: thief.instance}))
	if err != nil || reply.status != statusRefused {
		t.Fatalf("status %d, %v", reply.status, err)
	}

	if thief.IsReady() {
		t.Fatal("two nodes of one name")
	}

	if revision := put(t, rest[0], "/x", "1"); revision == 0 {
		t.Fatal("the rightful one is out")
	}
}

func TestAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	node := newCluster(t, 1, Options{})[0]
	conn, err := net.Dial("tcp", node.options.Advertise)
	if err != nil {
		t.Fatal(err)
	}

	defer func() { _ = conn.Close() }()
	_, _ = conn.Write(encodePreface(prefaceCalls, "another"))
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) && err == nil {
		t.Fatal("it was answered")
	}
}

func TestOnePortServesHTTPBesideMembers(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{})
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "people") })}
	done := make(chan error)
	go func() { done <- srv.Serve(nodes[1].http) }()
	defer func() { _ = srv.Close(); <-done }()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	// Silent connections must not block others.
	for range 50 {
		conn, err := net.Dial("tcp", nodes[1].options.Advertise)
		if err != nil {
			t.Fatal(err)
		}

		defer func() { _ = conn.Close() }()
	}

	for i := range 5 {
		res, err := client.Get("http://" + nodes[1].options.Advertise)
		if err != nil {
			t.Fatal(err)
		}

		data, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if string(data) != "people" {
			t.Fatalf("got %q", data)
		}

		put(t, nodes[1], "/x", fmt.Sprint(i))
	}
}

func TestGarbageFromAMemberCostsItsConnectionOnly(t *testing.T) {
	t.Parallel()
	node := newCluster(t, 1, Options{})[0]
	for _, garbage := range []string{
		string(encodePreface(prefaceCalls, "test")) + "\xff\xff\xff\xff",
		string(encodePreface(prefaceCalls, "test")) + "\x00\x00\x00\x02ab",
		string(encodePreface(prefaceCalls, "test")) + "\x00\x00\x00\x0900000000\x01",
		string(encodePreface(prefaceRaft, "test")) + "\xff\xff",
		"\x00mqb\x02x\n",
		"\x00",
	} {
		conn, err := net.Dial("tcp", node.options.Advertise)
		if err != nil {
			t.Fatal(err)
		}

		_, _ = conn.Write([]byte(garbage))
		_ = conn.(*net.TCPConn).CloseWrite()
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		_, _ = io.Copy(io.Discard, conn)
		_ = conn.Close()
	}

	put(t, node, "/x", "1")
}

func TestASnapshotReachesAMemberFarBehind(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, Options{})
	first, rest := waitForLeader(t, nodes)
	behind := rest[1]
	put(t, first, "/x", "0")
	from := behind.store.Revision() + 1
	behind.setCut(true)
	for i := range 3 * trailingEntries / 64 {
		done := make(chan error, 64)
		for range 64 {
			go func() {
				_, err := first.Txn(t.Context(), nil, []lease.Op{lease.Put("/x", fmt.Append(nil, i))})
				done <- err
			}()
		}

		for range 64 {
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
	}

	if err := first.raft.Load().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}

	want := get(t, first, "/x")
	behind.setCut(false)
	waitUntil(t, "the snapshot", func() bool { return behind.store.Revision() == first.store.Revision() })
	if value := get(t, behind, "/x"); value != want {
		t.Fatalf("read %q", value)
	}

	if response := <-behind.Watch(t.Context(), "/x", from); !errors.Is(response.Err, lease.ErrCompacted) {
		t.Fatalf("a watch over the gap got %+v", response)
	}
}

func TestASoleNodeStartsWithoutWaitingForAnElection(t *testing.T) {
	dir := t.TempDir()
	options := Options{Cluster: "test", Node: "n", DataDir: dir, Advertise: "127.0.0.1:1", HeartbeatTimeout: time.Hour, Log: slog.New(slog.DiscardHandler)}
	for _, what := range []string{"new", "existing", "existing"} {
		begin := time.Now()
		engine, err := Open(options)
		if err != nil {
			t.Fatal(err)
		}

		put(t, engine, "/x", what)
		took := time.Since(begin)
		t.Logf("%s data: first transaction after %v", what, took)
		if err := engine.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestADirectoryInUseIsRefused(t *testing.T) {
	t.Parallel()
	node := newCluster(t, 1, Options{})[0]
	options := node.options
	if _, err := Open(options); err == nil {
		t.Fatal("two processes on one directory")
	}
}

func BenchmarkTxn(b *testing.B) {
	engine, err := Open(Options{Cluster: "test", Node: "n", DataDir: b.TempDir(), Advertise: "127.0.0.1:1", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}

	defer func() { _ = engine.Close() }()
	b.SetParallelism(64)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := engine.Txn(context.Background(), nil, []lease.Op{lease.Put("/x", make([]byte, 200))}); err != nil {
				b.Error(err)
			}
		}
	})
}
