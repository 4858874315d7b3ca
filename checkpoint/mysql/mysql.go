// Package mysql stores checkpoint records in a table of MySQL or MariaDB.
package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/sqltable"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// DefaultTable is the table used if the URL names none.
const DefaultTable = "mqb_checkpoints"

// LockTimeout is how long a call waits for a locked record before it returns
// checkpoint.ErrLocked. With the server's default of 50 s, each failover would take
// that long.
const LockTimeout = time.Second

// replyTimeout bounds the wait for a server that hangs. Each call needs a single row.
const replyTimeout = 10 * time.Second

// Store implements checkpoint.Store and checkpoint.SessionEnder.
type Store struct{ *sqltable.Table }

var (
	_ checkpoint.Store        = (*Store)(nil)
	_ checkpoint.SessionEnder = (*Store)(nil)
)

// Type is the type of these stores.
func Type() checkpoint.Type {
	return checkpoint.NewType(route.StoreType{Schemes: []string{"mysql", "mariadb"}, Example: "mysql://user:password@host/database[/table]"}, Open)
}

// Open connects to mysql://user:password@host:port/database[/table] and creates the
// table if it is missing. It refuses tables and servers that could lose a record in a
// crash: engines other than InnoDB, and unsafe settings.
//
// The user needs SELECT, INSERT and UPDATE on the table, and CREATE if it is missing.
// The URL must name the server itself, not a proxy that shares sessions. The caller
// closes the store.
func Open(ctx context.Context, rawURL string) (*Store, error) {
	rawURL, table := splitTable(rawURL)
	return OpenWith(ctx, rawURL, table, dial.Options{Access: access.FromContext(ctx)})
}

// OpenWith is Open with the settings of a pool. The store sets the timeouts of statements
// itself.
func OpenWith(ctx context.Context, rawURL, table string, opt Options) (*Store, error) {
	opt.LockTimeout, opt.ReplyTimeout = LockTimeout, replyTimeout
	cfg, err := dial.Parse(rawURL, opt)
	if err != nil {
		return nil, fmt.Errorf("checkpoint store: %w", err)
	}

	sharing := pool.FromContext(ctx, pool.Options{
		Credentials: pool.Credentials(opt.TLS, opt.Access), Max: opt.MaxConns, MaxIdle: opt.MaxIdle, MaxLifetime: opt.MaxConnLifetime,
	})
	db := cfg.NewClient("checkpoints", sharing).DB()
	if err := prepareTable(ctx, db, table); err != nil {
		_ = db.Close()
		return nil, fmt.Errorf("checkpoint table %s in mysql://%s: %w", table, cfg.Address(), err)
	}

	return &Store{&sqltable.Table{
		DB: db, Name: dial.QuoteName(table), Address: "mysql://" + cfg.Address() + "/" + table, Lock: " FOR UPDATE",
		Classify: classifyError, IsDeadlock: func(err error) bool { return dial.Code(err) == dial.CodeDeadlock },
	}}, nil
}

// splitTable removes the table from the path of a URL.
func splitTable(rawURL string) (withoutTable, table string) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return rawURL, DefaultTable
	}

	db, table, ok := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	if !ok || table == "" {
		return rawURL, DefaultTable
	}

	u.Path, u.RawPath = "/"+db, ""
	return u.String(), table
}

func prepareTable(ctx context.Context, db *sql.DB, table string) error {
	if err := dial.CheckDurability(ctx, db); err != nil {
		return err
	}

	// Check for the table before CREATE: if an administrator made the table, the user may not have that privilege.
	_, err := db.ExecContext(ctx, "SELECT 1 FROM "+dial.QuoteName(table)+" LIMIT 0")
	if dial.Code(err) == dial.CodeNoSuchTable {
		// Keys are binary, because a collation would treat "a", "A" and "a " as equal.
		_, err = db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS "+dial.QuoteName(table)+" ("+
			"`key`   VARBINARY(2048) PRIMARY KEY,"+
			"epoch   BIGINT UNSIGNED NOT NULL,"+
			"run     VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,"+
			"version BIGINT UNSIGNED NOT NULL,"+
			"record  MEDIUMBLOB NOT NULL) ENGINE = InnoDB ROW_FORMAT = DYNAMIC")
	}

	if err != nil {
		return err
	}

	found, err := dial.Catalog{DB: db}.Find(ctx, "", table)
	switch engine := found.Engine; {
	case err != nil:
		return err
	case found.Kind == "":
		return errors.New("information_schema does not list the table")
	case engine != "InnoDB":
		return fmt.Errorf("its engine is %q, which can lose records in a crash (run ALTER TABLE %s ENGINE = InnoDB)", engine, dial.QuoteName(table))
	}

	return nil
}

// Load implements checkpoint.Store. If a commit stays pending for longer than LockTimeout, it returns a
// *checkpoint.LockedError.
func (s *Store) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	rec, err := s.Table.Load(ctx, key)
	if errors.Is(err, checkpoint.ErrLocked) {
		err = s.lockedError(ctx, key)
	}

	return rec, err
}

// lockedError adds the record as last committed, which names the session that holds the lock.
func (s *Store) lockedError(ctx context.Context, key string) error {
	// A key is the first one with itself as a prefix.
	if entries, _ := s.List(ctx, key); len(entries) > 0 && entries[0].Key == key && entries[0].Err == nil {
		return fmt.Errorf("load: %w", &checkpoint.LockedError{Key: key, Committed: entries[0].Record})
	}

	return fmt.Errorf("load %s: %w", key, checkpoint.ErrLocked)
}

// EndSession implements checkpoint.SessionEnder for sessions named by
// dial/mysql.Session.
func (s *Store) EndSession(ctx context.Context, session string) error {
	return dial.EndSession(ctx, s.DB, session)
}

func classifyError(err error) error {
	switch dial.Code(err) {
	case dial.CodeLockTimeout:
		return checkpoint.ErrLocked
	case dial.CodeDuplicate:
		return checkpoint.ErrConflict
	}

	return err
}
