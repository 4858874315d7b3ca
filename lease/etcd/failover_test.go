//go:build servers

package etcd

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/test/harness"
)

// steadyLeader keeps a busy machine from causing elections.
var steadyLeader = []string{"--heartbeat-interval=100", "--election-timeout=3000"}

func followersOf(cluster *harness.EtcdCluster, leader *harness.EtcdMember) []*harness.EtcdMember {
	return slices.DeleteFunc(slices.Clone(cluster.Members), func(m *harness.EtcdMember) bool { return m == leader })
}

// slowConn delays what it receives. The delay is shorter than pingTimeout, so gRPC keeps the connection.
type slowConn struct {
	net.Conn
	ctx    context.Context
	isSlow *atomic.Bool
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.isSlow.Load() {
		_ = wait.Sleep(c.ctx, 2*time.Second)
	}

	return n, err
}

// watchAt returns a watch that is established at the first endpoint, which becomes the preferred one.
func watchAt(t *testing.T, c *Coordinator, prefix string) <-chan lease.WatchResponse {
	t.Helper()
	var watch <-chan lease.WatchResponse
	harness.Eventually(t, time.Minute, func() error {
		ctx, cancel := context.WithCancel(within(t))
		t.Cleanup(cancel)

		preferFirst(t, c)
		revision := put(t, c, prefix, "")
		watch = c.Watch(ctx, prefix, revision)
		if response := <-watch; response.Err != nil || c.members[0].health.waiting.Load() == 0 {
			cancel()
			return errors.New("the watch is not at the first member")
		}

		return nil
	})
	return watch
}

func preferFirst(t *testing.T, c *Coordinator) {
	t.Helper()
	if _, err := callMember(within(t), c.members[0], probe); err != nil {
		t.Fatal(err)
	}

	c.preferred.Store(c.members[0])
}

// pretendHealthy sends the next call to the first member, as if it had failed just now.
func pretendHealthy(c *Coordinator) {
	c.members[0].health.noteRead(time.Now(), 0)
	c.preferred.Store(c.members[0])
}

func TestNoCallWaitsForABadFollower(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"frozen", "slow", "cut off from the client", "cut off from its peers"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			cluster := harness.EtcdBehindProxies(t, 3, steadyLeader...)
			leader := cluster.Leader(t)
			followers := followersOf(cluster, leader)
			bad := followers[0]
			way := harness.NewProxy(t, bad.Addr)
			var isSlow atomic.Bool
			options := Options{
				Endpoints: []string{way.Addr, followers[1].Addr, leader.Addr},
				Dial: func(ctx context.Context, addr string) (net.Conn, error) {
					conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
					if err != nil || addr != way.Addr {
						return conn, err
					}

					return slowConn{conn, t.Context(), &isSlow}, nil
				},
			}

			c, ctx := open(t, options), within(t)
			id, err := c.Grant(ctx, time.Hour)
			if err != nil {
				t.Fatal(err)
			}

			watch := watchAt(t, c, "/watched")
			first := c.members[0].health
			first.mu.Lock()
			watches := first.watches
			first.mu.Unlock()

			heal := way.Heal
			switch fault {
			case "frozen":
				bad.Process().Freeze()
				heal = bad.Process().Thaw
			case "slow":
				isSlow.Store(true)
				heal = func() { isSlow.Store(false) }
			case "cut off from the client":
				way.Still(harness.Replies) // so the transaction below is applied
			default:
				heal = bad.CutFromPeers()
			}

			// Nothing but the watch waits for the member.
			if response := <-watch; !errors.Is(response.Err, lease.ErrCompacted) || !errors.Is(context.Cause(watches), errSilent) {
				t.Errorf("the watch ended with %v, because of %v", response.Err, context.Cause(watches))
			}

			// On a busy machine, the proof may be too old before the transaction begins.
			var key string
			harness.Eventually(t, time.Minute, func() error {
				key += "/once"
				pretendHealthy(c)
				if _, err := c.Txn(ctx, nil, []lease.Op{lease.Put(key, nil)}); !errors.Is(err, lease.ErrUnavailable) || !errors.Is(err, errSilent) {
					return errors.Join(errors.New("the transaction was not given up"), err)
				}

				return nil
			})

			for name, call := range map[string]func() error{
				"get":       func() error { _, _, err := c.Get(ctx, "/x"); return err },
				"list":      func() error { _, _, err := c.List(ctx, "/"); return err },
				"keepalive": func() error { _, err := c.KeepAlive(ctx, id); return err },
				"grant":     func() error { _, err := c.Grant(ctx, time.Hour); return err },
				"revoke":    func() error { return c.Revoke(ctx, id+1<<32) },
			} {
				pretendHealthy(c)
				if err := call(); err != nil {
					t.Errorf("%s: %v", name, err)
				}

				// Keepalives don't travel with the raft messages.
				isAnswered := name == "keepalive" && fault == "cut off from its peers"
				if c.preferred.Load() == c.members[0] && !isAnswered {
					t.Errorf("%s: the bad member is still preferred", name)
				}
			}

			// The first call of a new client may be one that is sent only once.
			late := open(t, options)
			late.preferred.Store(late.members[0])
			put(t, late, "/late", "here")
			awaitMirror(t, mirror(t, late, "/"), shows("/late", "here"))

			heal()
			preferFirst(t, c)
			if kv, _, err := c.Get(ctx, key); err != nil || kv != nil && kv.Version > 1 {
				t.Errorf("the transaction that was given up: %+v, %v", kv, err)
			}
		})
	}
}

// The follower forwards the transaction to the frozen leader, and would wait until its own timeout.
func TestATransactionDoesNotWaitForAFrozenLeader(t *testing.T) {
	t.Parallel()
	cluster := harness.Etcd(t, 3)
	harness.Eventually(t, 2*time.Minute, func() error {
		leader := cluster.Leader(t)
		followers := followersOf(cluster, leader)
		c := open(t, Options{Endpoints: []string{followers[0].Addr, followers[1].Addr, leader.Addr}})
		preferFirst(t, c)

		leader.Process().Freeze()
		defer leader.Process().Thaw()
		pretendHealthy(c)
		if _, err := c.Txn(within(t), nil, []lease.Op{lease.Put("/x", nil)}); !errors.Is(err, errNewLeader) {
			return errors.Join(errors.New("the transaction did not end with the election"), err)
		}

		put(t, c, "/x", "after")
		return nil
	})
}

// Without a better member, giving up would only make the outcome unknown.
func TestATransactionOutlastsAPauseOfAllMembers(t *testing.T) {
	t.Parallel()
	cluster := harness.Etcd(t, 1)
	way := harness.NewProxy(t, cluster.Members[0].Addr)
	c := open(t, Options{Endpoints: []string{way.Addr, way.Addr, way.Addr}})
	preferFirst(t, c)

	way.Still(harness.Replies)
	time.AfterFunc(2*(probeInterval+headStart+gracePeriod), way.Heal)
	put(t, c, "/x", "1")
}
