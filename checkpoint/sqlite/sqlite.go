// Package sqlite stores checkpoint records in a table of a SQLite database.
//
// New databases use a rollback journal. An existing database in WAL mode keeps that
// mode. The rollback journal has two advantages: several machines can mount the
// directory (WAL needs shared memory), and a write notices if the file was replaced.
// Its extra flush does not matter, since records are written rarely. In both modes a
// commit is on disk before it is acknowledged (synchronous = EXTRA).
//
// SQLite locks the whole file, and nobody can end another process's session. A process
// that freezes during a commit blocks the others until it dies. On a single machine
// only the node itself can do so. For directories that machines share, use file://,
// which has no such lock.
package sqlite

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/sqltable"
	dial "github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// DefaultTable is the table used if the URL names none.
const DefaultTable = "mqb_checkpoints"

// LockTimeout is how long a call waits while another process writes to the database.
// Then it returns checkpoint.ErrLocked.
const LockTimeout = time.Second

// Store implements checkpoint.Store.
type Store struct{ *sqltable.Table }

var _ checkpoint.Store = (*Store)(nil)

// Type is the type of these stores.
func Type() checkpoint.Type {
	return checkpoint.NewType(route.StoreType{Schemes: []string{"sqlite"}, Example: "sqlite:///file.db[/table]", Local: true}, Open)
}

// Open opens sqlite:///path/file.db[/table]. It creates the file and the table if they
// are missing, but not the directory. The caller closes the store.
func Open(ctx context.Context, rawURL string) (*Store, error) {
	path, table, err := splitURL(rawURL)
	if err != nil {
		return nil, err
	}

	return OpenWith(ctx, FileConfig(path, access.FromContext(ctx)), table)
}

// OpenWith is Open for a Config, whose lock timeout should be LockTimeout.
func OpenWith(ctx context.Context, cfg *Config, table string) (*Store, error) {
	path := cfg.Path()
	db, err := cfg.Pool()
	if err != nil {
		return nil, fmt.Errorf("checkpoint store sqlite://%s: %w", path, err)
	}

	// With one connection, the calls of this store wait for each other in order. Only
	// the locks of other processes are polled.
	db.SetMaxOpenConns(1)
	name := sqltext.SQLite.QuoteName(table)
	_, err = db.ExecContext(ctx, `CREATE TABLE IF NOT EXISTS `+name+` (
		key     TEXT PRIMARY KEY NOT NULL,
		epoch   INTEGER NOT NULL,
		run     TEXT NOT NULL,
		version INTEGER NOT NULL,
		record  BLOB NOT NULL
	)`)
	if err != nil {
		_ = db.Close()
		return nil, fmt.Errorf("checkpoint table %s in sqlite://%s: %w", table, path, classifyError(err))
	}

	return &Store{&sqltable.Table{
		DB: db, Name: name, Address: "sqlite://" + path + "/" + table,
		Classify: classifyError, IsDeadlock: func(error) bool { return false },
	}}, nil
}

// fileSuffixes are the suffixes of database files after which a URL may name a table.
var fileSuffixes = []string{".db", ".db3", ".sqlite", ".sqlite3"}

func splitURL(rawURL string) (path, table string, err error) {
	u, err := url.Parse(rawURL)
	if err != nil || u.Scheme != "sqlite" {
		return "", "", errors.New("checkpoint store: not a sqlite:// URL")
	}

	path = filepath.Clean(u.Path)
	if u.Host != "" || !filepath.IsAbs(path) || path == "/" {
		return "", "", fmt.Errorf("checkpoint store %s: the path must be absolute (for example sqlite:///var/lib/mqb/checkpoints.db)", u.Redacted())
	}

	dir, last := filepath.Split(path)
	for _, suffix := range fileSuffixes {
		if strings.HasSuffix(filepath.Clean(dir), suffix) {
			return filepath.Clean(dir), last, nil
		}
	}

	return path, DefaultTable, nil
}

// classifyError wraps SQLite errors with the matching error of package checkpoint.
func classifyError(err error) error {
	switch code := dial.Code(err); {
	case code == lib.SQLITE_READONLY_DBMOVED:
		return fmt.Errorf("%w: the database file was replaced or removed while it was open: %w", checkpoint.ErrRegressed, err)
	case code == lib.SQLITE_CONSTRAINT_PRIMARYKEY:
		return checkpoint.ErrConflict
	case code&0xff == lib.SQLITE_BUSY, code&0xff == lib.SQLITE_LOCKED:
		return fmt.Errorf("%w: another process writes to the database: %w", checkpoint.ErrLocked, err)
	case code&0xff == lib.SQLITE_CORRUPT, code&0xff == lib.SQLITE_NOTADB:
		return fmt.Errorf("%w: the database is damaged: %w", checkpoint.ErrRegressed, err)
	}

	return err
}
