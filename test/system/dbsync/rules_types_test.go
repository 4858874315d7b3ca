//go:build servers

package dbsync

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/test/harness"
)

// filteredType has lists of literals, which | separates.
type filteredType struct {
	postgres, mysql string
	// The table has all of them as values. A filter must accept the exact ones, and may refuse the loose ones.
	exact, loose string
}

var filteredTypes = []filteredType{
	{"bigint", "bigint", "-1|9007199254740992|9007199254740993", "'7'"},
	{"", "bigint unsigned zerofill", "7|18446744073709551614|18446744073709551615", "'7'"},
	{"numeric(30,2)", "decimal(30,2)", "-1|8.5|10|12345678901234567890.01|12345678901234567890.02", "'8.5'"},
	{"float8", "double", "-1|0.1|1e30", "'0.1'"},
	{"boolean", "", "true|false", "'t'"},
	{"bit(3)", "", "'001'|'100'", ""},
	{"", "bit(3)", "1|4", "true"},
	{"", "year", "1999|2026", "'2026'"},
	{"char(4)", "char(4)", "'a'|'ab'|'b'", "'a '"},
	{"date", "date", "'2026-01-31'|'2026-10-01'", "'2026-2-1'|'2026-01-31 00:00:00'|'20260131'"},
	{"date", "", "'2026-01-31'|'infinity'|'-infinity'", ""},
	{"timestamp", "datetime(6)", exactMoments, looseMoments},
	{"timestamptz", "timestamp(3) NULL", exactMoments, looseMoments},
	{"timestamptz", "", exactMoments, "'2026-01-31 13:00:00+01'"},
	{"time", "time(3)", "'09:00:00'|'12:00:00'|'12:00:00.5'", "'9:00:00'|'12:00'"},
	{"uuid", "", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "'B0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'|'a0eebc999c0b4ef8bb6d6bb9bd380a11'"},
	{"level", "", "'low'|'high'", ""},
	{"", "enum('low', 'high')", "'low'|'high'", "1|'LOW'"},
	{"bytea", "", `'\x61'|'\xff00'`, `'a'|'\xFF00'`},
	{"", "varbinary(4)", "", "'abcd'|'b'"},
	{"interval", "", "", "'1 day'|'24 hours'"},
	{"inet", "", "", "'9.0.0.1'|'10.0.0.1/32'"},
	{"int[]", "", "", "'{1}'|'{2}'"},
}

const (
	exactMoments = "'2026-01-31 00:00:00'|'2026-01-31 12:00:00'|'2026-01-31 12:00:00.5'"
	looseMoments = "'2026-01-31'|'2026-01-31 12:00'|'2026-01-31T12:00:00'|'2026-01-31 12:00:00.500'"
)

var (
	filterForms = []string{"v == ?", "v != ?", "v < ?", "v <= ?", "v > ?", "v >= ?", "? < v", "? <= v", "v in [?]", "v not in [?]"}
	filterToSQL = strings.NewReplacer("==", "=", "[", "(", "]", ")")
)

func splitLiterals(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == '|' })
}

// acceptedConditions compares the column v with each literal in each way, and returns what the rules don't refuse.
func (f filteredType) acceptedConditions(t *testing.T, table *db.Table) (accepted []string) {
	for _, literal := range splitLiterals(f.exact + "|" + f.loose) {
		for _, form := range filterForms {
			condition := strings.Replace(form, "?", literal, 1)
			set, err := rules.Settings{Where: []string{"*: " + condition}}.Parse()
			if err != nil {
				t.Fatal(err)
			}

			if problems := set.Bind(table).Problems; len(problems) == 0 {
				accepted = append(accepted, condition)
			} else if slices.Contains(splitLiterals(f.exact), literal) && !strings.ContainsAny(form, "<>") {
				t.Errorf("%s: %v", condition, problems)
			}
		}
	}

	return accepted
}

// filterJudge is a source whose own SQL says which rows a filter must keep. The target is PostgreSQL.
type filterJudge struct {
	*pair
	typeName func(filteredType) string
	execute  func(statement string)
	listIDs  func(from string) string
}

// judge gives each type a table with a row for each condition and value. The first copy brings them, and the log again.
func (j filterJudge) judge() {
	types := map[string]filteredType{}
	for n, kind := range filteredTypes {
		if name := fmt.Sprint("t", n); j.typeName(kind) != "" {
			types[name] = kind
			j.execute("CREATE TABLE " + name + " (id int PRIMARY KEY, k int, v " + j.typeName(kind) + ")")
		}
	}

	var tables []db.Placement
	err := j.with(func(s *replica.Sync) (err error) {
		tables, err = s.Placements(j.t.Context())
		return err
	})
	if err != nil || len(tables) != len(types) {
		j.t.Fatal(tables, err)
	}

	conditions := map[string][]string{}
	for _, table := range tables {
		name := table.Name.Table
		for k, condition := range types[name].acceptedConditions(j.t, table.From) {
			conditions[name] = append(conditions[name], fmt.Sprintf("k == %d and %s", k, condition))
		}
	}

	for name, list := range conditions {
		j.insertValues(name, types[name], len(list))
		j.Rules.Where = append(j.Rules.Where, name+": "+strings.Join(list, " or "))
	}

	j.drain()
	for name := range conditions {
		j.execute("INSERT INTO " + name + " SELECT -id, k, v FROM " + name)
	}

	j.drain()
	j.wantCopiesAgain(0)

	for name, list := range conditions {
		want := j.listIDs(name + " WHERE " + filterToSQL.Replace(strings.Join(list, " or ")))
		if got := j.listPostgresIDs(j.TargetURL, name); got != want {
			j.t.Errorf("%s with %q:\n got %s\nwant %s", j.typeName(types[name]), list, got, want)
		}
	}
}

// insertValues makes each id from the numbers of a condition and a value.
func (j filterJudge) insertValues(table string, kind filteredType, conditions int) {
	var rows []string
	for k := range conditions {
		for n, value := range splitLiterals(kind.exact + "|" + kind.loose) {
			rows = append(rows, fmt.Sprintf("(%d, %d, %s)", k*10+n+1, k, value))
		}
	}

	j.execute("INSERT INTO " + table + " VALUES " + strings.Join(rows, ", "))
}

func (p *pair) listPostgresIDs(url, from string) string {
	return harness.PostgresValue[string](p.t, url, "SELECT coalesce(string_agg(id::text, ',' ORDER BY id), '') FROM "+from)
}

//tier:soak
func TestAFilterKeepsTheRowsThatSQLSelectsOrIsRefused(t *testing.T) {
	t.Parallel()
	t.Run("PostgreSQL", func(t *testing.T) {
		p := newPostgresPair(t, `CREATE TYPE level AS ENUM ('low', 'high');
			DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = UTC', current_database()); END $$`)
		filterJudge{
			pair: p, typeName: func(f filteredType) string { return f.postgres },
			execute: func(statement string) { p.inSource(statement) },
			listIDs: func(from string) string { return p.listPostgresIDs(p.SourceURL, from) },
		}.judge()
	})

	t.Run("MariaDB", func(t *testing.T) {
		p := newMySQLPair(t, sharedMariaDB(t), true)
		filterJudge{
			pair: p.pair, typeName: func(f filteredType) string { return f.mysql },
			execute: func(statement string) { harness.MariaDBExec(t, p.source, statement) },
			listIDs: func(from string) string {
				return harness.MariaDBValue[string](t, p.source, "SELECT group_concat(id ORDER BY id) FROM "+from)
			},
		}.judge()
	})
}
