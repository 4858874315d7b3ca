//go:build servers

package mysqlcdc_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/internal/splittest"
	"github.com/mqbridge/mqb/route"
)

func TestPartitionsNeedASnapshot(t *testing.T) {
	for _, consume := range []string{"capture_new", "capture_all"} {
		_, err := route.DecodeRoute("r", `input: {mysql_cdc: {url: "mysql://h/d", partitions: 2, consume: `+consume+"}}", builtin.Registry())
		if err == nil || !strings.Contains(err.Error(), "needs consume: snapshot") {
			t.Errorf("%s: %v", consume, err)
		}
	}
}

func TestMaxRateNeedsACopy(t *testing.T) {
	_, err := route.DecodeRoute("r", `input: {mysql_cdc: {url: "mysql://h/d", max_rate: 1MB}}`, builtin.Registry())
	if err == nil || !strings.Contains(err.Error(), "limits only a copy") {
		t.Error(err)
	}
}

const (
	inThreeRanges = ", consume: snapshot, partitions: 3"
	// numbersView has the numbers 1 to 12,000.
	numbersView = `CREATE VIEW digits AS SELECT 0 d UNION SELECT 1 UNION SELECT 2 UNION SELECT 3 UNION SELECT 4
			UNION SELECT 5 UNION SELECT 6 UNION SELECT 7 UNION SELECT 8 UNION SELECT 9;
		CREATE VIEW numbers AS SELECT 1 + a.d + 10 * b.d + 100 * c.d + 1000 * e.d + 3000 * f.d n
			FROM digits a, digits b, digits c, digits e, digits f WHERE e.d < 3 AND f.d < 4;`
)

//tier:soak MySQL
func TestRangesHaveEachRowOnce(t *testing.T) {
	const mixedText = "concat(elt(n % 4 + 1, 'a', 'B', 'ä''', 'Z'), n % 5)"
	onBoth(t, func(t *testing.T, server server) {
		for name, sql := range map[string]string{
			"a quoted name": "CREATE TABLE `t``; %s` (`k %d` binary(16) PRIMARY KEY, n int); INSERT INTO `t``; %s` SELECT unhex(left(sha2(n, 256), 32)), n FROM numbers",
			"a collation": `CREATE TABLE t (n int, k varchar(9) CHARACTER SET latin1 COLLATE latin1_german2_ci, PRIMARY KEY (k, n DESC));
				INSERT INTO t SELECT n, ` + mixedText + " FROM numbers",
		} {
			t.Run(name, func(t *testing.T) {
				db := newDatabase(t, server, numbersView+sql+"; CREATE TABLE small (n int PRIMARY KEY); INSERT INTO small VALUES (12001), (12002)")
				source := db.newSource(t, inThreeRanges)
				partitions := splittest.Split(t, source)

				db.exec(t, "CREATE TABLE later (n int PRIMARY KEY); INSERT INTO later VALUES (12003)")
				splittest.ExpectOnce(t, source, partitions, 12003)
			})
		}
	})
}

//tier:soak MySQL
func TestRangesRefuseWhatNoLongerFits(t *testing.T) {
	onBoth(t, func(t *testing.T, server server) {
		db := newDatabase(t, server, numbersView+"CREATE TABLE t (k varchar(9) COLLATE utf8mb4_bin PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM numbers")
		source := db.newSource(t, inThreeRanges)
		partitions := splittest.Split(t, source)
		splittest.ExpectOwnPositions(t, source, db.newSource(t, ", consume: snapshot"), partitions)

		for _, change := range []struct{ sql, words string }{
			{"ALTER TABLE t MODIFY k varchar(9) COLLATE utf8mb4_general_ci", "was changed after it was split"},
			{"ALTER TABLE t MODIFY k varchar(9) COLLATE utf8mb4_bin, DROP PRIMARY KEY, ADD PRIMARY KEY (k, n)", "was changed after it was split"},
			{"RENAME TABLE t TO u", "renamed or removed"},
		} {
			db.exec(t, change.sql)
			splittest.ExpectRefusal(t, source, partitions, change.words)
		}
	})
}
