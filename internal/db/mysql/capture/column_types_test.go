package capture

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

func TestFindsTheStatementsThatChangeValues(t *testing.T) {
	const never, unlessStrict, always = 0, 1, 2
	for _, c := range []struct {
		column, change string
		want           int
	}{
		{"INTEGER", "MODIFY v BIGINT(20) COMMENT 'not null'", never},
		{"numeric(5, 2)", "CHANGE V w DEC(9, 3)", never},
		{"enum('it''s')", `MODIFY v enum('it\'s', "b")`, never},
		{"double precision", "MODIFY v float(53)", never},
		{"character varying(5) CHARSET latin1", "CONVERT TO CHARACTER SET utf8mb4", never},
		{"decimal(5, 2)", "MODIFY unknown int", never},
		{"varchar(5) COLLATE utf8mb4_bin", "CONVERT TO CHARACTER SET latin1", unlessStrict},
		{"int", "MODIFY v int unsigned", unlessStrict},
		{"int", "MODIFY v int NOT NULL", unlessStrict},
		{"text", "MODIFY v varchar(5)", unlessStrict},
		{"enum('a', 'b')", "MODIFY v enum('b')", unlessStrict},
		{"enum('a')", "MODIFY v enum('A')", always},
		{"decimal(5, 2), ADD w int", "CHANGE v w int, CHANGE w v int", always},
		{"json", "MODIFY v text", always},
		{"double", "MODIFY v float", always},
		{"datetime(3)", "MODIFY v datetime", always},
		{"varchar(5)", "MODIFY v char(5)", always},
		{"binary", "MODIFY v binary(2)", always},
		{"int", "MODIFY v int AS (1) STORED", always},
	} {
		got := never
		for _, session := range []binlog.Session{{}, {IsStrict: true}} {
			types, _ := ColumnTypes{}.After(binlog.ParseStatement("ALTER TABLE t ADD v "+c.column, "d", session).Alteration, session)
			if _, conversion := types.After(binlog.ParseStatement("ALTER TABLE t "+c.change, "d", session).Alteration, session); conversion != "" {
				got++
			}
		}

		if got != c.want {
			t.Errorf("%s, %s: changes values in %d modes, want %d", c.column, c.change, got, c.want)
		}
	}
}
