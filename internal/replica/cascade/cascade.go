// Package cascade applies what foreign keys do in a source whose log lacks it.
//
// MySQL before 9.6 and MariaDB log the change of a parent, but not what its foreign keys do. So each table stores the
// cascades that can reach it, as they were in the view of its copy. If one of them changes, the table is stale.
//
// The follower deletes or updates the rows that refer to the parent. For the next level, it first reads their keys from
// the target. That needs a middle table with exactly the rows of that moment, so tables are copied level by level: a
// table's view is after the last row that was read of those above it.
//
// A row of a copy may be later than a cascade. Deleting it or setting it to NULL is harmless: if it refers to that value
// afterwards, a later change in the log brings it back. But the log lacks the rows of ON UPDATE CASCADE, and a cycle has no
// first level. If these meet a copy, the table is read again in one snapshot. All else that can't be proved makes it stale.
package cascade

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/message"
)

// cascadeRows is how many deleted parents cascade together, and how many values one statement matches.
const cascadeRows = 2000

// ErrStale means that some destinations were marked as stale, and the open transaction must be given up.
var ErrStale = errors.New("a cascade has outdated some tables")

// Applier applies the cascades of one stream.
type Applier struct {
	Source   db.Source
	Session  db.Session
	Follower Follower
	Choices  db.Choices
	Log      *slog.Logger
	Doubts   Doubts

	tables []*Table
	// edges has the cascades by their parents, and known by their JSON.
	edges map[db.Name][]*edge
	known map[string]*edge
	batch batch
}

// Doubts has the tables that a cascade has outdated, by their names in the target.
type Doubts struct{ IsDoubted, NeedsOneSnapshot map[db.Name]bool }

// edge is a cascade with all destinations that it can reach.
type edge struct {
	db.Cascade
	reached []*Table
}

// Follower is the reader of the log, which collects the other writes.
type Follower interface {
	// FlushFirst applies some of the waiting writes.
	FlushFirst(ctx context.Context, count int) error
	// Newest returns the newest stored version of a table, or nil if it gets no changes.
	Newest(id string) *db.Table
}

// Destination is a published table or a staging table, as its follower knows it now.
type Destination interface {
	Version() *db.Table
	TargetName() db.Name
	// IsLive reports whether the published table gets changes.
	IsLive() bool
	// Touch notes that the open transaction has used it.
	Touch()
	// MarkStale asks for a new copy.
	MarkStale(reason string)
}

// Table is a destination that cascades can reach.
type Table struct {
	destination Destination
	stored      *state.Table
	isStaging   bool
	cascades    []db.Cascade
	// existing describes the target's table while it has the version describedAt.
	existing, describedAt *db.Table
	// alphabets has what is known about the texts of some columns, by their names.
	alphabets map[string]alphabet
	scans     int
}

func (t *Table) version() *db.Table { return t.destination.Version() }

// effect has the new values of an update, by the lower-case names of their columns. It is nil for a delete.
type effect map[string][]byte

// origin has rows that are deleted or updated alike, with the columns that others refer to.
type origin struct {
	table  *db.Table
	rows   []db.Row
	effect effect
}

// batch has the changes of parents that have yet to cascade: some deletes, or one update.
type batch struct {
	origins []origin
	rows    int
	views   *inbox.Views
	// earlierWrites counts the waiting writes that came before it.
	earlierWrites int
}

// Add joins the cascades that can reach a destination with all others.
func (a *Applier) Add(destination Destination, stored *state.Table, isStaging bool, cascades []db.Cascade) *Table {
	if a.edges == nil {
		a.edges, a.known = map[db.Name][]*edge{}, map[string]*edge{}
	}

	to := &Table{destination: destination, stored: stored, isStaging: isStaging, cascades: cascades}
	a.tables = append(a.tables, to)
	for _, cascade := range cascades {
		id := string(state.Encode(cascade))
		if a.known[id] == nil {
			a.known[id] = &edge{Cascade: cascade}
			a.edges[cascade.Parent] = append(a.edges[cascade.Parent], a.known[id])
		}

		a.known[id].reached = append(a.known[id].reached, to)
	}

	return to
}

