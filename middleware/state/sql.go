package state

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/durable"
)

const (
	lockTimeout = 5 * time.Second
	callTimeout = 30 * time.Second
	// frozenTimeout ends the transaction of a frozen node, whose locks keep other nodes from saving the same keys.
	frozenTimeout = 10 * time.Second
	// chunkRows is the number of rows in a statement. It stays below the limits on parameters.
	chunkRows = 500
	// sweepInterval is the time between two deletions of expired values.
	sweepInterval = time.Minute
)

// dialect is what differs between the databases.
type dialect struct {
	quote    string   // around names
	numbered bool     // $1 instead of ?
	now      string   // seconds, by the clock of the server
	lock     string   // after a SELECT
	replace  string   // after an INSERT
	create   []string // with %[1]s for the table and %[2]s for the index
	// isConflict reports that another transaction came first.
	isConflict func(error) bool
}

func (d dialect) quoteName(name string) string {
	return d.quote + strings.ReplaceAll(name, d.quote, d.quote+d.quote) + d.quote
}

const replaceOnConflict = ` ON CONFLICT (id) DO UPDATE SET data = excluded.data, version = excluded.version, expires_at = excluded.expires_at`

var (
	postgresDialect = dialect{
		quote: `"`, numbered: true, now: `extract(epoch from now())::bigint`, lock: ` ORDER BY id FOR UPDATE`, replace: replaceOnConflict,
		create: []string{
			`CREATE TABLE IF NOT EXISTS %[1]s (id text COLLATE "C" PRIMARY KEY, data text NOT NULL, version bigint NOT NULL, expires_at bigint NOT NULL)`,
			`CREATE INDEX IF NOT EXISTS %[2]s ON %[1]s (expires_at)`,
		},
		isConflict: func(err error) bool {
			return slices.Contains([]string{"23505", "40001", "40P01", postgres.CodeLockTimeout}, postgres.Code(err))
		},
	}
	mysqlDialect = dialect{
		quote: "`", now: `unix_timestamp()`, lock: ` ORDER BY id FOR UPDATE`,
		replace: ` ON DUPLICATE KEY UPDATE data = VALUES(data), version = VALUES(version), expires_at = VALUES(expires_at)`,
		create: []string{`CREATE TABLE IF NOT EXISTS %[1]s (id VARBINARY(2048) PRIMARY KEY, data MEDIUMTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
			version BIGINT NOT NULL, expires_at BIGINT NOT NULL, INDEX (expires_at)) ENGINE = InnoDB ROW_FORMAT = DYNAMIC`},
		isConflict: func(err error) bool {
			return slices.Contains([]uint16{mysql.CodeDuplicate, mysql.CodeDeadlock, mysql.CodeLockTimeout}, mysql.Code(err))
		},
	}
	sqliteDialect = dialect{
		quote: `"`, now: `unixepoch()`, replace: replaceOnConflict,
		create: []string{
			`CREATE TABLE IF NOT EXISTS %[1]s (id TEXT PRIMARY KEY NOT NULL, data TEXT NOT NULL, version INTEGER NOT NULL, expires_at INTEGER NOT NULL)`,
			`CREATE INDEX IF NOT EXISTS %[2]s ON %[1]s (expires_at)`,
		},
		isConflict: func(err error) bool {
			code := sqlite.Code(err) & 0xff
			return code == lib.SQLITE_CONSTRAINT || code == lib.SQLITE_BUSY
		},
	}
)

// sqlStore is a table of a SQL database.
type sqlStore struct {
	dialect
	db    *sql.DB
	table string // quoted
	swept atomic.Int64
}

func openPostgres(ctx context.Context, rawURL string, opt Options) (Store, error) {
	rawURL, table := splitTable(rawURL, opt.Table)
	cfg, err := postgres.Parse(rawURL, postgres.Options{ApplicationName: "mqb state", LockTimeout: lockTimeout, StatementTimeout: callTimeout, IdleInTransaction: frozenTimeout, Access: opt.Access})
	if err != nil {
		return nil, err
	}

	client, name := cfg.NewClient(opt.sharing()), postgres.Quote(table)
	found, err := client.EnsureOwnTable(ctx, name, fmt.Sprintf(strings.Join(postgresDialect.create, "; "), name, postgres.Quote(table+"_expires_at")))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create the table %s: %w", table, err), client.Close())
	}

	return &sqlStore{dialect: postgresDialect, db: client.DB(), table: found}, nil
}

