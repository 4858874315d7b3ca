// Package postgres stores checkpoint records in a PostgreSQL table, one row per record.
// A conditional UPDATE compares and writes in one step. A sink in the same database can
// do so within its own transactions (FenceSQL).
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db/pool"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// DefaultTable is the default table. It is created in the first schema of the search path, and found there after that path has changed.
const DefaultTable = "mqb_checkpoints"

// LockTimeout is how long a call waits for a locked record before it returns
// checkpoint.ErrLocked.
const LockTimeout = time.Second

// statementTimeout bounds the wait for a server that hangs. Each call needs a single
// row.
const statementTimeout = 10 * time.Second

// replyTimeout also bounds the wait for synchronous standbys, which a replaced primary never ends.
const replyTimeout = 2 * statementTimeout

// Store implements checkpoint.Store and checkpoint.SessionEnder.
type Store struct {
	db       *dial.Client
	identity string
	table    string

	load, loadCommitted, insert, update, insertProbe, remove, list string
}

var (
	_ checkpoint.Store        = (*Store)(nil)
	_ checkpoint.SessionEnder = (*Store)(nil)
	_ checkpoint.Remover      = (*Store)(nil)
)

// Type is the type of these stores.
func Type() checkpoint.Type {
	t := checkpoint.NewType(route.StoreType{Schemes: []string{"postgres", "postgresql"}, Example: "postgres://user:password@host/database[/table]"}, openURL)
	t.CheckURL = dial.CheckParameters
	t.OwnState = func(rawURL string, rules *route.Access) durable.Server {
		rawURL, table, _ := splitTable(rawURL) // Open reports the error
		return dial.Login{URL: rawURL, Access: rules}.Tables(durable.State{Name: quoteTable(cmp.Or(table, DefaultTable))})
	}

	return t
}

// Open connects to the database and creates the table if it is missing; "" is
// DefaultTable. The role needs SELECT, INSERT and UPDATE on the table, DELETE for
// Remove, and CREATE on the schema if the table is missing. The caller closes the store.
func Open(ctx context.Context, url, table string) (*Store, error) {
	return OpenWith(ctx, url, table, dial.Options{})
}

func openURL(ctx context.Context, rawURL string) (*Store, error) {
	rawURL, table, err := splitTable(rawURL)
	if err != nil {
		return nil, err
	}

	return Open(ctx, rawURL, table)
}

// splitTable removes the table from postgres://host/database/table.
func splitTable(rawURL string) (withoutTable, table string, err error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return "", "", errors.New("checkpoint_store is not a URL")
	}

	if database, name, ok := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/"); ok {
		u.Path, table = "/"+database, name
	}

	return u.String(), table, nil
}

