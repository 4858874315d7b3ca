//go:build servers

package dbsync

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

// twoWayDatabase is a database whose user has the manual's grants for both sides, so that no missing right stops a slip.
type twoWayDatabase struct {
	url string
	// fill creates a table if it is missing, and adds rows. It is nil for a system that can't be a source.
	fill func(table string, ids ...int)
}

func fillWith(exec func(string)) func(string, ...int) {
	return func(table string, ids ...int) {
		exec("CREATE TABLE IF NOT EXISTS " + table + " (id int PRIMARY KEY)")
		for _, id := range ids {
			exec(fmt.Sprintf("INSERT INTO %s VALUES (%d)", table, id))
		}
	}
}

func newTwoWayDatabase(t *testing.T, system string) twoWayDatabase {
	switch system {
	case "PostgreSQL":
		url := newPrintedRole(t, harness.Postgres(t).NewDatabase(t), "source")
		return twoWayDatabase{url, fillWith(func(sql string) { harness.PostgresExec(t, url, sql) })}
	case "MySQL":
		return newTwoWayMySQL(t, &harness.MySQL(t).MySQLAccess, harness.MySQL(t).NewDatabase(t))
	case "MariaDB":
		return newTwoWayMySQL(t, &harness.MariaDB(t).MySQLAccess, harness.MariaDB(t).NewDatabase(t))
	case "MongoDB":
		database := harness.SecuredMongo(t).NewDatabase(t)
		return twoWayDatabase{mongoUserURL(t, database, mongoWriting+" changeStream"), func(table string, ids ...int) {
			_ = database.CreateCollection(t.Context(), table) // it may exist
			for _, id := range ids {
				if _, err := database.Collection(table).InsertOne(t.Context(), bson.M{"_id": id}); err != nil {
					t.Fatal(err)
				}
			}
		}}
	}

	return twoWayDatabase{url: newVerifiedDatabase(t, system).url}
}

func newTwoWayMySQL(t *testing.T, server *harness.MySQLAccess, database string) twoWayDatabase {
	conn, rights := server.Connect(t, database), printedRights(t, "source")
	harness.MariaDBExec(t, conn, "SET GLOBAL binlog_row_metadata = 'FULL'")
	rights.Database += ", " + printedRights(t, "target").Database
	return twoWayDatabase{server.UserURL(t, database, rights), fillWith(func(sql string) { harness.MariaDBExec(t, conn, sql) })}
}

// throughProxy returns another URL of the same database.
func (d twoWayDatabase) throughProxy(t *testing.T) twoWayDatabase {
	parsed, err := url.Parse(d.url)
	if err != nil {
		t.Fatal(err)
	}

	parsed.Host = harness.NewProxy(t, parsed.Host).Addr
	return twoWayDatabase{parsed.String(), d.fill}
}

// forSystems runs a test for pairs such as "PostgreSQL to SQLite".
func forSystems(t *testing.T, test func(t *testing.T, source, target string), pairs ...string) {
	t.Parallel()
	for _, systems := range pairs {
		t.Run(systems, func(t *testing.T) {
			t.Parallel()
			source, target, _ := strings.Cut(systems, " to ")
			test(t, source, target)
		})
	}
}

func namedPair(t *testing.T, name string, source, target twoWayDatabase, tables ...string) *pair {
	p := newPair(t, source.url, target.url)
	p.Name, p.Selection.Tables = name, tables
	return p
}

func (p *pair) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pair) tryRepair() error {
	return p.with(func(s *replica.Sync) error {
		_, err := verify.Run(p.t.Context(), s, verify.Options{Repairs: true, Patience: 1})
		return err
	})
}

func (p *pair) tryEnd(isFinished bool) error {
	return p.with(func(s *replica.Sync) error { return s.End(p.t.Context(), isFinished) })
}

// wantWritesRefused tries a check, a repair, and a sync that may overwrite.
func (p *pair) wantWritesRefused(reason string) {
	p.t.Helper()
	p.Overwrite = false
	checked := p.with(func(s *replica.Sync) error {
		problems, err := s.Check(p.t.Context())
		if err == nil && len(problems) > 0 && !problems[0].IsWarning {
			return &check.ProblemsError{Problems: problems}
		}

		return err
	})

	p.Overwrite = true
	for _, err := range []error{checked, p.tryRepair(), p.tryDrain()} {
		if wantErrorWith(p.t, err, reason); strings.Contains(err.Error(), "overwrite") {
			p.t.Errorf("the refusal advises to overwrite: %v", err)
		}
	}
}

func (p *pair) health() (health replica.Health) {
	p.t.Helper()
	p.must(p.with(func(s *replica.Sync) (err error) {
		health, err = s.Health(p.t.Context())
		return err
	}))
	return health
}