func openMySQL(ctx context.Context, rawURL string, opt Options) (Store, error) {
	rawURL, table := splitTable(rawURL, opt.Table)
	cfg, err := mysql.Parse(rawURL, mysql.Options{LockTimeout: lockTimeout, ReplyTimeout: callTimeout, Access: opt.Access})
	if err != nil {
		return nil, err
	}

	return newSQLStore(ctx, mysqlDialect, cfg.NewClient("state", opt.sharing()).DB(), table)
}

// sharing lets the store take its connections from those of the node.
func (o Options) sharing() pool.Options {
	return pool.Options{Servers: pool.OfNode(o.Scope), Credentials: pool.Credentials("", o.Access)}
}

func openSQLite(ctx context.Context, rawURL string, opt Options) (Store, error) {
	cfg, err := sqlite.Parse(rawURL, sqlite.Options{LockTimeout: lockTimeout, Access: opt.Access})
	if err != nil {
		return nil, err
	}

	return openFile(ctx, sqlite.File(cfg.Path(), sqlite.Options{LockTimeout: lockTimeout, Access: opt.Access}), opt)
}

// openDirectory opens a store of our own in a directory.
func openDirectory(ctx context.Context, dir string, opt Options) (Store, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}

	if opt.Access == nil {
		err = durable.MkdirAll(dir)
	} else {
		err = opt.Access.MkdirAll(dir, 0o700)
		_ = durable.SyncDir(filepath.Dir(dir)) // the parent of an allowed directory may be unreadable
	}

	if err != nil {
		return nil, err
	}

	return openFile(ctx, sqlite.File(filepath.Join(dir, "state.db"), sqlite.Options{LockTimeout: lockTimeout, Access: opt.Access}), opt)
}

func openFile(ctx context.Context, cfg *sqlite.Config, opt Options) (Store, error) {
	db, err := cfg.Pool()
	if err != nil {
		return nil, err
	}

	db.SetMaxOpenConns(1) // its calls wait for each other in order
	// A commit then needs one flush of the disk.
	if _, err := db.ExecContext(ctx, `PRAGMA journal_mode = WAL`); err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", cfg.Path(), err), db.Close())
	}

	return newSQLStore(ctx, sqliteDialect, db, opt.Table)
}

func newSQLStore(ctx context.Context, d dialect, db *sql.DB, table string) (Store, error) {
	s := &sqlStore{dialect: d, db: db, table: d.quoteName(table)}
	// Check for the table before CREATE: the user may not have that privilege, and another process may
	// create the table at the same time.
	exists := func() error {
		_, err := db.ExecContext(ctx, `SELECT 1 FROM `+s.table+` WHERE 1 = 0`)
		return err
	}
	if exists() == nil {
		return s, nil
	}

	var err error
	for _, statement := range d.create {
		_, createErr := db.ExecContext(ctx, fmt.Sprintf(statement, s.table, d.quoteName(table+"_expires_at")))
		err = errors.Join(err, createErr)
	}

	if err != nil && exists() != nil {
		return nil, errors.Join(fmt.Errorf("create the table %s: %w", table, err), s.Close())
	}

	return s, nil
}

// Close implements Store.
func (s *sqlStore) Close() error { return s.db.Close() }

// parameter returns the placeholder of parameter n, from 1.
func (s *sqlStore) parameter(n int) string {
	if s.numbered {
		return "$" + strconv.Itoa(n)
	}

	return "?"
}

// selectRows runs a query over keys.
func (s *sqlStore) selectRows(ctx context.Context, db sqlrows.Querier, columns, after string, keys []string) sqlrows.Result {
	var text strings.Builder
	text.WriteString(`SELECT ` + columns + ` FROM ` + s.table + ` WHERE id IN (`)
	args := make([]any, len(keys))
	for i, key := range keys {
		if i > 0 {
			text.WriteByte(',')
		}

		text.WriteString(s.parameter(i + 1))
		args[i] = key
	}

	return sqlrows.Query(ctx, db, text.String()+`)`+after, args...)
}

