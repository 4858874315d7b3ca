//go:build servers

package sqltarget

import (
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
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
			patch[1] = replica.Unchanged()
		}

		for _, work := range []struct {
			name string
			set  replica.Set
		}{
			{"Inserts", replica.Set{Placement: orderTable(1), Inserts: rows}},
			{"Patches", replica.Set{Placement: orderTable(1), Patches: patches}},
			{"Deletes", replica.Set{Placement: orderTable(1), Deletes: rows}},
			{"DeletesByTwoColumns", replica.Set{Placement: orderTable(2), Deletes: rows}},
			{"DeletesWithoutKey", replica.Set{Placement: orderTable(0), Deletes: rows}},
		} {
			b.Run(system.name+"/"+work.name, func(b *testing.B) {
				f, set := system.open(b), work.set
				if f.create(set.Placement); set.Inserts == nil {
					f.apply(replica.Set{Placement: set.Placement, Inserts: rows})
				}

				for b.Loop() {
					f.must(f.session.Apply(f.ctx, []*replica.Set{&set}))
					b.StopTimer()
					f.must(f.session.Rollback(f.ctx))
					b.StartTimer()
				}

				b.ReportMetric(float64(b.N*(len(set.Inserts)+len(set.Patches)+len(set.Deletes)))/b.Elapsed().Seconds(), "rows/s")
			})
		}
	}
}
