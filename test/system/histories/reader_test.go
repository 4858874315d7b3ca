//go:build servers

package histories

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// view is one consistent read of all tables of a target.
type view map[string]content

// listTables returns their names, and for PostgreSQL also the labels, which are read outside any snapshot.
func (d *database) listTables() ([][]string, error) {
	query := "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY 1"
	if d.isMySQL() {
		query = "SHOW TABLES"
	} else if d.isPostgres() {
		query = `SELECT relname, oid, (SELECT array_agg(enumlabel ORDER BY oid)::text FROM pg_enum) FROM pg_class
			WHERE oid >= 16384 AND relnamespace = 'public'::regnamespace AND relkind = 'r' ORDER BY 1`
	}

	result, err := d.query(query)
	return filter(result.rows, func(row []string) bool { return !startsWith(row[0], "__mqb_", "sqlite_") }), err
}

// read fails if a migration gets in its way.
func (d *database) read(last view) (view, error) {
	before, err := d.listTables()
	if err != nil || len(before) == 0 {
		return view{}, err
	}

	// MariaDB lists files, without waiting for a RENAME TABLE that swaps two of them. A SELECT does wait.
	for name := range last {
		isListed := slices.ContainsFunc(before, func(row []string) bool { return row[0] == name })
		if !isListed && d.system == mariadb && d.exec("SELECT 1 FROM "+d.quote(name)+" LIMIT 0") == nil {
			return nil, errors.New("a table was swapped during the read")
		}
	}

	seen, err := d.readTables(before)
	if err != nil {
		return nil, err
	}

	after, err := d.listTables()
	if err == nil && !reflect.DeepEqual(before, after) {
		err = errors.New("the tables have changed during the read")
	}

	return seen, err
}

// readTables locks the tables before it takes its snapshot, since snapshots don't hide migrations.
func (d *database) readTables(tables [][]string) (seen view, err error) {
	var names []string
	for _, row := range tables {
		names = append(names, d.quote(row[0]))
	}

	begin := "BEGIN"
	if d.isPostgres() {
		begin += " ISOLATION LEVEL REPEATABLE READ; LOCK " + strings.Join(names, ", ") + " IN ACCESS SHARE MODE NOWAIT"
	} else if d.isMySQL() {
		begin += "; SELECT 1 FROM " + strings.Join(names, ", ") + " LIMIT 0"
	}

	defer func() { _ = d.exec("ROLLBACK") }()
	if err := d.exec(begin); err != nil {
		return nil, err
	}

	seen = view{}
	for i, row := range tables {
		if seen[row[0]], err = d.query("SELECT * FROM " + names[i]); err != nil {
			return nil, err
		}
	}

	return seen, nil
}

// A reader slows down while its target doesn't change.
const minReadPause, maxReadPause = 15 * time.Millisecond, 120 * time.Millisecond

// reader collects the different views of a target.
type reader struct {
	target *database
	// session is held during a read, which can wait for a frozen sync.
	session sync.Mutex
	last    view

	mu    sync.Mutex
	views []view
}

func (r *reader) poll(ctx context.Context) {
	for pause := maxReadPause; ; pause = min(pause*3/2, maxReadPause) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}

		if _, isNew, _ := r.look(); isNew {
			pause = minReadPause
		}
	}
}

func (r *reader) look() (seen view, isNew bool, err error) {
	r.session.Lock()
	defer r.session.Unlock()

	if seen, err = r.target.read(r.last); err != nil || reflect.DeepEqual(seen, r.last) {
		return seen, false, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.last, r.views = seen, append(r.views, seen)
	return seen, true, nil
}

// take returns the views since its last call.
func (r *reader) take() (views []view) {
	r.mu.Lock()
	defer r.mu.Unlock()

	views, r.views = r.views, nil
	return views
}
