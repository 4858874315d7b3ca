//go:build servers

package dbsync

import (
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

// verifiedDatabase is a new database of some system.
type verifiedDatabase struct {
	url  string
	exec func(statements string)
}

func newVerifiedDatabase(t *testing.T, system string) verifiedDatabase {
	switch system {
	case "PostgreSQL":
		url := harness.Postgres(t).NewDatabase(t)
		return verifiedDatabase{url, func(statements string) { harness.PostgresExec(t, url, statements) }}
	case "SQLite":
		path := filepath.Join(t.TempDir(), "target.db")
		return verifiedDatabase{"sqlite://" + path, func(statements string) { harness.SQLiteExec(t, path, statements) }}
	case "ClickHouse":
		server, name := harness.ClickHouse(t), "verify_"+strings.ToLower(rand.Text())
		server.Query(t, "CREATE DATABASE "+name)
		return verifiedDatabase{"clickhouse://" + server.Addr + "/" + name, func(statement string) { server.Query(t, strings.ReplaceAll(statement, "$db", name)) }}
	}

	var server *harness.MySQLAccess
	if system == "MySQL" {
		server = &harness.MySQL(t).MySQLAccess
	} else {
		server = &harness.MariaDB(t).MySQLAccess
	}

	name := server.NewDatabase(t)
	conn := server.Connect(t, name)
	harness.MariaDBExec(t, conn, "SET GLOBAL binlog_row_metadata = 'FULL'; SET time_zone = '+00:00'")
	return verifiedDatabase{server.URL(name), func(statements string) { harness.MariaDBExec(t, conn, statements) }}
}

// verifiedPair is a sync with access to both of its sides.
type verifiedPair struct {
	*pair
	source, target verifiedDatabase
	// beforeApply is called with the writes of a repair. It may be nil.
	beforeApply func([]*db.Set)
}

// newVerifiedPair takes systems such as "PostgreSQL to SQLite".
func newVerifiedPair(t *testing.T, systems string) *verifiedPair {
	t.Parallel()
	source, target, _ := strings.Cut(systems, " to ")
	p := &verifiedPair{source: newVerifiedDatabase(t, source), target: newVerifiedDatabase(t, target)}
	p.pair = newPair(t, p.source.url, p.target.url)
	return p
}

// copyOnce leaves two equal databases without a sync, for which verify never has to wait.
func (p *verifiedPair) copyOnce() {
	p.t.Helper()
	p.drain()
	if err := p.with(func(s *replica.Sync) error { return s.End(p.t.Context(), false) }); err != nil {
		p.t.Fatal(err)
	}
}

func (p *verifiedPair) verify(options verify.Options) (report verify.Report) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*patience)
	defer cancel()

	// On a busy machine, the default would take a slow sync for a stopped one.
	if options.Patience == 0 && p.runs.Load() > 0 {
		options.Patience = patience
	}

	err := p.with(func(s *replica.Sync) (err error) {
		if p.beforeApply != nil {
			s.Target = observedTarget{s.Target, p.beforeApply}
		}

		report, err = verify.Run(ctx, s, options)
		return err
	})
	if err != nil {
		p.t.Fatal("verify:", err)
	}

	return report
}

// wantFindings compares the lines for all problems and listed differences.
func (p *verifiedPair) wantFindings(options verify.Options, isClean bool, want ...string) verify.Report {
	p.t.Helper()
	report := p.verify(options)
	var got []string
	for _, table := range report.Tables {
		if table.Problem != "" {
			got = append(got, table.Name.Table+": "+table.Problem)
		}

		for _, row := range table.Differences {
			line := fmt.Sprintf("%s: %d %s %s %s", table.Name.Table, row.Rows, row.Kind, row.Key, strings.Join(row.Columns, ","))
			got = append(got, strings.TrimSpace(line))
		}
	}

	if strings.Join(got, "\n") != strings.Join(want, "\n") || report.IsClean() != isClean {
		p.t.Fatalf("verify found\n%s\nwant\n%s\nclean: %t, want %t\n%+v", strings.Join(got, "\n"), strings.Join(want, "\n"), report.IsClean(), isClean, report)
	}

	return report
}

func (p *verifiedPair) wantClean() verify.Report {
	p.t.Helper()
	return p.wantFindings(verify.Options{}, true)
}

type observedTarget struct {
	db.Target
	beforeApply func([]*db.Set)
}

func (t observedTarget) Connect(ctx context.Context, term uint64) (db.Session, error) {
	session, err := t.Target.Connect(ctx, term)
	return observedSession{session, t.beforeApply}, err
}

type observedSession struct {
	db.Session
	beforeApply func([]*db.Set)
}

func (s observedSession) Apply(ctx context.Context, sets []*db.Set) error {
	s.beforeApply(sets)
	return s.Session.Apply(ctx, sets)
}

type observedSource struct {
	db.Source
	beforeLookup func()
}

func (s observedSource) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	s.beforeLookup()
	return s.Source.Lookup(ctx, table, keys, each)
}
