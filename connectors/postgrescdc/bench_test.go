//go:build servers

package postgrescdc_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// BenchmarkThroughput reads changes that are waiting in the slot. One op is one change.
func BenchmarkThroughput(b *testing.B) {
	for name, perTransaction := range map[string]int{"one change per transaction": 1, "1000 changes per transaction": 1000} {
		b.Run(name, func(b *testing.B) {
			db := newDatabase(b, "CREATE TABLE t (id int PRIMARY KEY, name text, amount numeric, at timestamptz, tags jsonb)")
			conn := harness.PostgresConnect(b, db.url)
			if _, err := conn.Exec(b.Context(), "SET synchronous_commit = off"); err != nil {
				b.Fatal(err)
			}

			if _, err := conn.Exec(b.Context(), `CREATE PROCEDURE fill(n int, size int) LANGUAGE plpgsql AS $$ BEGIN
				FOR low IN 0 .. n - 1 BY size LOOP
					INSERT INTO t SELECT i, 'name ' || i, i / 100.0, now(), '{"tier": 3, "score": 17.25}' FROM generate_series(low, least(n, low + size) - 1) i;
					COMMIT;
				END LOOP; END $$`); err != nil {
				b.Fatal(err)
			}

			if _, err := conn.Exec(b.Context(), "CALL fill($1, $2)", b.N, perTransaction); err != nil {
				b.Fatal(err)
			}

			reader := mustOpen(b, db.newSource(b, ""), message.Position{})
			b.ReportAllocs()
			b.ResetTimer()
			batches := 0
			for read := 0; read < b.N; batches++ {
				batch, err := reader.Read(b.Context())
				if err != nil {
					b.Fatal(err)
				}

				read += batch.Read
				batch.Release()
			}

			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "changes/s")
			b.ReportMetric(float64(b.N)/float64(batches), "changes/batch")
		})
	}
}

// BenchmarkLatency commits 1,000 transactions a second and measures the time from the answer to
// COMMIT until the change can be written.
func BenchmarkLatency(b *testing.B) {
	db := newDatabase(b, "CREATE TABLE t (n int PRIMARY KEY, filler text)")
	conn := harness.PostgresConnect(b, db.url)
	reader := mustOpen(b, db.newSource(b, ""), message.Position{})
	readChanges(b, reader, 0)

	committed, arrived := make([]time.Time, b.N), make([]time.Time, b.N)
	b.ResetTimer()
	var writing sync.WaitGroup
	writing.Go(func() {
		start := time.Now()
		for i := range b.N {
			time.Sleep(time.Until(start.Add(time.Duration(i) * time.Millisecond)))
			if _, err := conn.Exec(b.Context(), "INSERT INTO t VALUES ($1, 'a row')", i); err != nil {
				b.Error(err)
				return
			}

			committed[i] = time.Now()
		}
	})
	for read := 0; read < b.N; {
		batch, err := reader.Read(b.Context())
		if err != nil {
			b.Fatal(err)
		}

		now := time.Now()
		for range batch.Len() {
			arrived[read] = now
			read++
		}

		batch.Release()
	}

	writing.Wait()
	b.StopTimer()
	delays := make([]time.Duration, b.N)
	for i := range delays {
		delays[i] = arrived[i].Sub(committed[i])
	}

	slices.Sort(delays)
	b.ReportMetric(delays[b.N/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(delays[b.N*99/100].Seconds()*1000, "p99-ms")
}
