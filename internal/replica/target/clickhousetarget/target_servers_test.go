//go:build servers

package clickhousetarget

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func claim(t *testing.T, to *target, term uint64) db.Session {
	t.Helper()
	claimed, err := to.Connect(t.Context(), term)
	must(t, err)
	must(t, claimed.Commit(t.Context(), db.Update{Term: term - 1, IsClaim: true}))
	return claimed
}

// newPeople returns a table with the key id, and a name.
func newPeople(edits ...func(*db.Table)) db.Staged {
	from := &db.Table{Name: db.Name{Table: "people"}, Key: []int{0}, Columns: []db.Column{
		{Column: message.Column{Name: "id", Type: message.TypeInt, Size: 32}},
		{Column: message.Column{Name: "name", Type: message.TypeText, Nullable: true}},
	}}
	for _, edit := range edits {
		edit(from)
	}

	return db.Staged{Placement: db.Placement{From: from, Name: from.Name}, Staging: db.Name{Table: db.OwnPrefix + "copy"}}
}

// rowList has rows of JSON values.
type rowList []db.Row

func (l rowList) Each(_ context.Context, each func(db.Row) error) error {
	for _, row := range l {
		if err := each(row); err != nil {
			return err
		}
	}

	return nil
}

func oneRow(values ...string) rowList {
	var row db.Row
	for _, value := range values {
		row = append(row, []byte(value))
	}

	return rowList{row}
}

func create(t *testing.T, writer db.Session, table db.Staged, rows rowList) {
	t.Helper()
	must(t, writer.Stage(t.Context(), table))
	_, err := writer.Load(t.Context(), table, rows)
	must(t, err)
	must(t, writer.Reveal(t.Context(), table))
}

func wantPeople(t *testing.T, to *target, columns, want string) {
	t.Helper()
	if got := harness.ClickHouse(t).Query(t, "SELECT "+columns+" FROM "+to.database+".people FINAL ORDER BY 1"); got != want {
		t.Fatalf("the table has %q, want %q", got, want)
	}
}

func TestTheServerRefusesLateWrites(t *testing.T) {
	t.Parallel()
	to, table, ctx := newTarget(t), newPeople(), t.Context()
	stale := claim(t, to, 1)
	create(t, stale, table, oneRow("1", `"old"`))

	next := claim(t, to, 2)
	must(t, next.Stage(ctx, table))
	_, err := next.Load(ctx, table, oneRow("2", `"new"`))
	must(t, err)

	_, _ = stale.Load(ctx, table, oneRow("3", `"late"`)) // the test server doesn't pass this refusal on
	for step, err := range map[string]error{
		"Stage":    stale.Stage(ctx, table),
		"Drop":     stale.Drop(ctx, table.Staging),
		"Replace":  stale.Replace(ctx, []db.Staged{table}),
		"truncate": stale.Apply(ctx, []*db.Set{{Placement: table.Placement, Truncate: true}}),
		"insert":   stale.Apply(ctx, []*db.Set{{Placement: table.Placement, Inserts: oneRow("4", `"late"`)}}),
	} {
		if !errors.Is(err, checkpoint.ErrFenced) {
			t.Errorf("%s returned %v, want ErrFenced", step, err)
		}
	}

	wantPeople(t, to, "id, name", "1\told")
	must(t, next.Replace(ctx, []db.Staged{table}))
	wantPeople(t, to, "id, name", "2\tnew")
}

func TestAClaimEndsRunningStatements(t *testing.T) {
	t.Parallel()
	to := newTarget(t)
	stale, ended := claim(t, to, 1).(*session), make(chan error, 1)
	go func() {
		ended <- stale.execute(t.Context(), "SELECT sum(sleepEachRow(0.05)) FROM numbers(400) SETTINGS max_block_size = 1")
	}()

	running := "SELECT count() FROM system.processes WHERE Settings['log_comment'] = " + clickhouse.QuoteText(to.label(1))
	for harness.ClickHouse(t).Query(t, running) == "0" && len(ended) == 0 {
		continue
	}

	claim(t, to, 2)
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "QUERY_WAS_CANCELLED") {
		t.Fatalf("the statement of the earlier term returned %v", err)
	}
}

