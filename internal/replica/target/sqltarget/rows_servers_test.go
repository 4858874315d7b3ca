//go:build servers

package sqltarget_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

func BenchmarkWrites(b *testing.B) {
	for _, system := range []struct {
		name string
		open func(*testing.B) *fixture
	}{
		{"MariaDB", func(b *testing.B) *fixture { return newMySQLFixture(b, &harness.MariaDB(b).MySQLAccess) }},
		{"MySQL", func(b *testing.B) *fixture { return newMySQLFixture(b, &harness.MySQL(b).MySQLAccess) }},
		{"SQLite", func(b *testing.B) *fixture { f, _ := newSQLiteFixture(b); return f }},
	} {
		rows, patches := orderRows(40_000), orderRows(10_000)
		for _, patch := range patches {
			patch[1] = db.Unchanged()
		}

		for _, work := range []struct {
			name string
			set  db.Set
		}{
			{"Inserts", db.Set{Placement: orderTable(1), Inserts: rows}},
			{"Patches", db.Set{Placement: orderTable(1), Patches: patches}},
			{"Deletes", db.Set{Placement: orderTable(1), Deletes: rows}},
			{"DeletesByTwoColumns", db.Set{Placement: orderTable(2), Deletes: rows}},
			{"DeletesWithoutKey", db.Set{Placement: orderTable(0), Deletes: rows}},
		} {
			b.Run(system.name+"/"+work.name, func(b *testing.B) {
				f, set := system.open(b), work.set
				if f.create(set.Placement); set.Inserts == nil {
					f.apply(db.Set{Placement: set.Placement, Inserts: rows})
				}

				for b.Loop() {
					f.must(f.session.Apply(f.ctx, []*db.Set{&set}))
					b.StopTimer()
					f.must(f.session.Rollback(f.ctx))
					b.StartTimer()
				}

				b.ReportMetric(float64(b.N*(len(set.Inserts)+len(set.Patches)+len(set.Deletes)))/b.Elapsed().Seconds(), "rows/s")
			})
		}
	}
}
