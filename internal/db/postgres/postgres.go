// Package postgres connects to PostgreSQL, for stores and connectors. It parses and
// masks URLs, configures sessions, names and ends them, and classifies errors.
//
// A Client shares connections, and works through a transaction pooler such as PgBouncer.
// All other connections need a session of their own, from the server or through a gateway.
package postgres

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/mqbridge/mqb/internal/dial/rdsiam"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Options configures connections.
type Options struct {
	// ApplicationName is shown in pg_stat_activity; "" means "mqb". The URL can
	// override it.
	ApplicationName string
	// ConnectTimeout bounds each attempt to connect; 0 means 10 s. connect_timeout in
	// the URL overrides it.
	ConnectTimeout time.Duration
	// LockTimeout and StatementTimeout are the server's settings for the session; 0
	// means no limit.
	LockTimeout, StatementTimeout time.Duration
	// IdleInTransaction ends a session that is idle in a transaction for this long; 0
	// means never.
	IdleInTransaction time.Duration
	// TLS, if set, secures every connection; without TLS nothing is sent. The URL must
	// not contain sslmode then. The server's name is filled in.
	TLS *tls.Config
	// A checkpoint store passes these on to its Client.
	MaxConns, MinConns       int32
	MaxIdle, MaxConnLifetime time.Duration
	// Access limits which files are read and which addresses are connected to. With
	// Access, the driver sends only credentials that are in the URL.
	Access *access.Rules
}

// Config is a parsed URL with its options. It is safe for concurrent use.
type Config struct {
	pool    *pgxpool.Config
	options Options
	iam     *rdsiam.Login // or nil
	// hasOwnSessions means that the URL leads to a gateway that has passed requireOwnSession.
	hasOwnSessions atomic.Bool
}

// Parse reads postgres:// and postgresql:// URLs. Errors never contain the password
// (invariant 11).
func Parse(rawURL string, opt Options) (*Config, error) {
	scheme, _, found := strings.Cut(rawURL, "://")
	if !found || scheme != "postgres" && scheme != "postgresql" {
		return nil, errors.New("postgres: not a postgres:// URL")
	}

	if hasStrayAt(rawURL) {
		return nil, errors.New("postgres: the URL is malformed (write @ / ? # in a user name or password as %40 %2F %3F %23)")
	}

	// The driver reads files while it parses.
	if err := opt.Access.CheckURL(rawURL); err != nil {
		return nil, fmt.Errorf("postgres: %s: %w", Mask(rawURL), err)
	}

	if err := checkFiles(rawURL); err != nil {
		return nil, fmt.Errorf("postgres: %s: %w", Mask(rawURL), err)
	}

	pool, err := pgxpool.ParseConfig(rawURL)
	if err != nil {
		// The driver masks passwords only where it recognizes them.
		var cause *pgconn.ParseConfigError
		if u, parseErr := url.Parse(rawURL); parseErr == nil && errors.As(err, &cause) && errors.Unwrap(cause) != nil {
			if _, secret := u.User.Password(); !secret && u.Query().Get("password") == "" {
				return nil, fmt.Errorf("postgres: %s: %w", Mask(rawURL), errors.Unwrap(cause))
			}
		}

		return nil, fmt.Errorf("postgres: URL %s is malformed", Mask(rawURL))
	}

	cfg := pool.ConnConfig
	cfg.OnNotice = failIfUnconfirmed
	closeIfReadOnly(&cfg.Config)
	if opt.Access != nil {
		limitAccess(cfg, opt.Access, rawURL)
	}

	if opt.TLS != nil {
		if err := requireTLS(cfg, opt.TLS, rawURL); err != nil {
			return nil, fmt.Errorf("postgres: %s: %w", Mask(rawURL), err)
		}
	}

	config := &Config{pool: pool, options: opt}
	if err := cmp.Or(CheckParameters(rawURL), takeClientParameters(cfg, opt.Access), config.useIAM()); err != nil {
		return nil, fmt.Errorf("postgres: %w", err)
	}

	set := func(name, value string) {
		if _, given := cfg.RuntimeParams[name]; !given {
			cfg.RuntimeParams[name] = value
		}
	}

	set("application_name", cmp.Or(opt.ApplicationName, "mqb"))
	// Override the database's defaults for these two. Acknowledged commits must be
	// durable. And a conditional UPDATE that waited for a lock must check the row again
	// instead of failing.
	cfg.RuntimeParams["synchronous_commit"] = "on"
	cfg.RuntimeParams["default_transaction_isolation"] = "read committed"
	// Use UTF-8, whatever the encoding of the database is.
	cfg.RuntimeParams["client_encoding"] = "UTF8"
	set("lock_timeout", formatMilliseconds(opt.LockTimeout))
	set("statement_timeout", formatMilliseconds(opt.StatementTimeout))
	set("idle_in_transaction_session_timeout", formatMilliseconds(opt.IdleInTransaction))
	// With keepalives the server notices a machine that disappeared. It cannot notice a
	// frozen process on a running machine; that is what EndSession is for.
	set("tcp_keepalives_idle", "10")
	set("tcp_keepalives_interval", "5")
	set("tcp_keepalives_count", "3")
	cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, opt.ConnectTimeout, 10*time.Second)
	return config, nil
}

