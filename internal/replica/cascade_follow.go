package replica

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
)

// These let cascades use a follower, and one of its destinations.
type (
	cascadeLink     struct{ f *follower }
	destinationLink struct {
		f  *follower
		to *destination
	}
)

func (l destinationLink) Version() *db.Table      { return l.to.version() }
func (l destinationLink) TargetName() db.Name     { return l.to.Name }
func (l destinationLink) IsLive() bool            { return l.to.table.live != nil }
func (l destinationLink) Touch()                  { l.f.touch(l.to) }
func (l destinationLink) MarkStale(reason string) { l.f.noteStale(l.to.table, reason) }

func (l cascadeLink) FlushFirst(ctx context.Context, count int) error {
	return l.f.flushFirst(ctx, count)
}

func (l cascadeLink) Newest(id string) *db.Table {
	if table := l.f.byID[id]; table != nil {
		return table.newest()
	}

	return nil
}

// watchCascades asks the stream for the changes that cascade into the destinations.
func (f *follower) watchCascades() {
	f.cascades = &cascadeApplier{
		Source: f.sync.Source, Session: f.session, Follower: cascadeLink{f}, Choices: f.sync.Choices, Log: f.sync.Log, Doubts: f.findings.doubts,
	}
	stream, ok := f.inbox.stream.(db.CascadeStream)
	if !ok {
		return
	}

	for _, to := range f.destinations {
		cascades := to.table.Cascades
		if to.isStaging {
			cascades = to.table.copy.Cascades
		}

		if len(cascades) == 0 || !stream.Watch(to.version().Name, cascades) {
			continue
		}

		to.cascaded = f.cascades.add(destinationLink{f, to}, to.table.tableState, to.isStaging, cascades)
		if to.isStaging {
			f.inbox.watched = append(f.inbox.watched, to.table.copy.View, to.table.copy.LastView)
		}
	}
}

// queueCascade follows a db.EventReferenced.
func (f *follower) queueCascade(ctx context.Context, c *change) error {
	if f.cascades.hasBatch() && (!f.cascades.hasRoomFor(c) || !f.mayOvertakeCascades(c)) {
		if err := f.flush(ctx); err != nil {
			return err
		}
	}

	f.cascades.queue(c, len(f.writes))
	return nil
}

func (f *follower) mayOvertakeCascades(c *change) bool {
	var live, staging *cascadeTable
	table := f.byID[c.table.ID]
	if table != nil && table.live != nil {
		live = table.live.cascaded
	}

	if table != nil && table.staging != nil {
		staging = table.staging.cascaded
	}

	return f.cascades.mayOvertake(c, live, staging)
}

// flushWith applies the waiting writes, then one more unless it is nil, and then their cascades. The steps are planned
// first, since the target may have some of the foreign keys, and then deletes the rows that lead to others.
func (f *follower) flushWith(ctx context.Context, last func() error) error {
	steps, err := f.cascades.plan(ctx, f.state.rules)
	if err != nil {
		return replanIfStale(err)
	}

	if err := f.flushFirst(ctx, len(f.writes)); err != nil {
		return err
	}

	if last != nil {
		if err := last(); err != nil {
			return err
		}
	}

	rows, err := f.cascades.apply(ctx, steps)
	f.rows += rows
	return replanIfStale(err)
}

func replanIfStale(err error) error {
	if errors.Is(err, errStaleCascade) {
		return errReplan
	}

	return err
}
