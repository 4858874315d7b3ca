package replica

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/message"
)

// cascadeRows is how many deleted parents cascade together, and how many values one statement matches.
const cascadeRows = 2000

// edge is a cascade with all destinations that it can reach.
type edge struct {
	db.Cascade
	reached []*destination
}

// cascaded is what a destination needs for cascades.
type cascaded struct {
	cascades []db.Cascade
	// existing describes the target's table while it has the version describedAt.
	existing, describedAt *db.Table
	// alphabets has what is known about the texts of some columns, by their names.
	alphabets map[string]alphabet
	scans     int
}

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

func (b *cascadeBatch) isUpdate() bool { return b.origins[0].effect != nil }

// watchCascades joins the cascades of all destinations.
func (f *follower) watchCascades() {
	stream, ok := f.inbox.stream.(db.CascadeStream)
	if !ok {
		return
	}

	f.edges = map[db.Name][]*edge{}
	known := map[string]*edge{}
	for _, to := range f.destinations {
		cascades := to.table.Cascades
		if to.isStaging {
			cascades = to.table.copy.Cascades
		}

		if len(cascades) == 0 || !stream.Watch(to.version().Name, cascades) {
			continue
		}

		if to.cascades = cascades; to.isStaging {
			f.inbox.watched = append(f.inbox.watched, to.table.copy.View, to.table.copy.LastView)
		}

		for _, cascade := range cascades {
			id := string(encode(cascade))
			if known[id] == nil {
				known[id] = &edge{Cascade: cascade}
				f.edges[cascade.Parent] = append(f.edges[cascade.Parent], known[id])
			}

			known[id].reached = append(known[id].reached, to)
		}
	}
}

// version returns From, or the stored version until the stream has brought one.
func (d *destination) version() *db.Table {
	if d.From != nil {
		return d.From
	}

	stored, _ := d.versions()
	return *stored
}

// queueCascade follows a db.EventReferenced.
func (f *follower) queueCascade(ctx context.Context, c *change) error {
	batch := &f.cascading
	if batch.rows > 0 && (batch.rows >= cascadeRows || batch.views != c.views || c.op != message.OpDelete || !f.mayOvertakeCascades(c)) {
		if err := f.flush(ctx); err != nil {
			return err
		}
	}

	if batch.rows++; batch.rows == 1 {
		batch.views, batch.earlierWrites = c.views, len(f.writes)
	}

	at := slices.IndexFunc(batch.origins, func(from origin) bool { return from.table == c.table })
	if at < 0 {
		at, batch.origins = len(batch.origins), append(batch.origins, origin{table: c.table, effect: effectOf(c)})
	}

	batch.origins[at].rows = append(batch.origins[at].rows, c.old)
	return nil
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

// mayOvertakeCascades reports whether a change has the same result before and after the cascades of the batch.
func (f *follower) mayOvertakeCascades(c *change) bool {
	if f.cascading.isUpdate() || c.kind != db.EventChange && c.kind != db.EventReferenced {
		return false
	}

	table := f.byID[c.table.ID]
	if table == nil {
		return true
	}

	// If the delete of a parent doesn't cascade, no later one may pass through its row.
	isPlainDelete := c.op == message.OpDelete && (c.kind == db.EventReferenced || !slices.ContainsFunc(f.edges[c.table.Name], cascadesDeletes))
	isSafe := func(to *destination) bool {
		return to == nil || len(to.cascades) == 0 || isPlainDelete && len(to.version().Key) > 0
	}

	return isSafe(table.live) && isSafe(table.staging)
}

func cascadesDeletes(e *edge) bool { return e.OnDelete != "" }

// flushWith applies the waiting writes, then one more unless it is nil, and then their cascades. The steps are planned
// first, since the target may have some of the foreign keys, and then deletes the rows that lead to others.
func (f *follower) flushWith(ctx context.Context, last func() error) error {
	steps, err := f.planCascades(ctx)
	if err != nil {
		return err
	}

	if err := f.flushFirst(ctx, len(f.writes)); err != nil {
		return err
	}

	if last != nil {
		if err := last(); err != nil {
			return err
		}
	}

	for _, step := range steps {
		if err := f.applyStep(ctx, step); errors.Is(err, db.ErrOrder) || errors.Is(err, db.ErrValue) {
			return f.copyAgain(step.to.table, "the target refuses a cascade of the foreign key "+step.Name)
		} else if err != nil {
			return cause.At(cause.Output, err)
		}
	}

	return nil
}

func (f *follower) applyStep(ctx context.Context, step *cascadeStep) error {
	patch, watch := step.patch(), cause.WatchOf(ctx)
	f.touch(step.to)
	step.to.noteTexts(patch)

	for match := range step.matches() {
		watch.Begin()
		rows, err := f.session.(db.Matcher).ChangeMatching(ctx, match, patch)
		if watch.End(); err != nil {
			return err
		}

		f.rows += rows
	}

	return nil
}
