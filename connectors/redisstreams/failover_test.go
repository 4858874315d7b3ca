//go:build servers

package redisstreams_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// leastRights are those that the manual names.
var leastRights = []string{"on", ">hunter2", "~*", "+@stream", "+@transaction", "+ping"}

// writeAtLast retries like a route. No error may blame the record.
func writeAtLast(p *runs.Partition, writer connectors.PlainWriter, payload string) {
	p.Helper()
	harness.Eventually(p.TB, time.Minute, func() error {
		err := writer.Write(p.Timeout(), runs.Batch(payload), 0, 1)
		if class := connectors.Classify(err); err != nil && class != connectors.ClassConnection {
			p.Fatalf("%s: %v", class, err)
		}

		return err
	})
}

// wantReadAtLast starts runs like a route, until one has read these payloads.
func wantReadAtLast(p *runs.Partition, source connectors.Source, want ...string) {
	p.Helper()
	harness.Eventually(p.TB, time.Minute, func() error {
		if _, err := source.Identify(p.Timeout(), p.Claim.Partition, p.Claim.Record.Source); err != nil {
			runs.WantRetry(p.TB, err)
			return err
		}

		return nil
	})
	wantRead(p, nextRun(p, source), want...)
}

// awaitReplica waits until a replica has everything that its primary has now.
func awaitReplica(t *testing.T, primary, replica *harness.RedisServer) {
	t.Helper()
	info, _ := primary.Must(t, "INFO", "replication").ToString()
	written := offsetIn(info)
	harness.Eventually(t, time.Minute, func() error {
		info, _ := replica.Must(t, "INFO", "replication").ToString()
		if offsetIn(info) < written || !strings.Contains(info, "master_link_status:up") {
			return fmt.Errorf("the replica is behind %d: %s", written, info)
		}

		return nil
	})
}

func offsetIn(info string) int {
	_, rest, _ := strings.Cut(info, "master_repl_offset:")
	digits, _, _ := strings.Cut(rest, "\r")
	offset, _ := strconv.Atoi(digits)

	return offset
}

func openStore(t *testing.T, url string) state.Store {
	t.Helper()
	store, err := state.Open(t.Context(), url, state.Options{Table: "keys"})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = store.Close() })

	return store
}

func saveAtLast(t *testing.T, store state.Store, key string) {
	t.Helper()
	harness.Eventually(t, time.Minute, func() error {
		return store.Save(t.Context(), map[string]state.Value{key: {Data: []byte("1")}}, 0)
	})
}

// Hazard: an idle partition kept the sink open, and with it the connection to the former primary.
func TestAConnectionToAFormerPrimaryIsReplaced(t *testing.T) {
	t.Parallel()
	former, next, p := harness.StartRedis(t), harness.StartRedis(t), runs.NewPartition(t)
	name := harness.NewProxy(t, former.Addr)
	endpoint := fmt.Sprintf(`redis_streams: {url: "redis://%s"}`, name.Addr)
	sink, source, store := runs.Sink(t, endpoint), runs.Source(t, endpoint), openStore(t, "redis://"+name.Addr)
	reader, idle, busy := nextRun(p, source), p.Writer(sink), p.Writer(sink)

	name.Retarget(next.Addr)
	former.Must(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(harness.FreePort(t)))
	runs.WantRetry(t, busy.Write(p.Timeout(), runs.Batch("a"), 0, 1), "READONLY")
	for _, writer := range []connectors.PlainWriter{busy, idle} {
		if err := writer.Write(p.Timeout(), runs.Batch("a"), 0, 1); err != nil {
			t.Fatal(err)
		}
	}

	_, err := p.Read(reader, 1, 0)
	runs.WantRetry(t, err)
	wantReadAtLast(p, source, "a", "a")
	saveAtLast(t, store, "k")
}

