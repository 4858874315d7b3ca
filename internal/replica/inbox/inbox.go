// Package inbox reads the stream of a sync into chunks of changes, whose memory it reuses.
package inbox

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

// A chunk is full at the first end of a transaction after ChunkBytes, and inside a transaction at twice that.
const ChunkBytes = 4 << 20

// Change is an event that a chunk owns.
type Change struct {
	Kind     db.EventKind
	Op       message.Op
	Table    *db.Table
	Old, New db.Row
	Detail   string // the Reason or the Partition
	// IsForLive and IsForStaging say which tables don't have its transaction yet.
	IsForLive, IsForStaging bool
	// IsReferenced means that the previous change is the db.EventReferenced of its row. Only that one has views.
	IsReferenced bool
	Views        *Views
}

// Views says which views have a transaction. Transactions share it for as long as it holds.
type Views struct {
	IsApplied bool
	Has       map[db.View]bool
}

// Boundary is the end of a transaction: the number of changes before it, and the position there.
type Boundary struct {
	Changes  int
	Position []byte
	Evidence []byte
}

// Chunk has the events that are applied together. Its memory is reused.
type Chunk struct {
	Changes []Change
	// Cuts are the boundaries before transactions that alter a table.
	Cuts []Boundary
	// Last is the last boundary. It has no position if there is none.
	Last Boundary
	// hasAlteration means that it alters a table, or asks for a new copy.
	hasAlteration bool

	arena  []byte
	values [][]byte
}

func (c *Chunk) Size() int {
	return len(c.arena) + len(c.values)*int(unsafe.Sizeof([]byte(nil))) + len(c.Changes)*int(unsafe.Sizeof(Change{}))
}

func (c *Chunk) Reset() {
	c.Changes, c.Cuts, c.values, c.arena = c.Changes[:0], c.Cuts[:0], c.values[:0], c.arena[:0]
	c.Last, c.hasAlteration = Boundary{Position: c.Last.Position[:0], Evidence: c.Last.Evidence[:0]}, false
	if cap(c.arena) > 4*ChunkBytes { // after a very large row
		*c = Chunk{}
	}
}