// OpenWith is Open with pool settings. The store sets the timeouts of statements
// itself.
func OpenWith(ctx context.Context, url, table string, opt Options) (*Store, error) {
	if opt.Access == nil {
		opt.Access = access.FromContext(ctx)
	}

	table = cmp.Or(table, DefaultTable)
	opt.ApplicationName = "mqb checkpoints"
	opt.LockTimeout, opt.StatementTimeout, opt.IdleInTransaction = LockTimeout, statementTimeout, statementTimeout
	cfg, err := dial.Parse(url, opt)
	if err != nil {
		return nil, err
	}

	db := cfg.NewClient(pool.FromContext(ctx, pool.Options{
		Credentials: pool.Credentials(opt.TLS, opt.Access),
		Max:         int(opt.MaxConns), Min: int(opt.MinConns), MaxIdle: opt.MaxIdle, MaxLifetime: opt.MaxConnLifetime,
		ReplyTimeout: replyTimeout,
	}))
	name, err := db.EnsureOwnTable(ctx, quoteTable(table), "CREATE TABLE IF NOT EXISTS "+quoteTable(table)+tableDefinition)
	if err != nil {
		_ = db.Close()
		return nil, fmt.Errorf("checkpoint table %s in %s: %w", table, cfg.Address(), err)
	}

	return &Store{
		table:    name,
		db:       db,
		identity: "postgres://" + cfg.Address() + "/" + table,
		// A plain read may return the version before a pending commit. This read waits
		// for the commit. Its lock is a write, which confirms the answer (see probe).
		load:          `SELECT record FROM ` + name + ` WHERE key = $1 FOR SHARE`,
		loadCommitted: `SELECT record FROM ` + name + ` WHERE key = $1`,
		insert: `INSERT INTO ` + name + ` (key, epoch, run, version, record) VALUES ($1, $2, $3, $4, $5)
			ON CONFLICT (key) DO NOTHING`,
		update: `WITH u AS (` + updateSQL(name) + ` RETURNING 1)
			SELECT (SELECT count(*) FROM u) > 0, EXISTS (SELECT FROM ` + name + ` WHERE key = $1)`,
		// Waits for a transaction that is creating the record. It is always rolled
		// back.
		insertProbe: `INSERT INTO ` + name + ` (key, epoch, run, version, record) VALUES ($1, 0, '', 0, '')
			ON CONFLICT (key) DO NOTHING`,
		remove: `DELETE FROM ` + name + ` WHERE starts_with(key, $1)`,
		list:   `SELECT key, record FROM ` + name + ` WHERE starts_with(key, $1) ORDER BY key`,
	}, nil
}

// updateSQL returns the conditional UPDATE, which compares the version itself
// (invariant 1). Parameters: $1 key, $2 expected version, $3 epoch, $4 run, $5 version,
// $6 record.
func updateSQL(name string) string {
	const set = ` SET epoch = $3::bigint, run = $4::text, version = $5::bigint, record = $6::text WHERE key = $1::text`
	if !checkpoint.FenceEnabled {
		// Use $2 without a comparison.
		return `UPDATE ` + name + set + ` AND $2::bigint IS NOT NULL`
	}

	return `UPDATE ` + name + set + ` AND version = $2::bigint`
}

// FenceSQL returns the statement that swaps a record within a transaction of the same
// database. FenceArgs returns its parameters. If the record has another version, the
// statement fails with a division by zero (SQLSTATE 22012). An UPDATE of no rows would
// not stop the COMMIT that is sent together with it.
func FenceSQL(table string) string {
	return (&Store{table: quoteTable(cmp.Or(table, DefaultTable))}).FenceSQL()
}

// FenceSQL is like the function FenceSQL, but doesn't depend on the search path.
func (s *Store) FenceSQL() string {
	return `WITH u AS (` + updateSQL(s.table) + ` RETURNING 1) SELECT 1/count(*) FROM u`
}

// Table returns the name of the table as in SQL, with its schema.
func (s *Store) Table() string { return s.table }

// FenceArgs returns the parameters of FenceSQL in text format: key, expected version,
// epoch, run, version, record.
func FenceArgs(key string, expected uint64, rec checkpoint.Record) ([][]byte, error) {
	body, err := checkpoint.EncodeSwap(key, expected, rec)
	if err != nil {
		return nil, err
	}

	return [][]byte{
		[]byte(key), fmt.Append(nil, expected), fmt.Append(nil, rec.Epoch), []byte(rec.Run), fmt.Append(nil, rec.Version), body,
	}, nil
}

// quoteTable quotes "table" or "schema.table".
func quoteTable(table string) string {
	return dial.Quote(strings.SplitN(table, ".", 2)...)
}

// tableDefinition has the "C" collation, which sorts keys by bytes, as List needs it. Free
// space in the pages allows heap-only updates (HOT), since no indexed column changes.
const tableDefinition = ` (
	key     text COLLATE "C" PRIMARY KEY,
	epoch   bigint NOT NULL,
	run     text NOT NULL,
	version bigint NOT NULL,
	record  text NOT NULL
) WITH (fillfactor = 50)`

// Remove implements checkpoint.Remover.
func (s *Store) Remove(ctx context.Context, prefix string) error {
	if _, err := s.db.Exec(ctx, s.remove, prefix); err != nil {
		return wrapError("remove", prefix, err)
	}

	return nil
}

