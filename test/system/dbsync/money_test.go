//go:build servers

package dbsync

import (
	"testing"

	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/harness"
)

func setCurrency(t *testing.T, url, locale string) {
	t.Helper()
	harness.PostgresExec(t, url, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET lc_monetary = ''`+locale+`.UTF-8''', current_database()); END $$`)
}

// The server stores 1,500 yen like 15 dollars.
//
//tier:soak
func TestMoneyKeepsItsAmountOrIsRefused(t *testing.T) {
	t.Parallel()
	harness.Install(t, "locales-all")
	for name, test := range map[string]struct {
		source, target, price string
		isRefused             bool
	}{
		"yen":             {"ja_JP", "ja_JP", "1500::money", false},
		"euros":           {"de_DE", "en_US", "1500::money", false},
		"yen as dollars":  {"ja_JP", "en_US", "1500::money", true},
		"dollars as yen":  {"en_US", "ja_JP", "1500::money", true},
		"dinars as yen":   {"ar_KW", "ja_JP", "ARRAY[1500::money]", true},
		"yen into SQLite": {"ja_JP", "", "ROW(1500)::offer", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := harness.Postgres(t).NewDatabase(t)
			setCurrency(t, source, test.source)
			target, _ := newSQLiteTargetFile(t)
			if test.target != "" {
				target = harness.Postgres(t).NewDatabase(t)
				setCurrency(t, target, test.target)
			}

			p := &verifiedPair{pair: newPair(t, source, target)}
			p.inSource("CREATE TYPE offer AS (price money); CREATE TABLE t AS SELECT 1 AS id, " + test.price + " AS price; ALTER TABLE t ADD PRIMARY KEY (id)")
			if test.isRefused {
				wantErrorWith(t, p.tryDrain(), "column price", "lc_monetary")
				return
			}

			p.drain()
			p.inSource("INSERT INTO t VALUES (2, 7)")
			p.drain()
			p.wantInTarget("SELECT sum(price)::numeric::int::text FROM t", "1507")
			p.wantClean()

			setCurrency(t, target, "ar_KW")
			if report := p.verify(verify.Options{}); report.IsClean() {
				t.Error("verify finds the same amounts in a currency with three decimal places")
			}
		})
	}
}