// Load implements Store.
func (s *sqlStore) Load(ctx context.Context, keys []string) (map[string]Value, error) {
	out := make(map[string]Value, len(keys))
	for chunk := range slices.Chunk(keys, chunkRows) {
		var key string
		var value Value
		var expired bool
		rows := s.selectRows(ctx, s.db, `id, data, version, expires_at > 0 AND expires_at <= `+s.now, "", chunk)
		err := rows.Each([]any{&key, &value.Data, &value.Version, &expired}, func() {
			if expired || len(value.Data) == 0 {
				value.Data = nil
			}

			out[key] = value
		})
		if err != nil {
			return nil, fmt.Errorf("load the state: %w", err)
		}
	}

	return out, nil
}

// Save implements Store. Keys are locked in order, so that two processes can't wait for each
// other.
func (s *sqlStore) Save(ctx context.Context, values map[string]Value, ttl time.Duration) error {
	if len(values) == 0 {
		return nil
	}

	err := s.saveAll(ctx, values, ttl)
	switch {
	case errors.Is(err, ErrConflict) || s.isConflict(err):
		return ErrConflict
	case err != nil:
		return fmt.Errorf("save the state: %w", err)
	}

	s.sweep(ctx)
	return nil
}

func (s *sqlStore) saveAll(ctx context.Context, values map[string]Value, ttl time.Duration) error {
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}

	defer func() { _ = tx.Rollback() }()
	expires := "0"
	if ttl > 0 {
		expires = s.now + " + " + strconv.FormatInt(int64((ttl+time.Second-1)/time.Second), 10)
	}

	for chunk := range slices.Chunk(slices.Sorted(maps.Keys(values)), chunkRows) {
		known := slices.DeleteFunc(slices.Clone(chunk), func(key string) bool { return values[key].Version == 0 })
		if len(known) > 0 {
			var key string
			var version int64
			var conflict error
			err := s.selectRows(ctx, tx, `id, version`, s.lock, known).Each([]any{&key, &version}, func() {
				if version != values[key].Version {
					conflict = ErrConflict
				}
			})
			if err := cmp.Or(conflict, err); err != nil {
				return err
			}
		}

		// A new key must not exist, so its INSERT fails if another process was faster.
		added := slices.DeleteFunc(slices.Clone(chunk), func(key string) bool { return values[key].Version > 0 })
		for _, insert := range []struct {
			keys  []string
			after string
		}{{known, s.replace}, {added, ""}} {
			if err := s.insertRows(ctx, tx, insert.keys, values, expires, insert.after); err != nil {
				return err
			}
		}
	}

	hook.At("state.locked")
	return tx.Commit()
}

func (s *sqlStore) insertRows(ctx context.Context, tx *sql.Tx, keys []string, values map[string]Value, expires, after string) error {
	if len(keys) == 0 {
		return nil
	}

	var text strings.Builder
	text.WriteString(`INSERT INTO ` + s.table + ` (id, data, version, expires_at) VALUES `)
	args := make([]any, 0, 3*len(keys))
	for i, key := range keys {
		if i > 0 {
			text.WriteByte(',')
		}

		n := len(args)
		text.WriteString(`(` + s.parameter(n+1) + `,` + s.parameter(n+2) + `,` + s.parameter(n+3) + `,` + expires + `)`)
		args = append(args, key, string(values[key].Data), values[key].Version+1)
	}

	_, err := tx.ExecContext(ctx, text.String()+after, args...)
	return err
}

var processStart = time.Now()

// sweep deletes expired values from time to time. A failure is harmless, since nobody reads
// them.
func (s *sqlStore) sweep(ctx context.Context) {
	now, last := int64(time.Since(processStart)), s.swept.Load()
	if now-last < int64(sweepInterval) || !s.swept.CompareAndSwap(last, now) {
		return
	}

	_, _ = s.db.ExecContext(ctx, `DELETE FROM `+s.table+` WHERE expires_at > 0 AND expires_at <= `+s.now)
}
