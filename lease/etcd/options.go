package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"github.com/mqbridge/mqb/internal/lib/limit"
)

// Options configures the connection to an etcd cluster.
type Options struct {
	// Endpoints are members, as host:port. One is enough. With all of them, calls
	// succeed while a minority is down, silent or slow.
	Endpoints []string
	// Namespace is prepended to every key, so that several programs can share an etcd.
	Namespace string
	// Username and Password are used to log in. Set both or neither.
	Username, Password string
	// TLS is used for all endpoints; nil means plain text.
	TLS *tls.Config
	// Files are those that ParseURL made TLS from.
	Files struct{ CAFile, CertFile, KeyFile string }
	// WatchEvents and WatchBytes bound the buffer of a watch with a slow receiver
	// (invariant 8). Defaults: 32,768 and 16 MiB.
	WatchEvents, WatchBytes int
	// Dial replaces the default dialer.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

const (
	defaultWatchEvents = 32 << 10
	defaultWatchBytes  = 16 << 20

	// loginTimeout bounds the login in Open.
	loginTimeout = 5 * time.Second
	// A connection that is dead but not closed is replaced after pingEvery + pingTimeout.
	// gRPC does not allow more frequent pings.
	pingEvery   = 10 * time.Second
	pingTimeout = 3 * time.Second
	// connectTimeout bounds each attempt to connect. A member that is back is found
	// within reconnectEvery.
	connectTimeout = 3 * time.Second
	reconnectFirst = 50 * time.Millisecond
	reconnectEvery = time.Second
)

// ParseURL reads
//
//	etcd://[user:password@]host:port[,host:port…][/namespace][?ca=…&cert=…&key=…&tls=true]
//
// ca, cert and key name PEM files. Each of them enables TLS, as tls=true does. Without
// ca, the system's authorities are trusted. The files of a client certificate are read
// for each connection, so they can be renewed. Errors never contain the password
// (invariant 11).
func ParseURL(s string) (Options, error) {
	// net/url supports only one host, so the list of hosts is parsed separately.
	rest, ok := strings.CutPrefix(s, "etcd://")
	if !ok {
		return Options{}, errors.New("etcd URL: must begin with etcd://")
	}

	authority := rest
	if i := strings.IndexAny(rest, "/?#"); i >= 0 {
		authority = rest[:i]
	}

	user, hosts := "", authority
	if i := strings.LastIndexByte(authority, '@'); i >= 0 {
		user, hosts = authority[:i+1], authority[i+1:]
	}

	u, err := url.Parse("etcd://" + user + "host" + rest[len(authority):])
	if err != nil {
		if parse, ok := errors.AsType[*url.Error](err); ok {
			err = parse.Err // the cause without the URL
		}

		if user != "" && errors.As(err, new(url.EscapeError)) {
			return Options{}, errors.New("etcd URL: a character needs escaping (for example %40 for @)")
		}

		return Options{}, fmt.Errorf("etcd URL: %w", err)
	}

	var options Options
	for endpoint := range strings.SplitSeq(hosts, ",") {
		host, port, err := net.SplitHostPort(endpoint)
		if n, badPort := strconv.ParseUint(port, 10, 16); err != nil || badPort != nil || n == 0 || host == "" {
			return Options{}, fmt.Errorf("etcd URL: %q is not host:port", endpoint)
		}

		options.Endpoints = append(options.Endpoints, endpoint)
	}

	options.Namespace = strings.TrimRight(u.Path, "/")
	options.Username = u.User.Username()
	options.Password, _ = u.User.Password()
	if (options.Username == "") != (options.Password == "") {
		return Options{}, errors.New("etcd URL: a user needs a password, and a password a user")
	}

	if u.Fragment != "" {
		return Options{}, errors.New("etcd URL: it contains a fragment (escape # as %23)")
	}

	return options, options.parseTLS(u.RawQuery)
}

func (o *Options) parseTLS(rawQuery string) error {
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return errors.New("etcd URL: malformed parameters")
	}

	for name, values := range query {
		if !slices.Contains([]string{"ca", "cert", "key", "tls"}, name) {
			return fmt.Errorf("etcd URL: unknown parameter %q (use ca, cert, key or tls)", name)
		}

		if len(values) > 1 || values[0] == "" {
			return fmt.Errorf("etcd URL: parameter %q needs exactly one value", name)
		}
	}

	on := len(query) > 0
	if value := query.Get("tls"); value != "" {
		if on, err = strconv.ParseBool(value); err != nil {
			return fmt.Errorf("etcd URL: tls=%q is neither true nor false", value)
		}

		if !on && len(query) > 1 {
			return errors.New("etcd URL: tls=false contradicts ca, cert and key")
		}
	}

	if !on {
		return nil
	}

	info := transport.TLSInfo{TrustedCAFile: query.Get("ca"), CertFile: query.Get("cert"), KeyFile: query.Get("key")}
	if (info.CertFile == "") != (info.KeyFile == "") {
		return errors.New("etcd URL: cert and key go together (set both or neither)")
	}

	for _, file := range []string{info.TrustedCAFile, info.CertFile, info.KeyFile} {
		if err := limit.CheckFile(file, limit.SettingsBytes); err != nil {
			return fmt.Errorf("etcd URL: TLS: %w", err)
		}
	}

	if o.TLS, err = info.ClientConfig(); err != nil {
		return fmt.Errorf("etcd URL: TLS: %w", err)
	}

	o.TLS.MinVersion = tls.VersionTLS12
	o.Files.CAFile, o.Files.CertFile, o.Files.KeyFile = info.TrustedCAFile, info.CertFile, info.KeyFile
	return nil
}

// String returns the URL without the password.
func (o Options) String() string {
	s := "etcd://"
	if o.Username != "" {
		s += url.User(o.Username).String() + ":***@"
	}

	return s + strings.Join(o.Endpoints, ",") + o.Namespace
}

// GoString keeps %#v from showing the password.
func (o Options) GoString() string { return o.String() }

// LogValue returns String, for slog.
func (o Options) LogValue() slog.Value { return slog.StringValue(o.String()) }