// checkFiles refuses devices, pipes and large files among the files that a URL names. The driver
// reads files to their end, which some devices don't have.
func checkFiles(rawURL string) error {
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil // the driver reports it
	}

	for _, name := range []string{"sslrootcert", "sslcert", "sslkey", "passfile", "servicefile"} {
		file := u.Query().Get(name)
		if info, err := os.Stat(file); file != "" && err == nil && !info.Mode().IsRegular() {
			return fmt.Errorf("%s: %s is not a regular file", name, file)
		}

		if err := limit.CheckFile(file, limit.SettingsBytes); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}

	return nil
}

// limitAccess applies the rules to connections. A route may name any server. So this
// removes the password and certificate that the driver found in the node's environment
// or home directory.
func limitAccess(cfg *pgx.ConnConfig, rules *access.Rules, rawURL string) {
	// The dialer resolves names itself, since rules may contain names.
	cfg.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }

	if rules.CheckVariable(access.PostgresPassword) == nil {
		return
	}

	// The driver accepts more than net/url, so the URL is cut by hand. To the driver, + is not a space.
	address, rawQuery, _ := strings.Cut(rawURL, "?")
	query, _ := url.ParseQuery(strings.ReplaceAll(rawQuery, "+", "%2B"))
	if !isOwnPassword(cfg.Password, address, query) {
		cfg.Password = ""
	}

	if query.Get("sslcert") != "" && query.Get("sslkey") != "" { // the default key is the node's
		return
	}

	// With a nil list, the driver would load the files that it has found.
	if cfg.TLSConfig != nil {
		cfg.TLSConfig.Certificates = []tls.Certificate{}
	}

	for _, fallback := range cfg.Fallbacks {
		if fallback.TLSConfig != nil {
			fallback.TLSConfig.Certificates = []tls.Certificate{}
		}
	}
}

// isOwnPassword reports whether the driver has a password from the URL, or from the file that it names.
// The driver takes the node's password if that of the URL is empty, and prefers it to any file.
func isOwnPassword(password, address string, query url.Values) bool {
	_, rest, _ := strings.Cut(address, "://")
	login := rest[:max(0, strings.IndexByte(rest, '@'))]
	_, escaped, _ := strings.Cut(login, ":")
	if own, _ := url.PathUnescape(escaped); own == password || slices.Contains(query["password"], password) {
		return true
	}

	return query.Get("passfile") != "" && password != os.Getenv(access.PostgresPassword)
}

