// Package sqlite opens SQLite databases, for stores and connectors.
package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"modernc.org/sqlite"

	"github.com/mqbridge/mqb/internal/security/access"
)

// Options configures connections.
type Options struct {
	// LockTimeout is how long a statement waits while another connection writes to the
	// database.
	LockTimeout time.Duration
	// Access limits which files are opened.
	Access *access.Rules
}

// Config names a database file and the options for it. It is immutable and safe for
// concurrent use.
type Config struct {
	path, mode string
	opt        Options
}

// File returns the configuration of a database at an absolute path. The file is created
// if it is missing.
func File(path string, opt Options) *Config {
	return &Config{path: path, mode: "rwc", opt: opt}
}

// modes are the values of the parameter mode: read, write, and also create the file.
var modes = []string{"ro", "rw", "rwc"}

// Parse reads sqlite:///absolute/path.db and sqlite://relative/path.db. The URL may have
// the parameter mode (ro, rw or rwc; default rw). Only rwc creates a missing file.
func Parse(rawURL string, opt Options) (*Config, error) {
	rest, ok := strings.CutPrefix(rawURL, "sqlite://")
	if !ok {
		return nil, errors.New("sqlite: the URL must begin with sqlite://")
	}

	rest, query, _ := strings.Cut(rest, "?")
	path, err := url.PathUnescape(rest)
	if err != nil || path == "" || strings.HasSuffix(path, "/") {
		return nil, fmt.Errorf("sqlite: %q names no file (for example sqlite:///var/lib/app.db)", rawURL)
	}

	c := &Config{mode: "rw", opt: opt}
	parameters, err := url.ParseQuery(query)
	if err != nil {
		return nil, errors.New("sqlite: the parameters of the URL are malformed")
	}

	for name, values := range parameters {
		if name != "mode" {
			return nil, fmt.Errorf("sqlite: unknown parameter %q (use mode)", name)
		}

		c.mode = values[len(values)-1]
	}

	if path == ":memory:" || c.mode == "memory" {
		return nil, errors.New("sqlite: a database in memory is lost when the process ends (name a file)")
	}

	if !slices.Contains(modes, c.mode) {
		return nil, fmt.Errorf("sqlite: unknown mode %q (use %s)", c.mode, strings.Join(modes, ", "))
	}

	if c.path, err = filepath.Abs(path); err != nil {
		return nil, fmt.Errorf("sqlite: %w", err)
	}

	return c, nil
}

// Path returns the absolute path of the file.
func (c *Config) Path() string { return c.path }

// WouldCreate reports whether the file is missing, and a connection would create it.
func (c *Config) WouldCreate() bool {
	_, err := os.Stat(c.path)
	return c.mode == "rwc" && errors.Is(err, os.ErrNotExist)
}

// Pool returns a pool that opens the file when it is first used. Transactions take the
// write lock when they begin, even if they read first. A commit is on disk before it is
// acknowledged. The caller closes the pool.
func (c *Config) Pool() (*sql.DB, error) {
	// A symbolic link may have changed since the route was decoded.
	if err := c.opt.Access.CheckFile(c.path); err != nil {
		return nil, fmt.Errorf("sqlite: %w", err)
	}

	query := url.Values{}
	query.Add("_pragma", "busy_timeout("+strconv.FormatInt(c.opt.LockTimeout.Milliseconds(), 10)+")")
	// EXTRA also flushes the directory. Otherwise a deleted journal could reappear
	// after a power cut and undo the commit.
	query.Add("_pragma", "synchronous(EXTRA)")
	query.Add("_pragma", "foreign_keys(ON)")
	query.Set("_txlock", "immediate")
	query.Set("mode", c.mode)
	u := url.URL{Scheme: "file", Path: c.path, RawQuery: query.Encode()}
	connector, err := sqlite.NewConnector(u.String())
	if err != nil {
		return nil, fmt.Errorf("sqlite: %w", err)
	}

	if c.opt.Access != nil {
		connector = confinedConnector{connector}
	}

	return sql.OpenDB(connector), nil
}

// confinedConnector makes connections that can use no other file. Routes bring their own SQL, and
// ATTACH or VACUUM INTO would create a file anywhere.
type confinedConnector struct{ driver.Connector }

func (c confinedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}

	if err := conn.(sqlite.AuthorizerRegisterer).RegisterAuthorizer(denyOtherFiles); err != nil {
		_ = conn.Close()
		return nil, err
	}

	return conn, nil
}

func denyOtherFiles(action sqlite.AuthorizerActionCode, name, _, _, _ string) sqlite.AuthorizerReturnCode {
	if action == sqlite.AuthAttach || action == sqlite.AuthPragma && strings.EqualFold(name, "temp_store_directory") {
		return sqlite.AuthorizerDeny
	}

	return sqlite.AuthorizerOK
}

// ErrDeferredKey is the error of CheckDeferredKeys.
var ErrDeferredKey = errors.New("a deferred FOREIGN KEY constraint failed")

// CheckDeferredKeys returns ErrDeferredKey if a foreign key would refuse the COMMIT of the open transaction.
func CheckDeferredKeys(conn *sql.Conn) error {
	return conn.Raw(func(raw any) error {
		unresolved, _, err := raw.(sqlite.DBStatus).Status(sqlite.DBStatusDeferredFKs, false)
		if err == nil && unresolved > 0 {
			return ErrDeferredKey
		}

		return err
	})
}

// Code returns the extended result code of SQLite, 0 if the error isn't its own. The
// lower byte is the primary code.
func Code(err error) int {
	if sqliteErr, ok := errors.AsType[*sqlite.Error](err); ok {
		return sqliteErr.Code()
	}

	return 0
}
