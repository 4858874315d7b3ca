//go:build servers

package histories

import (
	"strings"
	"testing"
)

// viewOf turns "tab1=5 tab2=7" into two tables with one value each.
func viewOf(text string) view {
	seen := view{}
	for field := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(field, "=")
		seen[name] = content{names: []string{"n"}, rows: [][]string{{value}}}
	}

	return seen
}

func TestTheJudgeAllowsOnlyStatesOfTheSource(t *testing.T) {
	var states []state
	for _, commit := range []string{"tab1=0 tab2=0", "tab1=1 tab2=1", "tab1=2 tab2=2; ALTER TABLE tab2", "tab1=3 tab3=3"} {
		values, migrations, _ := strings.Cut(commit, ";")
		next := state{migrations: migrations}
		for name, rows := range viewOf(values) {
			next.tables = append(next.tables, tableState{table: table{name: name, columns: []column{{name: "n"}}}, content: rows, identity: name})
		}

		states = append(states, next)
	}

	for name, test := range map[string]struct {
		views                  string
		altersApart, isAllowed bool
	}{
		"a table before its copy":     {views: "tab1=0, tab1=1 tab2=1", isAllowed: true},
		"a dropped table":             {views: "tab1=3 tab2=2 tab3=3", isAllowed: true},
		"two commits mixed":           {views: "tab1=1 tab2=2"},
		"a step back":                 {views: "tab1=1 tab2=1, tab1=0 tab2=0"},
		"a table that vanishes":       {views: "tab1=0 tab2=0, tab1=1"},
		"a future table":              {views: "tab1=2 tab2=2 tab3=3"},
		"a swap before the commit":    {views: "tab1=1 tab2=2", altersApart: true, isAllowed: true},
		"a swap after the commit":     {views: "tab1=2 tab2=1", altersApart: true, isAllowed: true},
		"wrong rows after the swap":   {views: "tab1=2 tab2=2, tab1=2 tab2=1", altersApart: true},
		"a table without a migration": {views: "tab1=9 tab2=1", altersApart: true},
	} {
		verdict, j := "", judge{altersApart: test.altersApart}
		for text := range strings.SplitSeq(test.views, ",") {
			verdict += j.check(viewOf(text), states)
		}

		if (verdict == "") != test.isAllowed {
			t.Errorf("%s: got the verdict %q", name, verdict)
		}
	}
}
