package redis

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/security/access"
)

// maxRedirections ends the loop between two cluster nodes that name each other as the owner of a slot.
const maxRedirections = 8

// connect asks the known addresses in their order what they are.
func (l *Link) connect() (*Session, error) {
	if l.options.Sentinel.MasterSet != "" {
		return l.connectThroughSentinels()
	}

	var firstErr error
	for i, address := range l.addresses() {
		server, err := l.openServer(l.options, address, l.timeout)
		switch {
		case err != nil:
			firstErr = cmp.Or(firstErr, err)
		case server.mode == "cluster":
			return l.joinCluster(server, address), nil
		case server.mode == "sentinel":
			defer server.Close()
			return nil, l.explainSentinel(server, address)
		case i > 0:
			server.Close() // Nothing says that it has the data of the first server.
		default:
			session := l.newSession(server.Client)
			if len(l.options.InitAddress) > 1 {
				session.Notice = "only the first address of the URL is used, because the server is neither part of a cluster nor a Sentinel"
			}

			return session, nil
		}
	}

	return nil, firstErr
}

// server is a client of one address, with the server's description of itself.
type server struct {
	rueidis.Client
	mode, role string // "" if the server doesn't tell
}

func (l *Link) openServer(options rueidis.ClientOption, address string, timeout time.Duration) (*server, error) {
	options.InitAddress, options.ForceSingleClient = []string{address}, true
	client, err := l.newClient(options, timeout)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(l.life, timeout)
	defer cancel()

	// Every user may send HELLO, but INFO and ROLE count as dangerous commands.
	hello := client.Do(ctx, client.B().Hello().Build())
	if err := hello.NonRedisError(); err != nil {
		client.Close()
		return nil, err
	}

	opened := &server{Client: client}
	if fields, err := hello.AsMap(); err == nil {
		mode, role := fields["mode"], fields["role"]
		opened.mode, _ = mode.ToString()
		opened.role, _ = role.ToString()
	} else if client.Do(ctx, client.B().ClusterSlots().Build()).Error() == nil { // before Redis 6.2
		opened.mode = "cluster"
	}

	return opened, nil
}

// joinCluster returns a session of the whole cluster. If that is out of reach, for example through a
// tunnel, the session has the seed alone, which still serves its own keys.
func (l *Link) joinCluster(seed *server, address string) *Session {
	options := l.options
	if !slices.Contains(options.InitAddress, address) {
		options.InitAddress = append([]string{address}, options.InitAddress...)
	}

	cluster, err := l.newClient(options, l.timeout)
	if err == nil {
		if err = l.pingAnyNode(cluster); err != nil {
			cluster.Close()
		}
	}

	if err != nil {
		session := l.newSession(seed.Client)
		session.Notice, session.isSeed = "only one node of the cluster is used: "+err.Error(), true

		return session
	}

	seed.Close()
	l.learnPeers(slices.Sorted(maps.Keys(cluster.Nodes())))

	session := l.newSession(cluster)
	session.FailsOver = true

	return session
}

func (l *Link) pingAnyNode(cluster rueidis.Client) error {
	if cluster.Mode() != rueidis.ClientModeCluster { // the library has fallen back by itself
		return errors.New("the server refuses CLUSTER SLOTS or CLUSTER SHARDS")
	}

	nodes := cluster.Nodes()
	answers := make(chan error, len(nodes))
	for _, node := range nodes {
		l.workers.Go(func() {
			defer panics.Recover(func(bug error) { answers <- bug })

			// The first answer must not cancel the others: a command that waits for the same dial would fail.
			ctx, cancel := context.WithTimeout(l.life, l.timeout)
			defer cancel()

			answers <- node.Do(ctx, node.B().Ping().Build()).NonRedisError()
		})
	}

	var err error
	for range len(nodes) {
		if err = <-answers; err == nil {
			break
		}
	}

	if err != nil {
		return fmt.Errorf("no node answers at the address that it announces: %w", err)
	}

	return nil
}

func (l *Link) newClient(options rueidis.ClientOption, timeout time.Duration) (rueidis.Client, error) {
	options.DialCtxFn = func(ctx context.Context, address string, _ *net.Dialer, settings *tls.Config) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		defer context.AfterFunc(l.life, cancel)()

		return l.dial(ctx, address, settings)
	}

	options.Sentinel = rueidis.SentinelOption{}
	options.ClientName, options.ConnWriteTimeout = "mqb", timeout
	options.DisableCache, options.DisableRetry = true, true
	options.ClusterOption.MaxMovedRedirections = maxRedirections

	return rueidis.NewClient(options)
}

// dial accepts a certificate for the dialed host, or for the first host of the URL. Managed clusters
// announce IP addresses, but all nodes have the certificate of the cluster's name.
func (l *Link) dial(ctx context.Context, address string, settings *tls.Config) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address)
	conn, err := l.dialAs(ctx, address, host, settings)

	firstHost, _, _ := net.SplitHostPort(l.options.InitAddress[0])
	if errors.As(err, new(x509.HostnameError)) && !strings.EqualFold(host, firstHost) {
		return l.dialAs(ctx, address, firstHost, settings)
	}

	return conn, err
}

func (l *Link) dialAs(ctx context.Context, address, serverName string, settings *tls.Config) (net.Conn, error) {
	dialer := access.Dialer{Rules: l.rules}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil || settings == nil {
		return conn, err
	}

	settings = settings.Clone()
	settings.ServerName = serverName
	secured := tls.Client(conn, settings)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}

	return secured, nil
}