func TestSentinelsLeadToTheNewPrimary(t *testing.T) {
	t.Parallel()
	for _, isKilled := range []bool{true, false} {
		t.Run(fmt.Sprint("killed=", isKilled), func(t *testing.T) {
			t.Parallel()
			primary := harness.StartRedis(t, "--requirepass", "admin")
			primary.Password = "admin"
			replica := harness.StartRedisReplica(t, primary)
			for _, server := range []*harness.RedisServer{primary, replica} {
				server.Must(t, append([]string{"ACL", "SETUSER", "mqb"}, leastRights...)...)
			}

			sentinel := harness.StartRedisSentinel(t, primary, "user default on >watch ~* &* +@all", "user asker on >hunter22 +sentinel|get-master-addr-by-name")
			sentinel.Password = "watch"

			hosts := fmt.Sprintf("127.0.0.1:%d,%s", harness.FreePort(t), sentinel.Addr) // the first one is down
			endpoint := fmt.Sprintf(`redis_streams: {url: "redis://%s/0", master_set: %s, username: mqb, password: hunter2, sentinel_username: asker, sentinel_password: hunter22}`, hosts, harness.RedisSet)
			p, source := runs.NewPartition(t), runs.Source(t, strings.Replace(endpoint, "}", ", block_ms: 100}", 1))
			reader, writer := nextRun(p, source), p.Writer(runs.Sink(t, endpoint))
			store := openStore(t, fmt.Sprintf("redis://:admin@%s/0/keys?master_set=%s&sentinel_password=watch", hosts, harness.RedisSet))

			writeAtLast(p, writer, "unacknowledged")
			wantRead(p, reader, "unacknowledged")
			awaitReplica(t, primary, replica)
			sentinel.Await(t, "master-link-status:ok", "SENTINEL", "REPLICAS", harness.RedisSet)

			if isKilled {
				primary.Process().Kill()
			} else {
				primary.Must(t, "ACL", "SETUSER", "default", "-replicaof", "-slaveof") // It continues to take writes.
			}

			sentinel.Await(t, "OK", "SENTINEL", "FAILOVER", harness.RedisSet)
			sentinel.Await(t, strconv.Itoa(replica.Port), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", harness.RedisSet)
			_, err := p.Read(reader, 1, 0)
			runs.WantRetry(t, err)

			harness.Eventually(t, time.Minute, func() error {
				if writeAtLast(p, writer, "after"); !slices.Contains(payloadsOf(t, replica, "orders"), "after") {
					return fmt.Errorf("%s has not got the entry", replica.Addr)
				}

				return nil
			})
			wantReadAtLast(p, source, "unacknowledged", "after")
			saveAtLast(t, store, "k")
		})
	}
}

func TestMistakesWithSentinelsAreExplained(t *testing.T) {
	t.Parallel()
	primary := harness.StartRedis(t, "--requirepass", "admin")
	primary.Password = "admin"
	sentinel := harness.StartRedisSentinel(t, primary, "requirepass hunter2")
	for keys, says := range map[string]string{
		"password: hunter2":                                 "is a Sentinel, so master_set must name the primary (it monitors mymaster)",
		"master_set: mymaster, password: admin":             "check sentinel_username and sentinel_password",
		"master_set: other, sentinel_password: hunter2":     `knows no master_set "other" (it monitors mymaster)`,
		"master_set: mymaster, sentinel_password: hunter2 ": "set username and password",
	} {
		runs.WantRetry(t, runs.Sink(t, fmt.Sprintf("redis_streams: {url: %q, %s}", sentinel.URL(), keys)).Check(t.Context()), says)
	}
}

// Hazard: a failed run closed its sink, and the next one knew only the lost Sentinel of the URL.
func TestSentinelsThatTheURLDoesNotNameAreRemembered(t *testing.T) {
	t.Parallel()
	primary := harness.StartRedis(t)
	other := harness.StartRedisSentinel(t, primary)
	named := harness.StartRedisSentinel(t, primary, fmt.Sprintf("sentinel known-sentinel %s 127.0.0.1 %d %s", harness.RedisSet, other.Port, strings.Repeat("a", 40)))
	endpoint := fmt.Sprintf("redis_streams: {url: %q, master_set: %s}", named.URL(), harness.RedisSet)

	for range 2 {
		if err := runs.NewPartition(t).Write(runs.Sink(t, endpoint), "a"); err != nil {
			t.Fatal(err)
		}

		named.Process().Kill()
	}

	wantPayloads(t, primary, "orders", "a", "a")
}

func TestAClusterServesInputAndOutputThroughAnyNode(t *testing.T) {
	t.Parallel()
	nodes, p := harness.StartRedisCluster(t, 3), runs.NewPartition(t)
	lower, upper, spare := nodes[0], nodes[1], nodes[2]
	ids := map[*harness.RedisServer]string{}
	for _, node := range nodes {
		ids[node], _ = node.Must(t, "CLUSTER", "MYID").ToString()
		node.Must(t, slices.Concat([]string{"ACL", "SETUSER", "mqb"}, leastRights, []string{"+cluster|slots", "+asking"})...)
		node.Must(t, append([]string{"ACL", "SETUSER", "blind"}, leastRights...)...)
	}

	// The stream a is in an upper slot, and b in a lower one.
	const slotOfA = "15495"
	endpoint := func(user, stream string) string {
		return fmt.Sprintf("redis_streams: {url: %q, username: %s, password: hunter2, stream: %q}", lower.URL(), user, stream)
	}

	source, writer, store := runs.Source(t, endpoint("mqb", "a")), p.Writer(runs.Sink(t, endpoint("mqb", "a"))), openStore(t, lower.URL()+"/0/a")
	reader := nextRun(p, source)
	writeAtLast(p, writer, "1")
	if got, err := p.Read(reader, 1, 1); err != nil || got[0] != "1" {
		t.Fatalf("%q, %v", got, err)
	}

	toA, toB := `{"to":"a"}`, `{"to":"b"}`
	if err := p.Write(runs.Sink(t, endpoint("mqb", "${payload:to}")), toB, toA, toB); err != nil {
		t.Fatal(err)
	}

	wantPayloads(t, upper, "a", "1", toA)
	wantPayloads(t, lower, "b", toB, toB)

	// A user who may not list the nodes can still use the one that the URL names.
	if err := p.Write(runs.Sink(t, endpoint("blind", "b")), "own"); err != nil || !strings.Contains(p.Log.String(), "only one node of the cluster is used") {
		t.Errorf("%v, and the log has %q", err, p.Log.String())
	}

	runs.WantRetry(t, p.Write(runs.Sink(t, endpoint("blind", "a")), "foreign"), "must be able to list and reach all nodes")

	// While a slot moves, its former node answers ASK.
	lower.Must(t, "CLUSTER", "SETSLOT", slotOfA, "IMPORTING", ids[upper])
	upper.Must(t, "CLUSTER", "SETSLOT", slotOfA, "MIGRATING", ids[lower])
	upper.Must(t, "MIGRATE", "127.0.0.1", strconv.Itoa(lower.Port), "a", "0", "10000")
	if err := writer.Write(p.Timeout(), runs.Batch("2", "3"), 0, 2); err != nil {
		t.Fatal(err)
	}

	for _, node := range nodes {
		node.Must(t, "CLUSTER", "SETSLOT", slotOfA, "NODE", ids[lower])
	}

	// The reader may still ask the former node. A route then starts another run.
	if got, err := p.Read(reader, 3, 0); err != nil {
		runs.WantRetry(t, err, "MOVED")
		_ = reader.Close()
		wantReadAtLast(p, source, toA, "2", "3")
	} else if want := []string{toA, "2", "3"}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}

	saveAtLast(t, store, "before")

	// The node of the URL dies, and its replica takes over.
	spare.Must(t, "CLUSTER", "REPLICATE", ids[lower])
	awaitReplica(t, lower, spare)
	spare.Await(t, " "+slotOfA, "CLUSTER", "NODES")
	lower.Process().Kill()
	spare.Must(t, "CLUSTER", "FAILOVER", "TAKEOVER")

	writeAtLast(p, writer, "4")
	wantReadAtLast(p, source, toA, "2", "3", "4")
	if err := p.Write(runs.Sink(t, endpoint("mqb", "a")), "by a new sink"); err != nil {
		t.Error(err)
	}

	wantPayloads(t, spare, "a", "1", toA, "2", "3", "4", "by a new sink")
	saveAtLast(t, store, "after")

	spare.Must(t, "CLUSTER", "DELSLOTS", slotOfA)
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("5"), 0, 1))
}

