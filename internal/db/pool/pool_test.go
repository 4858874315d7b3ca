package pool_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

// fakeServer counts its connections.
type fakeServer struct {
	servers    pool.Servers
	open, most atomic.Int32
	logins     atomic.Int32
	// refusal, if set, gives the result of each attempt to connect.
	refusal chan error
}

type fakeConn struct {
	server   *fakeServer
	login    string
	isBroken bool
	isSilent bool
}

func (c *fakeConn) IsReusable() bool { return !c.isBroken }

func (c *fakeConn) Close() error {
	c.server.open.Add(-1)
	return nil
}

func (s *fakeServer) client(t *testing.T, login string, opt pool.Options) *pool.Client {
	opt.Servers = &s.servers
	client := pool.NewClient(pool.Driver{
		Server: "db", Login: login,
		Connect: func(context.Context) (pool.Conn, error) {
			if s.refusal != nil {
				return nil, <-s.refusal
			}

			s.logins.Add(1)
			for open, most := s.open.Add(1), s.most.Load(); open > most; most = s.most.Load() {
				s.most.CompareAndSwap(most, open)
			}

			return &fakeConn{server: s, login: login}, nil
		},
		Reuse: func(ctx context.Context, conn pool.Conn, _ time.Duration) error {
			if conn.(*fakeConn).isSilent {
				<-ctx.Done()
			}

			return ctx.Err()
		},
	}, opt)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// ask starts n calls of Acquire. The channel has the leases that they have got so far.
func ask(t *testing.T, client *pool.Client, n int) chan *pool.Lease {
	leases := make(chan *pool.Lease, n)
	for range n {
		go func() {
			if lease, err := client.Acquire(t.Context()); err == nil {
				leases <- lease
			}
		}()
	}

	synctest.Wait()
	return leases
}

func expectLeases(t *testing.T, who string, leases chan *pool.Lease, want int) {
	t.Helper()
	if synctest.Wait(); len(leases) != want {
		t.Fatalf("%s has %d connections, want %d", who, len(leases), want)
	}
}

func TestClientsOfAllLoginsShareTheBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		var group sync.WaitGroup
		// The last connection is for a client that has none, so it takes five to reach the bound in any order.
		for i, login := range []string{"a", "a", "b", "c", "c"} {
			client := server.client(t, login, pool.Options{Max: 1 + i})
			for n := range 100 {
				group.Go(func() {
					// Some give up at the moment of their turn.
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n+1)*time.Second)
					defer cancel()
					if lease, err := client.Acquire(ctx); err == nil {
						conn := lease.Conn().(*fakeConn)
						if conn.login != login || conn.isBroken {
							t.Errorf("%s got %+v", login, conn)
						}

						time.Sleep(time.Second)
						conn.isBroken = n%7 == 0
						lease.Release()
					}
				})
			}
		}

		group.Wait()
		if server.most.Load() != 5 {
			t.Errorf("%d connections were open at once, want 5", server.most.Load())
		}

		expectLeases(t, "a later client", ask(t, server.client(t, "a", pool.Options{}), 9), 4)
	})
}

func TestAClientThatIsStuckLeavesRoomForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		stuck := ask(t, server.client(t, "a", pool.Options{}), 50)
		expectLeases(t, "the first client", stuck, 9)
		expectLeases(t, "the second client", ask(t, server.client(t, "a", pool.Options{}), 50), 1)

		// The third has waited least, but has fewest.
		third := ask(t, server.client(t, "a", pool.Options{}), 2)
		(<-stuck).Release()
		expectLeases(t, "the third client", third, 1)
		(<-stuck).Release()
		(<-stuck).Release()
		(<-stuck).Release()
		expectLeases(t, "the third client", third, 2)
	})
}

func TestAClientUsesNoMoreThanItsOwnMax(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		expectLeases(t, "the large client", ask(t, server.client(t, "a", pool.Options{Max: 20}), 1), 1)
		expectLeases(t, "the small client", ask(t, server.client(t, "a", pool.Options{Max: 3}), 9), 3)
	})
}

