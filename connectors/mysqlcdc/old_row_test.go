//go:build servers

package mysqlcdc_test

import (
	"slices"
	"testing"
	"time"

	"github.com/mqbridge/mqb/route"
)

func TestAChangeHasItsCommitTimeAndItsOldRow(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, "CREATE TABLE t (id int PRIMARY KEY, n int, m int); INSERT INTO t VALUES (1, 1, 1), (2, 1, 1)")
		source := db.newSource(t, "")
		start := startPosition(t, source)

		// The statement seems to be years older than its commit.
		first := time.Now().Truncate(time.Second).UnixMilli()
		db.exec(t, `BEGIN; SET timestamp = 1000000000; UPDATE t SET n = 2 WHERE id = 1; SET timestamp = DEFAULT; COMMIT;
			DELETE FROM t WHERE id = 1; SET SESSION binlog_row_image = MINIMAL; DELETE FROM t WHERE id = 2`)
		last := time.Now().UnixMilli()

		before, err := route.CompileTemplate("${message:before}")
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for reader := mustOpen(t, source, start); len(got) < 3; {
			batch, err := reader.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			for i := range batch.Len() {
				old, _ := before.Append(nil, batch, i, route.RenderOptions{})
				got = append(got, string(old))

				if millis, _ := batch.Time(i); millis < first || millis > last {
					t.Errorf("the time %d is not from %d to %d", millis, first, last)
				}
			}

			batch.Release()
		}

		if want := []string{`{"id":1,"n":1,"m":1}`, `{"id":1,"n":2,"m":1}`, `{"id":2}`}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