func TestAClusterMayAnnounceOtherAddresses(t *testing.T) {
	t.Parallel()
	identity, tlsPort := harness.NewAuthority(t).Issue(t, "server"), strconv.Itoa(harness.FreePort(t))
	start := func(args ...string) *harness.RedisServer {
		node := harness.StartRedis(t, append([]string{"--cluster-enabled", "yes", "--cluster-port", strconv.Itoa(harness.FreePort(t))}, args...)...)
		node.Must(t, "CLUSTER", "ADDSLOTSRANGE", "0", "16383")

		return node
	}

	// The certificate is for the host of the URL, and not for 127.0.0.2.
	managed := start("--bind", "127.0.0.1", "127.0.0.2", "--cluster-announce-ip", "127.0.0.2", "--tls-port", tlsPort, "--tls-cluster", "yes",
		"--tls-cert-file", identity.Cert, "--tls-key-file", identity.Key, "--tls-ca-cert-file", identity.CA, "--tls-auth-clients", "no")
	tunnelled := start("--cluster-announce-ip", "127.0.0.1", "--cluster-announce-port", strconv.Itoa(harness.FreePort(t)))

	for node, keys := range map[*harness.RedisServer]string{
		managed:   fmt.Sprintf(`url: "rediss://127.0.0.1:%s", tls: {ca_file: %s}`, tlsPort, identity.CA),
		tunnelled: fmt.Sprintf("url: %q", tunnelled.URL()),
	} {
		node.Await(t, "cluster_state:ok", "CLUSTER", "INFO")
		p := runs.NewPartition(t)
		err := p.Write(runs.Sink(t, "redis_streams: {"+keys+"}"), "a")
		if log := p.Log.String(); err != nil || strings.Contains(log, "only one node") != (node == tunnelled) {
			t.Errorf("%s: %v, and the log has %q", keys, err, log)
		}

		wantPayloads(t, node, "orders", "a")
	}
}