func TestARepairRanksBetweenTheOwnersWrites(t *testing.T) {
	t.Parallel()
	to, table := newTarget(t), newPeople()
	owner := claim(t, to, 1)
	create(t, owner, table, oneRow("1", `"wrong"`))

	repair, err := to.Connect(t.Context(), 0)
	must(t, err)
	for _, name := range []string{`"first"`, `"repaired"`} {
		must(t, repair.Apply(t.Context(), []*db.Set{{Placement: table.Placement, Updates: oneRow("1", name)}}))
	}

	wantPeople(t, to, "name", "repaired")
	must(t, owner.Apply(t.Context(), []*db.Set{{Placement: table.Placement, Updates: oneRow("1", `"later"`)}}))
	wantPeople(t, to, "name", "later")
}

func TestAKeyColumnIsWidenedAndRenamed(t *testing.T) {
	t.Parallel()
	to := newTarget(t)
	writer := claim(t, to, 1)
	create(t, writer, newPeople(), oneRow("1", `"a"`))

	widen, rename := func(from *db.Table) { from.Columns[0].Size = 64 }, func(from *db.Table) { from.Columns[0].Name = "the id" }
	must(t, writer.Alter(t.Context(), newPeople(widen).Placement, db.Alteration{Kind: db.ChangeType}))

	table := newPeople(widen, rename).Placement
	must(t, writer.Alter(t.Context(), table, db.Alteration{Kind: db.RenameColumn, Name: "id"}))
	must(t, writer.Apply(t.Context(), []*db.Set{{Placement: table, Inserts: oneRow("5000000000", `"b"`)}}))
	wantPeople(t, to, "`the id`, name", "1\ta\n5000000000\tb")

	if problems, err := to.Check(t.Context(), []db.Placement{table}); err != nil || len(withoutWarnings(problems)) > 0 {
		t.Fatalf("Check finds %v, %v in the new table", problems, err)
	}
}

// withoutWarnings is needed because the server of the tests doesn't show its row policies.
func withoutWarnings(problems []db.Problem) []db.Problem {
	return slices.DeleteFunc(slices.Clone(problems), func(problem db.Problem) bool { return problem.IsWarning })
}

func TestCheckReportsAllProblems(t *testing.T) {
	t.Parallel()
	to, server := newTarget(t), harness.ClickHouse(t)
	var tables []db.Placement
	for name, definition := range map[string]string{
		"keyless": "",
		"plain":   "ENGINE = MergeTree ORDER BY id",
		"sorted":  "ENGINE = " + engine + " ORDER BY (id, name)",
		"used":    "ENGINE = " + engine + " ORDER BY id AS SELECT 1, '', bitShiftLeft(toUInt64(7), 40), 0",
	} {
		table := newPeople(func(from *db.Table) { from.Name.Table = name }).Placement
		if tables = append(tables, table); definition == "" {
			table.From.Key = nil
		} else {
			server.Query(t, "CREATE TABLE "+to.database+"."+name+" (id Int32, name String, "+ownColumns+") "+definition)
		}
	}

	problems, err := to.Check(t.Context(), tables)
	must(t, err)
	for _, want := range []string{"keyless has no key", "plain is not a Replacing", "sorted is ordered by (id, name)", "used has rows of another sync"} {
		if !slices.ContainsFunc(problems, func(problem db.Problem) bool { return strings.Contains(problem.What, want) }) {
			t.Errorf("%q is missing in %v", want, problems)
		}
	}

	for _, problem := range withoutWarnings(problems) {
		if !strings.HasPrefix(problem.Fix, "-- ") {
			server.Query(t, problem.Fix)
		}
	}

	if problems, err = to.Check(t.Context(), tables); err != nil || len(withoutWarnings(problems)) != 1 {
		t.Errorf("after the fixes Check finds %v, %v, want only the missing key", problems, err)
	}
}
