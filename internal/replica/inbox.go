package replica

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"unsafe"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// A chunk is full at the first end of a transaction after chunkBytes, and inside a transaction at twice that.
const chunkBytes = 4 << 20

// change is an event that a chunk owns.
type change struct {
	kind     db.EventKind
	op       message.Op
	table    *db.Table
	old, new db.Row
	detail   string // the Reason or the Partition
	// isForLive and isForStaging say which tables don't have its transaction yet.
	isForLive, isForStaging bool
	// isReferenced means that the previous change is the db.EventReferenced of its row. Only that one has views.
	isReferenced bool
	views        *viewSet
}

// viewSet says which views have a transaction. Transactions share it for as long as it holds.
type viewSet struct {
	isApplied bool
	has       map[db.View]bool
}

// boundary is the end of a transaction: the number of changes before it, and the position there.
type boundary struct {
	changes  int
	position []byte
	evidence []byte
}

// chunk has the events that are applied together. Its memory is reused.
type chunk struct {
	changes []change
	// cuts are the boundaries before transactions that alter a table.
	cuts []boundary
	// last is the last boundary. It has no position if there is none.
	last boundary
	// hasAlteration means that it alters a table, or asks for a new copy.
	hasAlteration bool

	arena  []byte
	values [][]byte
}

func (c *chunk) size() int {
	return len(c.arena) + len(c.values)*int(unsafe.Sizeof([]byte(nil))) + len(c.changes)*int(unsafe.Sizeof(change{}))
}

func (c *chunk) reset() {
	c.changes, c.cuts, c.values, c.arena = c.changes[:0], c.cuts[:0], c.values[:0], c.arena[:0]
	c.last, c.hasAlteration = boundary{position: c.last.position[:0], evidence: c.last.evidence[:0]}, false
	if cap(c.arena) > 4*chunkBytes { // after a very large row
		*c = chunk{}
	}
}

// keep copies a row. If the arena grows, earlier rows keep pointing into its old memory.
func (c *chunk) keep(row db.Row) db.Row {
	if c.arena == nil {
		c.arena = make([]byte, 0, 64<<10) // so that an empty value isn't nil
	}

	first := len(c.values)
	for _, value := range row {
		if value != nil && !db.IsUnchanged(value) {
			start := len(c.arena)
			c.arena = append(c.arena, value...)
			value = c.arena[start:len(c.arena):len(c.arena)]
		}

		c.values = append(c.values, value)
	}

	return c.values[first:len(c.values):len(c.values)]
}

// inbox reads a stream into one chunk while the previous one is applied.
type inbox struct {
	stream db.Stream
	// applied has the transactions that the published tables have. It is empty if the stream begins after them.
	applied db.View
	// copied has the view of each staging table, by the ID of its table.
	copied map[string]db.View
	// versions has the last version of each table that is of interest, by its ID.
	versions map[string]*db.Table
	// awaitsColumns joins transactions while the stream lacks columns, until heldBytes reaches maxHeldBytes.
	awaitsColumns bool
	heldBytes     int
	// watched has the views that matter to cascades. views is the last answer for them.
	watched []db.View
	views   *viewSet
	// awaitsChange is the HasChange of the last event. A chunk doesn't end there.
	awaitsChange bool

	// mu is held from the first event of a transaction to its last, unless the chunk is full.
	mu      sync.Mutex
	filling *chunk
	// arrived says that there is something to take, full that reading has stopped, and taken that it may continue.
	arrived, full, taken chan struct{}
}

func newInbox(stream db.Stream) *inbox {
	return &inbox{
		stream: stream, copied: map[string]db.View{}, versions: map[string]*db.Table{}, filling: &chunk{},
		arrived: make(chan struct{}, 1), full: make(chan struct{}, 1), taken: make(chan struct{}, 1),
	}
}

// take returns what has arrived, and reuses the previous chunk.
func (in *inbox) take(previous *chunk) *chunk {
	previous.reset()
	in.mu.Lock()
	defer in.mu.Unlock()

	taken := in.filling
	in.filling = previous
	wait.Wake(in.taken)
	return taken
}

