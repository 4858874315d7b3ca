//go:build servers

package dbsync

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
)

// unsteadySource does the worst that db.Snapshot allows. Each scan of a table with a key misses the first row and
// repeats the others. Every second scan is interrupted at its end.
type unsteadySource struct {
	db.Source
	scans, exactScans int
	chunkBytes        int64
}

func (s *unsteadySource) Snapshot(ctx context.Context, tables []*db.Table) (db.Snapshot, error) {
	snapshot, err := s.Source.Snapshot(ctx, tables)
	return unsteadySnapshot{snapshot, s}, err
}

type unsteadySnapshot struct {
	db.Snapshot
	source *unsteadySource
}

func (s unsteadySnapshot) Rows(table *db.Table, part db.Range) db.Rows {
	return unsteadyRows{s.Snapshot.Rows(table, part), s.source, len(table.Key) > 0}
}

type unsteadyRows struct {
	db.Rows
	source *unsteadySource
	hasKey bool
}

func (r unsteadyRows) Each(ctx context.Context, each func(db.Row) error) error {
	if r.source.chunkBytes = relay.ThrottleOf(ctx).ChunkBytes(); !r.hasKey {
		r.source.exactScans++
	}

	count := 0
	err := r.Rows.Each(ctx, func(row db.Row) error {
		switch count++; {
		case !r.hasKey:
			return each(row)
		case count == 1:
			return nil
		}

		return cmp.Or(each(row), each(row))
	})
	if r.source.scans++; err == nil && r.source.scans%2 == 1 {
		return db.ErrInterrupted
	}

	return err
}

func (p *verifiedPair) repairUnsteadily(memory int64, wantFound int64) *unsteadySource {
	p.t.Helper()
	source := &unsteadySource{}
	var report verify.Report
	err := p.with(func(s *replica.Sync) (err error) {
		source.Source, s.Source = s.Source, source
		report, err = verify.Run(p.t.Context(), s, verify.Options{Repairs: true, Memory: memory})
		return err
	})
	if err != nil || !report.IsClean() || report.Tables[0].Found() != wantFound {
		p.t.Fatalf("the report is %+v: %v", report, err)
	}

	p.wantClean()
	return source
}

//tier:soak
func TestVerifyLooksUpWhatAScanHasMissed(t *testing.T) {
	t.Parallel()
	for _, systems := range []string{withinPostgres, "PostgreSQL to MySQL", "PostgreSQL to SQLite", "MySQL to PostgreSQL", "MySQL to MySQL"} {
		t.Run(systems, func(t *testing.T) {
			p := newVerifiedPair(t, systems)
			columns := "e timestamptz(3), f bytea, g uuid"
			if strings.HasPrefix(systems, "MySQL") {
				columns = "e timestamp(3), f varbinary(9), g char(36)"
			}

			const rest = `'a "b"', 1.50, '2024-01-31', '2024-01-31 12:00:00.5', 'xyz', '0e37df36-f698-11e6-8dd4-cb9ced3df976'`
			p.source.exec(fmt.Sprintf(`CREATE TABLE items (a int, b varchar(9), c decimal(5,2), d date, %s, PRIMARY KEY (a, b, c, d, e, f, g));
				INSERT INTO items VALUES (1, %[2]s), (2, %[2]s), (3, %[2]s)`, columns, rest))
			p.copyOnce()
			p.source.exec("DELETE FROM items WHERE a = 3")

			if source := p.repairUnsteadily(0, 1); source.scans != 4 {
				t.Errorf("the source was scanned %d times, want two attempts of two passes", source.scans)
			}
		})
	}
}

func TestVerifyScansExactlyForAKeyThatTheSourceRefuses(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	const table = "CREATE TYPE size AS ENUM (%s); CREATE TABLE items (id size PRIMARY KEY); INSERT INTO items SELECT unnest(enum_range(NULL::size))"
	p.source.exec(fmt.Sprintf(table, "'s', 'm'"))
	p.target.exec(fmt.Sprintf(table, "'s', 'm', 'l'"))

	if p.repairUnsteadily(0, 1).exactScans == 0 {
		t.Error("the source was not read in one transaction")
	}
}

func TestVerifyReadsTheSourceTwiceAtItsRateHoweverManyRowsAreSuspects(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	const table = "CREATE TABLE items (id int PRIMARY KEY); INSERT INTO items SELECT generate_series(1, %d)"
	p.source.exec(fmt.Sprintf(table, 2000))
	p.target.exec(fmt.Sprintf(table, 2010))
	p.MaxRate = 1_000_000

	if source := p.repairUnsteadily(200_000, 10); source.scans != 4 || source.chunkBytes != p.MaxRate {
		t.Errorf("the source was scanned %d times, in chunks of %d bytes", source.scans, source.chunkBytes)
	}
}

func TestVerifyAsksTheSourceAgainBeforeItDeletes(t *testing.T) {
	p := newVerifiedPair(t, withinPostgres)
	p.source.exec("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)")
	p.copyOnce()
	p.target.exec("INSERT INTO a VALUES (1)")
	p.beforeApply = func([]*db.Set) { t.Error("the repair writes a row that is equal by now") }

	p.wantFindings(verify.Options{Repairs: true, OnTable: func(name db.Name, _, _ int) {
		if name.Table == "b" {
			p.source.exec("INSERT INTO a VALUES (1)")
		}
	}}, true, "a: 1 extra id=1")
}
