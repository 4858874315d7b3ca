package mysqlpg

import (
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// translateColumn returns all translations for the clauses of a column.
func translateColumn(name, clauses string) (sql string) {
	table := &db.Table{}
	for name, native := range map[string]string{"n": "int", "s": "varchar(9)", "y": "year", "d": "date", "f": "float", "b": "bit(3)"} {
		table.Columns = append(table.Columns, db.Column{Column: mysql.DescribeColumn(name, native)})
	}

	t, parsed := translator{from: table, to: table}, binlog.ParseClauses(clauses)
	if parsed.Check != nil {
		sql += t.condition(*parsed.Check)
	}

	if parsed.Generated != nil {
		sql += t.value(*parsed.Generated, name)
	}

	if parsed.Default != nil {
		sql += t.defaultOf(*parsed.Default, findColumn(table, name))
	}

	return sql
}

var otherMeanings = map[string][]string{
	"n": {
		"CHECK (`s` > 'a')", "CHECK (`s` = 0)", "CHECK (`n` / 2 > 1)", "CHECK (`n` <=> 1)", "CHECK (`n` << 1)", "CHECK (`y` = 24)", "CHECK (`s` <> '????')", "CHECK (`s`)",
		"CHECK (`d` < '2020-01-01 10:00:00')", "CHECK (`d` + 1 > `d`)", "CHECK (length(`s`) < 3)", "CHECK (`excluded` > 0)", "CHECK (not json_valid(`s`))",
		"CHECK (`s` = _latin1'é')", "CHECK (`n` > 0) /*!80016 NOT ENFORCED */", "GENERATED ALWAYS AS (`s` = 'a')", "GENERATED ALWAYS AS (`f`)", "DEFAULT (`n` + 1)",
	},
	"s": {"DEFAULT '?'", `DEFAULT 'a\0'`, "DEFAULT 0xC3A9", "GENERATED ALWAYS AS (concat(`s`,`n`))", "GENERATED ALWAYS AS (trim(leading 'a' from `s`))"},
	"f": {"DEFAULT '1.23457'"},
	"b": {"DEFAULT (10)"},
}

func TestExpressionsWithAnotherMeaningAreNotTranslated(t *testing.T) {
	for column, all := range otherMeanings {
		for _, clauses := range all {
			if sql := translateColumn(column, clauses); sql != "" {
				t.Errorf("%s became %s", clauses, sql)
			}
		}
	}
}

func FuzzTranslationIsOneExpression(f *testing.F) {
	f.Add("CHECK (((`n` between -(1) and 5.5) or (`s` not in (_utf8mb4'it\\'s',';')))) DEFAULT b'1' COMMENT 'x'")
	f.Add("KEY `k` (`s`(5) DESC,(abs(`n`))) GENERATED ALWAYS AS (coalesce(`n` * 2 - -1,!`n`)) DEFAULT now(3)")
	for _, clauses := range otherMeanings["n"] {
		f.Add(clauses)
	}

	quoted := regexp.MustCompile(`'[^']*'|"[^"]*"`)
	f.Fuzz(func(t *testing.T, clauses string) {
		for _, column := range []string{"n", "s", "d", "b"} {
			sql := translateColumn(column, clauses)
			bare := quoted.ReplaceAllString(sql, " ")
			if strings.ContainsAny(bare, `;'"/$\`) || strings.Contains(bare, "--") || strings.Count(bare, "(") != strings.Count(bare, ")") || !isStorable(sql) {
				t.Fatalf("%q became %q", clauses, sql)
			}
		}
	})
}