// Keep copies a row. If the arena grows, earlier rows keep pointing into its old memory.
func (c *Chunk) Keep(row db.Row) db.Row {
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

// Inbox reads a stream into one chunk while the previous one is applied.
type Inbox struct {
	Stream db.Stream
	// Applied has the transactions that the published tables have. It is empty if the stream begins after them.
	Applied db.View
	// Copied has the view of each staging table, by the ID of its table.
	Copied map[string]db.View
	// Versions has the last version of each table that is of interest, by its ID.
	Versions map[string]*db.Table
	// AwaitsColumns joins transactions while the stream lacks columns, until heldBytes reaches MaxHeldBytes.
	AwaitsColumns bool
	heldBytes     int
	// Watched has the views that matter to cascades. views is the last answer for them.
	Watched []db.View
	views   *Views
	// awaitsChange is the HasChange of the last event. A chunk doesn't end there.
	awaitsChange bool

	// mu is held from the first event of a transaction to its last, unless the chunk is full.
	mu      sync.Mutex
	filling *Chunk
	// Arrived says that there is something to take, full that reading has stopped, and taken that it may continue.
	Arrived, Full, taken chan struct{}
}

func New(stream db.Stream) *Inbox {
	return &Inbox{
		Stream: stream, Copied: map[string]db.View{}, Versions: map[string]*db.Table{}, filling: &Chunk{},
		Arrived: make(chan struct{}, 1), Full: make(chan struct{}, 1), taken: make(chan struct{}, 1),
	}
}

// Take returns what has arrived, and reuses the previous chunk.
func (in *Inbox) Take(previous *Chunk) *Chunk {
	previous.Reset()
	in.mu.Lock()
	defer in.mu.Unlock()

	taken := in.filling
	in.filling = previous
	wait.Wake(in.taken)
	return taken
}

// HasBacklog reports whether a full chunk is waiting that has the end of a transaction and alters nothing.
func (in *Inbox) HasBacklog() bool {
	if !in.mu.TryLock() { // it is still being filled
		return false
	}

	defer in.mu.Unlock()
	return in.filling.Size() >= ChunkBytes && len(in.filling.Last.Position) > 0 && !in.filling.hasAlteration
}

// Read runs until the stream fails or ctx ends.
func (in *Inbox) Read(ctx context.Context) error {
	for {
		event, err := in.Stream.Next(ctx)
		if err != nil {
			return err
		}

		if err := in.readTransaction(ctx, event); err != nil {
			return err
		}

		wait.Wake(in.Arrived)
	}
}

func (in *Inbox) readTransaction(ctx context.Context, event *db.Event) (err error) {
	in.mu.Lock()
	defer in.mu.Unlock()

	if err := in.awaitRoom(ctx, ChunkBytes); err != nil {
		return err
	}

	for !in.isBoundary(event) {
		if size := in.filling.Size(); event.Kind != db.EventCommit {
			in.add(event)
			in.heldBytes += in.filling.Size() - size
		}

		if in.awaitsChange = event.HasChange; !in.awaitsChange {
			if err := in.awaitRoom(ctx, 2*ChunkBytes); err != nil {
				return err
			}
		}

		if event, err = in.Stream.Next(ctx); err != nil {
			return err
		}
	}

	last := &in.filling.Last
	*last = Boundary{len(in.filling.Changes), append(last.Position[:0], event.Position...), append(last.Evidence[:0], event.Evidence...)}
	return nil
}

func (in *Inbox) isBoundary(event *db.Event) bool {
	if event.Kind != db.EventCommit {
		return false
	}

	if event.LacksColumns && in.AwaitsColumns {
		return in.heldBytes >= MaxHeldBytes
	}

	in.heldBytes = 0
	return true
}

// awaitRoom releases the lock while the chunk is full.
func (in *Inbox) awaitRoom(ctx context.Context, limit int) (err error) {
	for err == nil && in.filling.Size() >= limit {
		in.mu.Unlock()
		wait.Wake(in.Full)
		wait.Wake(in.Arrived)
		err = wait.For(ctx, in.taken)
		in.mu.Lock()
	}

	return err
}

func (in *Inbox) findViews() *Views {
	isApplied := in.Applied != "" && in.Stream.IsIn(in.Applied)
	differs := func(view db.View) bool { return in.views.Has[view] != in.Stream.IsIn(view) }
	if in.views == nil || in.views.IsApplied != isApplied || slices.ContainsFunc(in.Watched, differs) {
		in.views = &Views{IsApplied: isApplied, Has: map[db.View]bool{}}
		for _, view := range in.Watched {
			in.views.Has[view] = in.Stream.IsIn(view)
		}
	}

	return in.views
}

func (in *Inbox) add(event *db.Event) {
	if c := in.filling; event.Kind == db.EventReferenced {
		c.Changes = append(c.Changes, Change{Kind: event.Kind, Op: event.Op, Table: event.Table, Old: c.Keep(event.Old), New: c.Keep(event.New), Views: in.findViews()})
		return
	}

	known := in.Versions[event.Table.ID]
	if known == nil {
		return
	}

	view, isStaged := in.Copied[event.Table.ID]
	added := Change{
		Kind: event.Kind, Op: event.Op, Table: event.Table, Detail: cmp.Or(event.Partition, event.Reason), IsReferenced: in.awaitsChange,
		IsForLive: in.Applied == "" || !in.Stream.IsIn(in.Applied), IsForStaging: isStaged && !in.Stream.IsIn(view),
	}
	if !added.IsForLive && !added.IsForStaging {
		return
	}

	c := in.filling
	if known != event.Table && event.Table.Logged == nil {
		isAltered := event.Kind == db.EventRewritten || event.Kind == db.EventPurged || !db.HasSameColumns(known, event.Table) || known.Name != event.Table.Name
		if c.hasAlteration = c.hasAlteration || isAltered; isAltered && len(c.Last.Position) > 0 {
			c.Cuts, c.Last = append(c.Cuts, c.Last), Boundary{}
		}

		in.Versions[event.Table.ID] = event.Table
	}

	if event.Kind == db.EventChange {
		added.Old, added.New = c.Keep(event.Old), c.Keep(event.New)
	}

	c.Changes = append(c.Changes, added)
}

// RowsWithKeys returns rows that have only a key. values has the columns of one key after another.
func RowsWithKeys(table *db.Table, values [][]byte) (rows []db.Row) {
	width := len(table.Columns)
	cells := make(db.Row, len(values)/len(table.Key)*width)
	for key := range slices.Chunk(values, len(table.Key)) {
		for i, column := range table.Key {
			cells[column] = key[i]
		}

		rows, cells = append(rows, cells[:width]), cells[width:]
	}

	return rows
}

// MaxHeldBytes bounds the changes that stay uncommitted only so that a new column appears at the right moment. After
// them it appears early or late. Otherwise a long backlog would be one transaction, which locks the table against readers.
const MaxHeldBytes = 16 << 20
