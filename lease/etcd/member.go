package etcd

import (
	"context"
	"errors"
	"net"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/metadata"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease/internal/timeline"
)

// member is the connection to one server. Each has its own client, because a client with several
// endpoints sends calls to all of them in turn, whether they answer or not. Safe for concurrent use.
type member struct {
	client  *clientv3.Client
	options *Options
	health  *health
	// revisions is shared by all members.
	revisions *timeline.Timeline

	loginTurn chan struct{} // holds a value while a call uses login
	login     *login        // nil before the first, and after the server has refused it
}

// login has an empty token if the server needs none.
type login struct{ token string }

// call is a request to one member.
type call[T any] func(context.Context, *member) (T, error)

// newMember returns at once. The first call connects.
func newMember(life context.Context, endpoint string, options *Options, revisions *timeline.Timeline) (*member, error) {
	scheme := "http://"
	if options.TLS != nil {
		scheme = "https://"
	}

	dial := []grpc.DialOption{
		grpc.WithConnectParams(grpc.ConnectParams{
			// gRPC's own back-off grows to two minutes. The node would stay
			// disconnected long after etcd is back.
			Backoff:           backoff.Config{BaseDelay: reconnectFirst, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectEvery},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithChainStreamInterceptor(endWithConnection),
	}
	if options.Dial != nil {
		dial = append(dial, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return options.Dial(ctx, addr) }))
	}

	// The client gets no credentials. With them it would wait for this server now, and log in again for each
	// keepalive, which costs the server a password hash and a write.
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            []string{scheme + endpoint},
		Context:              life,
		TLS:                  options.TLS,
		DialKeepAliveTime:    pingEvery,
		DialKeepAliveTimeout: pingTimeout,
		DialOptions:          dial,
		MaxUnaryRetries:      1,            // this counts the first try
		Logger:               zap.NewNop(), // the client also returns every failure as an error
	})
	if err != nil {
		return nil, err
	}

	return &member{client: client, options: options, health: newHealth(life), revisions: revisions, loginTurn: make(chan struct{}, 1)}, nil
}

// maxLogins bounds how often one call logs in. Each change to etcd's users ends all logins.
const maxLogins = 10

// callMember sends a request as the user of the options. It repeats the request only if etcd has refused
// its login, and so has not applied it.
func callMember[T any](ctx context.Context, m *member, request call[T]) (result T, err error) {
	var refused *login
	for range maxLogins {
		var current *login
		if current, err = m.logIn(ctx, refused); err != nil {
			break
		}

		result, err = request(current.attach(ctx), m)
		if !isLoginOutdated(err, m.options.Username != "") {
			break
		}

		refused = current
	}

	return result, err
}

func isLoginOutdated(err error, hasUser bool) bool {
	// Users of client certificates also get ErrAuthOldRevision.
	return errors.Is(err, rpctypes.ErrAuthOldRevision) ||
		hasUser && (errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrUserEmpty))
}

// logIn returns a login other than refused. Concurrent calls share it.
func (m *member) logIn(ctx context.Context, refused *login) (*login, error) {
	if m.options.Username == "" {
		return &login{}, nil
	}

	if err := wait.Send(ctx, m.loginTurn, struct{}{}); err != nil {
		return nil, err
	}

	defer func() { <-m.loginTurn }()

	if m.login != nil && m.login != refused {
		return m.login, nil
	}

	m.login = nil
	response, err := m.client.Authenticate(ctx, m.options.Username, m.options.Password)
	switch {
	case err == nil:
		m.login = &login{token: response.Token}
	case errors.Is(err, rpctypes.ErrAuthNotEnabled):
		m.login = &login{}
	default:
		return nil, err
	}

	return m.login, nil
}

func (l *login) attach(ctx context.Context) context.Context {
	if l.token == "" {
		return ctx
	}

	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, l.token)
}