// HasBatch reports whether some changes have yet to cascade.
func (a *Applier) HasBatch() bool { return a.batch.rows > 0 }

// HasRoomFor reports whether a change can join the batch, if it may also overtake it.
func (a *Applier) HasRoomFor(c *inbox.Change) bool {
	return a.batch.rows < cascadeRows && a.batch.views == c.Views && c.Op == message.OpDelete
}

// Queue adds a db.EventReferenced to the batch. waitingWrites counts the writes that come before it.
func (a *Applier) Queue(c *inbox.Change, waitingWrites int) {
	batch := &a.batch
	if batch.rows++; batch.rows == 1 {
		batch.views, batch.earlierWrites = c.Views, waitingWrites
	}

	at := slices.IndexFunc(batch.origins, func(from origin) bool { return from.table == c.Table })
	if at < 0 {
		at, batch.origins = len(batch.origins), append(batch.origins, origin{table: c.Table, effect: effectOf(c)})
	}

	batch.origins[at].rows = append(batch.origins[at].rows, c.Old)
}

func effectOf(c *inbox.Change) effect {
	if c.Op == message.OpDelete {
		return nil
	}

	changed := effect{}
	for i, column := range c.Table.Columns {
		if !bytes.Equal(c.Old[i], c.New[i]) {
			changed[strings.ToLower(column.Name)] = c.New[i]
		}
	}

	return changed
}

// MayOvertake reports whether a change has the same result before and after the batch. live and staging are
// its tables, or nil if no cascade reaches them.
func (a *Applier) MayOvertake(c *inbox.Change, live, staging *Table) bool {
	if isUpdate := a.batch.origins[0].effect != nil; isUpdate || c.Kind != db.EventChange && c.Kind != db.EventReferenced {
		return false
	}

	// If the delete of a parent doesn't cascade, no later one may pass through its row.
	isPlainDelete := c.Op == message.OpDelete && (c.Kind == db.EventReferenced || !slices.ContainsFunc(a.edges[c.Table.Name], cascadesDeletes))
	isSafe := func(to *Table) bool { return to == nil || isPlainDelete && len(to.version().Key) > 0 }

	return isSafe(live) && isSafe(staging)
}

func cascadesDeletes(e *edge) bool { return e.OnDelete != "" }

// Apply runs the steps of a plan, and counts the rows that they have changed.
func (a *Applier) Apply(ctx context.Context, steps []*Step) (total int64, err error) {
	for _, step := range steps {
		rows, err := a.applyStep(ctx, step)
		if total += rows; errors.Is(err, db.ErrOrder) || errors.Is(err, db.ErrValue) {
			step.to.destination.MarkStale("the target refuses a cascade of the foreign key " + step.Name)
			return total, ErrStale
		} else if err != nil {
			return total, cause.At(cause.Output, err)
		}
	}

	return total, nil
}

func (a *Applier) applyStep(ctx context.Context, step *Step) (total int64, err error) {
	patch, watch := step.patch(), cause.WatchOf(ctx)
	step.to.destination.Touch()
	step.to.NoteTexts(patch)

	for match := range step.matches() {
		watch.Begin()
		rows, err := a.Session.(db.Matcher).ChangeMatching(ctx, match, patch)
		if watch.End(); err != nil {
			return total, err
		}

		total += rows
	}

	return total, nil
}

// FirstLevel returns the tables whose cascades pass through none of the others. The tables of a cycle come together.
func FirstLevel(tables []*db.Table, cascades map[string][]db.Cascade) []*db.Table {
	byName := map[db.Name][]db.Cascade{}
	for _, table := range tables {
		byName[table.Name] = cascades[table.ID]
	}

	first := slices.DeleteFunc(slices.Clone(tables), func(table *db.Table) bool {
		return slices.ContainsFunc(cascades[table.ID], func(cascade db.Cascade) bool {
			ofMiddle, isPending := byName[cascade.Child]
			return isPending && !passesThrough(ofMiddle, table.Name)
		})
	})
	if len(first) == 0 {
		return tables
	}

	return first
}
