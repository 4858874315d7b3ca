package replica

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/message"
)

// cascadeRows is how many deleted parents cascade together, and how many values one statement matches.
const cascadeRows = 2000

// errStaleCascade means that some destinations were marked as stale, and the open transaction must be given up.
var errStaleCascade = errors.New("a cascade has outdated some tables")

// cascadeApplier applies the cascades of one stream.
type cascadeApplier struct {
	Source   db.Source
	Session  db.Session
	Follower cascadeFollower
	Choices  db.Choices
	Log      *slog.Logger
	Doubts   cascadeDoubts

	tables []*cascadeTable
	// edges has the cascades by their parents, and known by their JSON.
	edges map[db.Name][]*edge
	known map[string]*edge
	batch cascadeBatch
}

// cascadeDoubts has the tables that a cascade has outdated, by their names in the target.
type cascadeDoubts struct{ IsDoubted, NeedsOneSnapshot map[db.Name]bool }

// edge is a cascade with all destinations that it can reach.
type edge struct {
	db.Cascade
	reached []*cascadeTable
}

// cascadeFollower is the reader of the log, which collects the other writes.
type cascadeFollower interface {
	// FlushFirst applies some of the waiting writes.
	FlushFirst(ctx context.Context, count int) error
	// Newest returns the newest stored version of a table, or nil if it gets no changes.
	Newest(id string) *db.Table
}

// cascadeDestination is a published table or a staging table, as its follower knows it now.
type cascadeDestination interface {
	Version() *db.Table
	TargetName() db.Name
	// IsLive reports whether the published table gets changes.
	IsLive() bool
	// Touch notes that the open transaction has used it.
	Touch()
	// MarkStale asks for a new copy.
	MarkStale(reason string)
}

// cascadeTable is a destination that cascades can reach.
type cascadeTable struct {
	destination cascadeDestination
	stored      *tableState
	isStaging   bool
	cascades    []db.Cascade
	// existing describes the target's table while it has the version describedAt.
	existing, describedAt *db.Table
	// alphabets has what is known about the texts of some columns, by their names.
	alphabets map[string]alphabet
	scans     int
}

func (t *cascadeTable) version() *db.Table { return t.destination.Version() }

// effect has the new values of an update, by the lower-case names of their columns. It is nil for a delete.
type effect map[string][]byte

// origin has rows that are deleted or updated alike, with the columns that others refer to.
type origin struct {
	table  *db.Table
	rows   []db.Row
	effect effect
}

// cascadeBatch has the changes of parents that have yet to cascade: some deletes, or one update.
type cascadeBatch struct {
	origins []origin
	rows    int
	views   *viewSet
	// earlierWrites counts the waiting writes that came before it.
	earlierWrites int
}

// add joins the cascades that can reach a destination with all others.
func (a *cascadeApplier) add(destination cascadeDestination, stored *tableState, isStaging bool, cascades []db.Cascade) *cascadeTable {
	if a.edges == nil {
		a.edges, a.known = map[db.Name][]*edge{}, map[string]*edge{}
	}

	to := &cascadeTable{destination: destination, stored: stored, isStaging: isStaging, cascades: cascades}
	a.tables = append(a.tables, to)
	for _, cascade := range cascades {
		id := string(encode(cascade))
		if a.known[id] == nil {
			a.known[id] = &edge{Cascade: cascade}
			a.edges[cascade.Parent] = append(a.edges[cascade.Parent], a.known[id])
		}

		a.known[id].reached = append(a.known[id].reached, to)
	}

	return to
}

// hasBatch reports whether some changes have yet to cascade.
func (a *cascadeApplier) hasBatch() bool { return a.batch.rows > 0 }

// hasRoomFor reports whether a change can join the batch, if it may also overtake it.
func (a *cascadeApplier) hasRoomFor(c *change) bool {
	return a.batch.rows < cascadeRows && a.batch.views == c.views && c.op == message.OpDelete
}

// queue adds a db.EventReferenced to the batch. waitingWrites counts the writes that come before it.
func (a *cascadeApplier) queue(c *change, waitingWrites int) {
	batch := &a.batch
	if batch.rows++; batch.rows == 1 {
		batch.views, batch.earlierWrites = c.views, waitingWrites
	}

	at := slices.IndexFunc(batch.origins, func(from origin) bool { return from.table == c.table })
	if at < 0 {
		at, batch.origins = len(batch.origins), append(batch.origins, origin{table: c.table, effect: effectOf(c)})
	}

	batch.origins[at].rows = append(batch.origins[at].rows, c.old)
}

func effectOf(c *change) effect {
	if c.op == message.OpDelete {
		return nil
	}

	changed := effect{}
	for i, column := range c.table.Columns {
		if !bytes.Equal(c.old[i], c.new[i]) {
			changed[strings.ToLower(column.Name)] = c.new[i]
		}
	}

	return changed
}

// mayOvertake reports whether a change has the same result before and after the batch. live and staging are
// its tables, or nil if no cascade reaches them.
func (a *cascadeApplier) mayOvertake(c *change, live, staging *cascadeTable) bool {
	if isUpdate := a.batch.origins[0].effect != nil; isUpdate || c.kind != db.EventChange && c.kind != db.EventReferenced {
		return false
	}

	// If the delete of a parent doesn't cascade, no later one may pass through its row.
	isPlainDelete := c.op == message.OpDelete && (c.kind == db.EventReferenced || !slices.ContainsFunc(a.edges[c.table.Name], cascadesDeletes))
	isSafe := func(to *cascadeTable) bool { return to == nil || isPlainDelete && len(to.version().Key) > 0 }

	return isSafe(live) && isSafe(staging)
}

func cascadesDeletes(e *edge) bool { return e.OnDelete != "" }

// apply runs the steps of a plan, and counts the rows that they have changed.
func (a *cascadeApplier) apply(ctx context.Context, steps []*cascadeStep) (total int64, err error) {
	for _, step := range steps {
		rows, err := a.applyStep(ctx, step)
		if total += rows; errors.Is(err, db.ErrOrder) || errors.Is(err, db.ErrValue) {
			step.to.destination.MarkStale("the target refuses a cascade of the foreign key " + step.Name)
			return total, errStaleCascade
		} else if err != nil {
			return total, cause.At(cause.Output, err)
		}
	}

	return total, nil
}

func (a *cascadeApplier) applyStep(ctx context.Context, step *cascadeStep) (total int64, err error) {
	patch, watch := step.patch(), cause.WatchOf(ctx)
	step.to.destination.Touch()
	step.to.noteTexts(patch)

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