// Load implements checkpoint.Store with a locking read. If a commit stays pending for
// longer than LockTimeout, it returns a *checkpoint.LockedError.
func (s *Store) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	for {
		var body []byte
		err := s.db.QueryRow(ctx, s.load, key).Scan(&body)
		if err == nil {
			return checkpoint.Decode(body)
		}

		if dial.Code(err) == dial.CodeLockTimeout {
			return checkpoint.Record{}, s.lockedError(ctx, key, err)
		}

		if !errors.Is(err, pgx.ErrNoRows) {
			return checkpoint.Record{}, wrapError("load", key, err)
		}

		absent, err := s.probe(ctx, key, !staleread.IsAllowed(ctx), nil)
		if err != nil {
			return checkpoint.Record{}, wrapError("load", key, err)
		}

		if absent {
			return checkpoint.Record{}, checkpoint.ErrNotFound
		}
	}
}

// lockedError adds the record as last committed, which names the session that holds the lock.
func (s *Store) lockedError(ctx context.Context, key string, err error) error {
	var body []byte
	if s.readRows(ctx, func(row pgx.Rows) error { return row.Scan(&body) }, s.loadCommitted, key) == nil {
		if rec, decodeErr := checkpoint.Decode(body); decodeErr == nil {
			return fmt.Errorf("load: %w", &checkpoint.LockedError{Key: key, Committed: rec})
		}
	}

	return wrapError("load", key, err)
}

// Swap implements checkpoint.Store.
func (s *Store) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	body, err := checkpoint.EncodeSwap(key, expected, rec)
	if err != nil {
		return err
	}

	if expected == 0 {
		tag, err := s.db.Exec(ctx, s.insert, key, int64(rec.Epoch), rec.Run, int64(rec.Version), string(body))
		switch {
		case err != nil:
			return wrapError("create", key, err)
		case tag.RowsAffected() == 0:
			return checkpoint.ErrConflict
		}

		return nil
	}

	var swapped, exists bool
	err = s.db.QueryRow(ctx, s.update, key, int64(expected), int64(rec.Epoch), rec.Run, int64(rec.Version), string(body)).Scan(&swapped, &exists)

	absent := false
	if err == nil && !swapped && !exists {
		absent, err = s.probe(ctx, key, true, nil)
	}

	switch {
	case err != nil:
		return wrapError("swap", key, err)
	case swapped:
		return nil
	case absent:
		return fmt.Errorf("swap %s: %w: the record is gone", key, checkpoint.ErrRegressed)
	}

	return checkpoint.ErrConflict
}

// List implements checkpoint.Store. It returns committed records and does not lock.
func (s *Store) List(ctx context.Context, prefix string) ([]checkpoint.Entry, error) {
	entries := []checkpoint.Entry{}
	err := s.readRows(ctx, func(row pgx.Rows) error {
		var entry checkpoint.Entry
		var body []byte
		if err := row.Scan(&entry.Key, &body); err != nil {
			return err
		}

		entry.Record, entry.Err = checkpoint.Decode(body)
		entries = append(entries, entry)
		return nil
	}, s.list, prefix)
	if err != nil {
		return nil, wrapError("list", prefix, err)
	}

	return entries, nil
}

// EndSession implements checkpoint.SessionEnder for sessions named by
// dial/postgres.Writer or Session.
func (s *Store) EndSession(ctx context.Context, session string) error {
	return dial.EndSession(ctx, s.db, session)
}

// Identity implements checkpoint.Store.
func (s *Store) Identity() string { return s.identity }

// Close closes the connections that no other part of the node uses.
func (s *Store) Close() error { return s.db.Close() }

func wrapError(op, key string, err error) error {
	if dial.Code(err) == dial.CodeLockTimeout {
		return fmt.Errorf("%s %s: %w", op, key, checkpoint.ErrLocked)
	}

	return fmt.Errorf("%s %s: %w", op, key, err)
}
