package simulation

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/dbtest"
)

// syncJudge sees each state of a sync's target.
// TestStatesOfASyncTargetThatTheSourceNeverHad pins what it accepts although the source never had it.
type syncJudge struct {
	// altersApart leaves the migrated tables to the comparison at the end.
	altersApart bool
	position    int
	shown       dbtest.State
	// isCopied has the tables that readers have seen, by the number of their first column.
	isCopied map[int]bool
}

func (j *syncJudge) check(shown dbtest.State, states []dbtest.State) error {
	if j.shown = shown; len(shown["ticks"].Rows) == 0 && j.position == 0 {
		return nil
	}

	position, err := strconv.Atoi(string(shown["ticks"].Rows[0][1]))
	if err != nil || position < j.position {
		return fmt.Errorf("the target shows a part of a transaction, or has gone back from commit %d", j.position)
	}

	j.position = position
	for name, want := range states[position] {
		if j.altersApart && slices.Contains(migratedTables, name) {
			continue
		}

		switch identity, err := want.Columns[0].Number, compareContents(shown[name], want); {
		case err == nil:
			j.isCopied[identity] = j.isCopied[identity] || hasValues(want)
		case j.isCopied[identity], shown[name].Table != nil && slices.Contains(steadyTables, name):
			return fmt.Errorf("at commit %d, %w", position, err)
		}
	}

	return nil
}

// hasValues reports whether no other table can have the same rows.
func hasValues(table dbtest.Content) bool {
	return slices.ContainsFunc(table.Rows, func(row db.Row) bool { return row[1] != nil })
}

func (j *syncJudge) checkEnd(final dbtest.State) error {
	for _, want := range final {
		if err := compareContents(j.shown[want.Name.Table], want); err != nil {
			return err
		}
	}

	for name := range j.shown {
		if final[name].Table == nil && !slices.Contains(migratedTables, name) {
			return fmt.Errorf("the table %s is left", name)
		}
	}

	return nil
}

func compareContents(got, want dbtest.Content) error {
	for _, column := range want.Columns {
		if got.Table == nil || got.Find(column.Name) < 0 {
			return fmt.Errorf("the target lacks %s.%s", want.Name, column.Name)
		}
	}

	spell := func(table dbtest.Content) []string {
		lines := make([]string, len(table.Rows))
		for i, row := range table.Rows {
			for _, column := range want.Columns {
				lines[i] += string(row[table.Find(column.Name)]) + ","
			}
		}

		slices.Sort(lines)
		return lines
	}

	if has, wanted := spell(got), spell(want); !slices.Equal(has, wanted) {
		return fmt.Errorf("%s has %v, want %v", want.Name, has, wanted)
	}

	return nil
}