func TestInputsLeaveAConnectionToOutputsAndKeepOnlyHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		large := server.client(t, "a", pool.Options{Max: 10})
		(<-ask(t, large, 1)).Release()

		held, kept := 0, 0
		for range 12 {
			if leases := ask(t, server.client(t, "a", pool.Options{Max: 4, IsInput: true}), 1); len(leases) == 1 {
				if held++; (<-leases).Keep() {
					kept++
				}
			}
		}

		if held != 9 || kept != 5 {
			t.Fatalf("inputs have %d connections and keep %d, want 9 and 5", held, kept)
		}

		// The bound falls below what the inputs have.
		_ = large.Close()
		expectLeases(t, "the output", ask(t, server.client(t, "a", pool.Options{Max: 4}), 2), 1)
	})
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		client := server.client(t, "a", pool.Options{Min: 1, MaxIdle: time.Minute, MaxLifetime: time.Hour})
		expectOpen := func(after time.Duration, want int32) {
			t.Helper()
			time.Sleep(after)
			if synctest.Wait(); server.open.Load() != want {
				t.Fatalf("%d connections are open after %s, want %d", server.open.Load(), after, want)
			}
		}

		for leases := ask(t, client, 3); len(leases) > 0; {
			(<-leases).Release()
		}

		expectOpen(time.Second, 3)
		expectOpen(time.Minute, 1)
		expectOpen(time.Hour, 0)

		(<-ask(t, client, 1)).Release()
		_ = client.Close()
		expectOpen(0, 0)
	})
}

func TestAllWhoWaitLearnOfAFailedConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := fakeServer{refusal: make(chan error)}
		client, silence := server.client(t, "a", pool.Options{Max: 1}), errors.New("timeout")
		errs := make(chan error, 100)
		for range cap(errs) {
			go func() {
				_, err := client.Acquire(t.Context())
				errs <- err
			}()
		}

		synctest.Wait()
		server.refusal <- silence
		for range cap(errs) {
			if err := <-errs; !errors.Is(err, silence) {
				t.Fatal(err)
			}
		}
	})
}

// Forty routes write to three databases of a server, and always want more connections than there are.
func TestBusyClientsOfSeveralLoginsRarelyReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		var group sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		turns := make([]int, 40)
		for i := range turns {
			client := server.client(t, strconv.Itoa(min(i%20/2, 2)), pool.Options{})
			group.Go(func() {
				for lease, err := client.Acquire(ctx); err == nil; lease, err = client.Acquire(ctx) {
					turns[i]++
					time.Sleep(time.Duration(2000+71*i) * time.Microsecond)
					lease.Release()
				}
			})
		}

		group.Wait()
		if logins := server.logins.Load(); logins > 100 || slices.Min(turns) < 20 {
			t.Errorf("%d logins for the turns %v", logins, turns)
		}
	})
}

func TestAnIdleConnectionThatDoesNotAnswerIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		client := server.client(t, "a", pool.Options{})
		lease := <-ask(t, client, 1)
		lease.Conn().(*fakeConn).isSilent = true
		lease.Release()

		time.Sleep(2 * pool.TestAfter)
		leases := ask(t, client, 1)
		time.Sleep(10 * time.Second)
		expectLeases(t, "the client", leases, 1)
	})
}

func TestATimeoutSaysThatNoConnectionWasFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server fakeServer
		client := server.client(t, "a", pool.Options{Max: 1})
		ask(t, client, 1)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := client.Acquire(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no free connection to db, 1 in use") {
			t.Errorf("got %v", err)
		}
	})
}

func TestALongWaitNamesTheRouteThatHasMostConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &fakeServer{}
		explain := func(client *pool.Client) cause.Cause {
			var waits cause.Shortages
			ctx, cancel := context.WithCancel(cause.WithShortages(t.Context(), &waits))
			defer cancel()
			go func() { _, _ = client.Acquire(ctx) }()

			<-time.After(2 * cause.LateAfter)
			why, _ := waits.Longest()

			return why
		}

		modest := server.client(t, "app", pool.Options{Route: "modest", Max: 1})
		ask(t, modest, 1)
		ask(t, server.client(t, "app", pool.Options{Route: "locked", Max: 4}), 4)
		if why := explain(modest); !why.IsOwnShortage("modest") {
			t.Errorf("at its own limit: %+v", why)
		}

		ask(t, server.client(t, "app", pool.Options{Route: "last"}), 1)
		want := cause.Cause{Kind: cause.NoConnection, Object: "server db", Holder: "route locked"}
		if why := explain(server.client(t, "app", pool.Options{Route: "small"})); why != want {
			t.Errorf("got %+v", why)
		}
	})
}

func TestTwoSlowRoutesLeaveAConnectionToAThird(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &fakeServer{}
		var clients []*pool.Client
		for _, route := range []string{"a", "b", "c"} {
			client := server.client(t, "app", pool.Options{Route: route})
			(<-ask(t, client, 1)).Release()
			clients = append(clients, client)
		}

		for i, want := range []int{8, 1, 1} {
			if got := len(ask(t, clients[i], 12)); got != want {
				t.Errorf("route %d has got %d connections, want %d", i, got, want)
			}
		}
	})
}