// hasBacklog reports whether a full chunk is waiting that has the end of a transaction and alters nothing.
func (in *inbox) hasBacklog() bool {
	if !in.mu.TryLock() { // it is still being filled
		return false
	}

	defer in.mu.Unlock()
	return in.filling.size() >= chunkBytes && len(in.filling.last.position) > 0 && !in.filling.hasAlteration
}

// read runs until the stream fails or ctx ends.
func (in *inbox) read(ctx context.Context) error {
	for {
		event, err := in.stream.Next(ctx)
		if err != nil {
			return err
		}

		if err := in.readTransaction(ctx, event); err != nil {
			return err
		}

		wait.Wake(in.arrived)
	}
}

func (in *inbox) readTransaction(ctx context.Context, event *db.Event) (err error) {
	in.mu.Lock()
	defer in.mu.Unlock()

	if err := in.awaitRoom(ctx, chunkBytes); err != nil {
		return err
	}

	for !in.isBoundary(event) {
		if size := in.filling.size(); event.Kind != db.EventCommit {
			in.add(event)
			in.heldBytes += in.filling.size() - size
		}

		if in.awaitsChange = event.HasChange; !in.awaitsChange {
			if err := in.awaitRoom(ctx, 2*chunkBytes); err != nil {
				return err
			}
		}

		if event, err = in.stream.Next(ctx); err != nil {
			return err
		}
	}

	last := &in.filling.last
	*last = boundary{len(in.filling.changes), append(last.position[:0], event.Position...), append(last.evidence[:0], event.Evidence...)}
	return nil
}

func (in *inbox) isBoundary(event *db.Event) bool {
	if event.Kind != db.EventCommit {
		return false
	}

	if event.LacksColumns && in.awaitsColumns {
		return in.heldBytes >= maxHeldBytes
	}

	in.heldBytes = 0
	return true
}

// awaitRoom releases the lock while the chunk is full.
func (in *inbox) awaitRoom(ctx context.Context, limit int) (err error) {
	for err == nil && in.filling.size() >= limit {
		in.mu.Unlock()
		wait.Wake(in.full)
		wait.Wake(in.arrived)
		err = wait.For(ctx, in.taken)
		in.mu.Lock()
	}

	return err
}

func (in *inbox) findViews() *viewSet {
	isApplied := in.applied != "" && in.stream.IsIn(in.applied)
	differs := func(view db.View) bool { return in.views.has[view] != in.stream.IsIn(view) }
	if in.views == nil || in.views.isApplied != isApplied || slices.ContainsFunc(in.watched, differs) {
		in.views = &viewSet{isApplied: isApplied, has: map[db.View]bool{}}
		for _, view := range in.watched {
			in.views.has[view] = in.stream.IsIn(view)
		}
	}

	return in.views
}

func (in *inbox) add(event *db.Event) {
	if c := in.filling; event.Kind == db.EventReferenced {
		c.changes = append(c.changes, change{kind: event.Kind, op: event.Op, table: event.Table, old: c.keep(event.Old), new: c.keep(event.New), views: in.findViews()})
		return
	}

	known := in.versions[event.Table.ID]
	if known == nil {
		return
	}

	view, isStaged := in.copied[event.Table.ID]
	added := change{
		kind: event.Kind, op: event.Op, table: event.Table, detail: cmp.Or(event.Partition, event.Reason), isReferenced: in.awaitsChange,
		isForLive: in.applied == "" || !in.stream.IsIn(in.applied), isForStaging: isStaged && !in.stream.IsIn(view),
	}
	if !added.isForLive && !added.isForStaging {
		return
	}

	c := in.filling
	if known != event.Table && event.Table.Logged == nil {
		isAltered := event.Kind == db.EventRewritten || event.Kind == db.EventPurged || !db.HasSameColumns(known, event.Table) || known.Name != event.Table.Name
		if c.hasAlteration = c.hasAlteration || isAltered; isAltered && len(c.last.position) > 0 {
			c.cuts, c.last = append(c.cuts, c.last), boundary{}
		}

		in.versions[event.Table.ID] = event.Table
	}

	if event.Kind == db.EventChange {
		added.old, added.new = c.keep(event.Old), c.keep(event.New)
	}

	c.changes = append(c.changes, added)
}
