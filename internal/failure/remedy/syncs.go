package remedy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// Sync is the sync that has the trouble.
type Sync struct {
	// Name is "" if commands find the sync by its default name.
	Name string
	// VerifyFlags make mqbctl verify place and convert rows as the sync does.
	VerifyFlags []string
}

func (s Sync) command(name string, args ...string) string {
	if s.Name != "" {
		args = slices.Concat(args, []string{"--name", s.Name})
	}

	return mqbctl(slices.Concat(strings.Fields(name), []string{"SOURCE", "TARGET"}, args)...)
}

// Tables are those that a sync copies again. Without names, they are all of its tables.
type Tables struct {
	// Names are those in the source.
	Names []string
	// Rows is the source's estimate, or 0 if it has none.
	Rows int64
}

// Cost says what sync recopy costs.
func (t Tables) Cost() string {
	cost := "copies " + cmp.Or(strings.Join(t.Names, ", "), "all tables") + " again"
	if t.Rows > 0 {
		cost += " (about " + wording.Count(t.Rows, "row") + ")"
	}

	if len(t.Names) > 0 { // the sync gives up the first copy then, and holds back the other tables during the second
		cost += ", or twice if the target refuses a change meanwhile"
	}

	return cost + ", and deletes the rows that only the target has"
}

func (s Sync) recopy(tables Tables) string {
	args := tables.Names
	if len(args) == 0 {
		args = []string{"--all"}
	}

	return "run " + s.command("sync recopy", args...) + ", which " + tables.Cost()
}

// Differences are the rows that a repair changes.
type Differences struct {
	// Tables has names in the source. Without any, all tables are compared.
	Tables []string
	// Wrong counts the rows that the target lacks or has with other values, and Extra those that only it has.
	Wrong, Extra Count
}

// Cost says what verify --repair costs.
func (d Differences) Cost() string {
	if d.Wrong < 0 {
		return "writes the rows that differ again, and deletes those that only the target has"
	}

	var costs []string
	if d.Wrong > 0 {
		costs = append(costs, "writes "+wording.Count(int64(d.Wrong), "row")+" again")
	}

	if d.Extra > 0 {
		costs = append(costs, "deletes "+wording.Count(int64(d.Extra), "row")+" that only the target has")
	}

	return strings.Join(costs, ", and ")
}

func (s Sync) repair(rows Differences) string {
	args := []string{"--repair"}
	for _, name := range rows.Tables {
		if strings.ContainsAny(name, `,"`) { // the flag takes a line of CSV
			name = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}

		args = append(args, "--tables", name)
	}

	return "run " + s.command("verify", append(args, s.VerifyFlags...)...) + ", which " + rows.Cost()
}

// The costs of sync drop.
const (
	DropCost = "keeps the target's tables, but skips the changes that they lack, and a new sync copies all tables again"
	// FinishedDropCost applies once applications may have written to the target.
	FinishedDropCost = "changes no rows, but allows a new sync that copies all tables again, and deletes what was written only to the target"
)

// SyncLogLost is for a source that no longer has the changes after the position.
func SyncLogLost(s Sync, all Tables) string {
	return "to continue without the lost log, " + s.recopy(all) + "; after a restore or a failover, save these rows first"
}

// SyncStuck is for a place in the log that stops the whole stream, and not only one table.
func SyncStuck(s Sync, all Tables) string {
	return "if the sync keeps stopping at this place in the log, " + s.recopy(all)
}

// SyncSourceReplaced is for a target that has followed another source.
func SyncSourceReplaced(s Sync) string {
	return "check both URLs; a second sync needs another name; to follow this source from now on, " + s.recopy(Tables{})
}

// SyncSourceGone is for a sync that should end, and whose source was replaced.
func SyncSourceGone(s Sync) string {
	return "check both URLs; if the source is gone for good, run " + s.command("sync drop", "--target-only") + ", which " + DropCost
}

// SyncTableDamaged is for a table that a repair can't fix: the target has lost it, a column or its key, or too many rows differ.
func SyncTableDamaged(s Sync, table Tables) string {
	return "to restore it from the source, " + s.recopy(table)
}

// SyncValueUnfit follows the advice to change a value in the source.
func SyncValueUnfit(s Sync, table Tables) string {
	return "the log keeps the old value, so after such a change " + s.recopy(table)
}

// SyncConstraintRefuses is for a change of a table that a constraint of the target refuses. A foreign key may lack a row
// of any table. The table has no name if a new copy was refused, since another one wouldn't help.
func SyncConstraintRefuses(s Sync, table Tables) string {
	advice := "if the source doesn't have this constraint, drop it in the target, which keeps all rows; otherwise " + s.repair(Differences{nil, Unknown, Unknown})
	if len(table.Names) > 0 {
		advice += "; if the sync still stops, " + s.recopy(table)
	}

	return advice
}

// SyncRowsDiffer is for rows of the target that are wrong, missing or extra.
func SyncRowsDiffer(s Sync, rows Differences) string {
	return "to fix only the rows that differ, " + s.repair(rows)
}

// SyncTargetHasRows is for a table that had rows before the sync began. It returns whole sentences.
func SyncTargetHasRows(mayOverwrite bool) string {
	const advice = "To keep these rows, rename the table in the target. Otherwise empty the table, which deletes them."
	if !mayOverwrite {
		return advice
	}

	return advice + " Or add --overwrite (overwrite: true), which in all selected tables deletes the rows that only the target has, and replaces the others."
}

// SyncInTheWay is for a sync that has to end before something else can happen.
func SyncInTheWay(s Sync) string {
	return "stop the sync or delete its route, and run " + s.command("sync drop") + ", which " + DropCost
}

// SyncFinished is for a finished sync, whose mark protects the target from a new one.
func SyncFinished(s Sync) string {
	return "only if the target's newer rows don't matter, run " + s.command("sync drop") + ", which " + FinishedDropCost
}

// SlotUnread is for a replication slot that nobody reads. The advice leads up to the SQL.
func SlotUnread(slot, database string, isOfSync bool) (advice, sql string) {
	sql = "SELECT pg_drop_replication_slot('" + slot + "');"
	if isOfSync { // one statement, so that the publications stay if the slot is in use again
		sql = fmt.Sprintf("DO $$ BEGIN PERFORM pg_drop_replication_slot('%s'); DROP PUBLICATION IF EXISTS %[1]s, %[1]s_inserts; END $$;", slot)
	}

	return "its reader may only be stopped or copying; dropping the slot skips the changes that it hasn't read, and it then copies all tables again; " +
		"if that reader is gone for good, run this in the source's database " + database, sql
}
