//go:build servers

package mysqlcdc_test

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// BenchmarkThroughput reads changes that are waiting in the binary log. One op is one change.
func BenchmarkThroughput(b *testing.B) {
	db := newDatabase(b, harness.MariaDB(b), "CREATE TABLE t (id int PRIMARY KEY, name varchar(40), amount decimal(10, 2), at datetime)")
	source := db.newSource(b, "")
	start := startPosition(b, source)
	db.exec(b, fmt.Sprintf("INSERT INTO t SELECT seq, concat('name ', seq), seq / 100, '2026-02-03 04:05:06' FROM seq_1_to_%d", b.N))
	reader := mustOpen(b, source, start)
	b.ReportAllocs()
	b.ResetTimer()
	for read := 0; read < b.N; {
		batch, err := reader.Read(b.Context())
		if err != nil {
			b.Fatal(err)
		}

		read += batch.Read
		batch.Release()
	}

	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "changes/s")
}