// requireTLS allows only TLS for every host of the URL. By default the driver also
// tries each host without TLS.
func requireTLS(cfg *pgx.ConnConfig, settings *tls.Config, rawURL string) error {
	if u, err := url.Parse(rawURL); err == nil && u.Query().Has("sslmode") {
		return errors.New("sslmode in the URL and tls exclude each other: keep one of them")
	}

	named := func(host string) *tls.Config {
		tlsConfig := settings.Clone()
		tlsConfig.ServerName = host
		return tlsConfig
	}
	type address struct {
		host string
		port uint16
	}
	seen := map[address]bool{{cfg.Host, cfg.Port}: true}
	cfg.TLSConfig = named(cfg.Host)
	fallbacks := cfg.Fallbacks
	cfg.Fallbacks = nil
	for _, fallback := range fallbacks {
		if at := (address{fallback.Host, fallback.Port}); !seen[at] {
			seen[at] = true
			cfg.Fallbacks = append(cfg.Fallbacks, &pgconn.FallbackConfig{Host: fallback.Host, Port: fallback.Port, TLSConfig: named(fallback.Host)})
		}
	}

	for at := range seen {
		if strings.HasPrefix(at.host, "/") {
			return errors.New("tls is not possible with a Unix socket")
		}
	}

	return nil
}

// setClientCheck makes the server notice within a second that a client closed its
// connection while a statement waits.
func setClientCheck(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, clientCheckSQL, pgx.QueryExecModeSimpleProtocol)
	if _, ok := errors.AsType[*pgconn.PgError](err); ok {
		return nil // older than version 14, or not supported on its platform
	}

	return err
}

func formatMilliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

// Connect opens one connection. The caller closes it.
func (c *Config) Connect(ctx context.Context) (*pgx.Conn, error) {
	return c.connect(ctx, c.pool.ConnConfig.Copy())
}

func (c *Config) connect(ctx context.Context, cfg *pgx.ConnConfig) (*pgx.Conn, error) {
	conn, err := c.openSession(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("postgres: connect to %s: %w", c.Address(), err)
	}

	if err := setClientCheck(ctx, conn); err != nil {
		_ = conn.Close(ctx)
		return nil, fmt.Errorf("postgres: connect to %s: %w", c.Address(), err)
	}

	return conn, nil
}

// Address returns the server and the database without secrets, for example
// "host:5432/db".
func (c *Config) Address() string {
	cc := c.pool.ConnConfig
	if strings.HasPrefix(cc.Host, "/") {
		return fmt.Sprintf("%s:%d/%s", cc.Host, cc.Port, cc.Database)
	}

	return net.JoinHostPort(cc.Host, strconv.Itoa(int(cc.Port))) + "/" + cc.Database
}

// User returns the role that connections use.
func (c *Config) User() string { return c.pool.ConnConfig.User }

// hasStrayAt reports whether there is an @ in the wrong place. Then the password
// contains an unescaped character that ended it early. Its rest would be shown as host,
// database or parameter.
func hasStrayAt(rawURL string) bool {
	_, rest, _ := strings.Cut(rawURL, "://")
	end := strings.IndexAny(rest+"/", "/?#")
	if n := strings.Count(rest[:end], "@"); n > 1 {
		return true
	}

	rest, fragment, _ := strings.Cut(rest[end:], "#")
	path, query, _ := strings.Cut(rest, "?")
	for parameter := range strings.SplitSeq(query, "&") {
		name, _, _ := strings.Cut(parameter, "=") // values may contain @: user=me@server
		path += name
	}

	return strings.Contains(path+fragment, "@")
}

// Mask returns the URL with its passwords replaced.
func Mask(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil || hasStrayAt(rawURL) {
		return "postgres://…"
	}

	query := u.Query()
	for _, name := range []string{"password", "sslpassword", "oauth_client_secret", "scram_client_key", "scram_server_key"} {
		if query.Has(name) {
			query.Set(name, "xxxxx")
			u.RawQuery = query.Encode()
		}
	}

	return u.Redacted()
}
