package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

const (
	// laneRows and laneBytes limit what one poll fetches. A single message may be larger.
	laneRows, laneBytes = 1024, 1 << 20
	// chosenBatches is how many batches one search for waiting rows finds. In PostgreSQL, each search passes
	// all rows that were completed since the last vacuum.
	chosenBatches = 8
	// minRange is how many consecutive ids a condition names as a range.
	minRange = 32
	// laneWindow is how many batches may be sent and not yet completed. A crash repeats at most these.
	laneWindow = 2
	// laneAttribute is the attribute of a drainer's partition that names its lane.
	laneAttribute = "lane"
)

// Source reads an outbox. It has a partition for each one that the intake has opened.
type Source struct{ *Store }

var _ connectors.Backlogger = Source{}

// Partitions implements connectors.Source.
func (s Source) Partitions(ctx context.Context) (partitions []connectors.Partition, err error) {
	if exist, err := s.hasTables(ctx); !exist {
		return nil, s.wrapError("open", err)
	}

	var lane, name string
	err = s.each(ctx, []any{&lane, &name}, func() {
		partitions = append(partitions, connectors.Partition{ID: name, PartSource: name, Attributes: map[string]string{laneAttribute: lane}})
	}, "SELECT lane, source_partition FROM "+s.lanes+" WHERE outbox = "+s.param(1)+" AND node = "+s.param(2), s.ID, s.node)

	return partitions, s.wrapError("read", err)
}

// Identify implements connectors.Source. An outbox has no positions that could be wrong.
func (s Source) Identify(context.Context, connectors.Partition, string) (string, error) {
	return "", nil
}

// Backlogs implements connectors.Backlogger.
func (s Source) Backlogs(ctx context.Context, from []connectors.Committed) ([]connectors.Backlog, error) {
	if exist, err := s.hasTables(ctx); !exist {
		return nil, s.wrapError("open", err)
	}

	backlogs := make([]connectors.Backlog, len(from))
	for i, at := range from {
		var oldest int64
		err := s.each(ctx, []any{&backlogs[i].Count, &oldest}, func() {}, "SELECT count(*), coalesce(min(created_at), 0)"+s.WaitingIn(), at.Partition.Attributes[laneAttribute])
		if err != nil {
			return nil, s.wrapError("read", err)
		}

		if oldest > 0 {
			backlogs[i].Since = time.UnixMilli(oldest)
		}
	}

	return backlogs, nil
}

// Open implements connectors.Source. It fences all earlier drainers of the lane.
func (s Source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	if exist, err := s.hasTables(ctx); err != nil {
		return nil, s.wrapError("open", err)
	} else if !exist {
		return nil, s.lostLane(claim.Partition.ID)
	}

	q := &laneQueue{
		Store: s.Store, claim: claim, lane: claim.Partition.Attributes[laneAttribute],
		batchSize: min(claim.Spec.BatchSize, laneRows), sending: map[int64]bool{}, hasRoom: make(chan struct{}, 1),
	}
	if err := q.takeOver(ctx); err != nil {
		return nil, err
	}

	// The intake has applied max_record_bytes, and its middlewares may have added to a record since.
	// If the intake ends, an empty outbox shows as done, but the run continues.
	spec := *claim.Spec
	spec.MaxRecordBytes, spec.ExitOnEmpty = math.MaxInt64, s.Intake.ExitOnEmpty
	claim.Spec, q.life = &spec, wait.NewLifetime()
	return delivery.NewReader(claim, q)
}

func (s *Store) lostLane(partition string) error {
	return &connectors.Error{
		Class: connectors.ClassRetryable, Err: fmt.Errorf("route %s: outbox: %s no longer has partition %s", s.routeName, s.Location(), partition),
		Hint: "restore the outbox, or pause and resume route " + s.Intake.Name + " to continue without its messages",
	}
}

// laneQueue is the delivery.Queue of one lane. Its tags are the ids of rows.
type laneQueue struct {
	*Store
	claim     connectors.Claim
	lane      string
	batchSize int
	life      wait.Lifetime

	// Only Receive and IsEmpty use these.
	chosen    []chosenRow               // not fetched yet
	fetched   []delivery.Message[int64] // not delivered yet
	isEmpty   bool
	nextPurge time.Time
	// The memory of fetched, which the next poll reuses.
	messages []delivery.Message[int64]
	arena    []byte

	mu      sync.Mutex
	sending map[int64]bool // fetched, but not completed
	hasRoom chan struct{}  // gets a value when rows leave sending
}

type chosenRow struct{ id, size int64 }

// takeOver raises the epoch of the lane. It tries its rights first: without them, each run would send
// the same messages again.
func (q *laneQueue) takeOver(ctx context.Context) error {
	for _, statement := range []string{"UPDATE " + q.Messages + " SET completed_at = 0", "DELETE FROM " + q.Messages} {
		if _, err := q.Exec(ctx, statement+" WHERE 1 = 0"); err != nil {
			return q.wrapError("open", err)
		}
	}

	_, err := q.Exec(ctx, fmt.Sprintf("UPDATE %s SET epoch = %d WHERE lane = %s AND epoch < %[2]d", q.lanes, q.claim.Epoch, q.param(1)), q.lane)
	if err != nil {
		return q.wrapError("open", err)
	}

	return q.checkFence(ctx)
}

func (q *laneQueue) checkFence(ctx context.Context) error {
	epoch, err := q.Number(ctx, "SELECT epoch FROM "+q.lanes+" WHERE lane = "+q.param(1), q.lane)
	switch stored := uint64(max(epoch, 0)); {
	case err != nil:
		return q.wrapError("read", err)
	case stored > q.claim.Epoch:
		return &checkpoint.FencedError{Key: q.claim.Key, Epoch: q.claim.Epoch, Stored: stored}
	case stored < q.claim.Epoch:
		return q.lostLane(q.claim.Partition.ID)
	}

	return nil
}

// Receive implements delivery.Queue.
func (q *laneQueue) Receive(ctx context.Context, mayWait bool) (*delivery.Message[int64], error) {
	for pause := time.Duration(0); len(q.fetched) == 0; pause = nextOutboxPoll(pause) {
		if !mayWait || q.isEmpty {
			return nil, nil
		}

		if err := wait.Sleep(ctx, pause); err != nil {
			return nil, err
		}

		for q.countSending() > (laneWindow-1)*q.batchSize {
			if err := wait.For(ctx, q.hasRoom); err != nil {
				return nil, err
			}
		}

		if err := q.poll(ctx); err != nil {
			return nil, err
		}

		q.isEmpty = len(q.fetched) == 0 && len(q.chosen) == 0 && q.Intake.ExitOnEmpty
	}

	next := &q.fetched[0]
	q.fetched = q.fetched[1:]
	return next, nil
}

// IsEmpty implements delivery.Ender. The next Read looks again.
func (q *laneQueue) IsEmpty() (isEmpty bool) {
	isEmpty, q.isEmpty = q.isEmpty, false
	return isEmpty
}

func (q *laneQueue) countSending() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.sending)
}

// poll fetches the next rows, even if the deadline of ctx passes meanwhile: a slow server isn't an
// empty outbox.
func (q *laneQueue) poll(ctx context.Context) error {
	ctx, cancel := q.life.Extend(ctx, Timeout)
	defer cancel()

	q.purge(ctx)
	ids, err := q.nextIDs(ctx)
	if err != nil || len(ids) == 0 {
		return q.wrapError("read", err)
	}

	fetched, err := q.fetchRows(ctx, ids)
	if err != nil {
		return q.wrapError("read", err)
	}

	if err := q.checkFence(ctx); err != nil {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range fetched {
		q.sending[m.Tag] = true
	}

	q.fetched, q.chosen = fetched, q.chosen[len(ids):]
	return nil
}

// nextIDs returns the first chosen rows, as many as one poll may fetch.
func (q *laneQueue) nextIDs(ctx context.Context) (ids []int64, _ error) {
	if len(q.chosen) == 0 {
		chosen, err := q.chooseRows(ctx)
		if err != nil {
			return nil, err
		}

		q.chosen = chosen
	}

	total := int64(0)
	for _, row := range q.chosen[:min(len(q.chosen), q.batchSize)] {
		if ids, total = append(ids, row.id), total+row.size; total >= laneBytes {
			break
		}
	}

	return ids, nil
}

// chooseRows returns the first waiting rows that aren't being sent. A cursor would skip a row that
// was committed after one with a higher id.
func (q *laneQueue) chooseRows(ctx context.Context) (chosen []chosenRow, err error) {
	q.mu.Lock()
	sending := maps.Clone(q.sending)
	q.mu.Unlock()

	var row chosenRow
	err = q.each(ctx, []any{&row.id, &row.size}, func() {
		if !sending[row.id] {
			chosen = append(chosen, row)
		}
	}, "SELECT id, coalesce(length(payload), 0) + coalesce(length(metadata), 0)"+q.WaitingIn()+" ORDER BY id LIMIT "+strconv.Itoa(len(sending)+chosenBatches*q.batchSize), q.lane)

	return chosen, err
}

func (q *laneQueue) fetchRows(ctx context.Context, ids []int64) ([]delivery.Message[int64], error) {
	if len(q.arena) > 2*laneBytes {
		q.arena, q.messages = nil, nil // don't keep the memory of a large message
	}

	q.arena, q.messages = q.arena[:0], slices.Grow(q.messages[:0], len(ids))
	keep := func(value []byte) []byte {
		q.arena = append(q.arena, value...)
		return slices.Clip(q.arena[len(q.arena)-len(value):])
	}

	var id int64
	var messageID, metadata, payload sql.RawBytes
	err := q.each(ctx, []any{&id, &messageID, &metadata, &payload}, func() {
		q.messages = q.messages[:len(q.messages)+1]
		m := &q.messages[len(q.messages)-1]
		*m = delivery.Message[int64]{Tag: id, ID: asString(keep(messageID)), Payload: keep(payload), Metadata: m.Metadata[:0], Source: m.Source[:0]}
		m.Err = readOutboxMetadata(keep(metadata), m)
		// An inbox must not skip a row because another one came with the same id.
		m.Source = append(m.Source, delivery.Pair{Name: route.InboxKey, Value: m.ID})
	}, q.fetchQuery(ids))

	return q.messages, err
}

func (s *Store) fetchQuery(ids []int64) string {
	return "SELECT id, message_id, metadata, payload FROM " + s.Messages + " WHERE completed_at = 0 AND " + idIn(ids) + " ORDER BY id"
}

// idIn returns the condition for exactly these rows. It has at most one range, since SQLite would
// scan the whole table to get several in order.
func idIn(ids []int64) string {
	n := 1
	for n < len(ids) && ids[n] == ids[n-1]+1 {
		n++
	}

	if n == len(ids) && n >= minRange {
		return fmt.Sprintf("id BETWEEN %d AND %d", ids[0], ids[n-1])
	}

	var list []byte
	for _, id := range ids {
		list = strconv.AppendInt(append(list, ','), id, 10)
	}

	return "id IN (" + string(list[1:]) + ")"
}

// purge deletes rows whose retention has passed. After a failure they only stay longer.
func (q *laneQueue) purge(ctx context.Context) {
	if time.Now().Before(q.nextPurge) {
		return
	}

	expired := fmt.Sprintf("lane = %s AND completed_at > 0 AND completed_at < %s - %d", q.param(1), q.now(), q.Retention.Milliseconds())
	hasMore, err := q.deleteSome(ctx, expired, q.lane)
	if err != nil && ctx.Err() == nil {
		q.claim.Log.Warn("sent messages were not deleted from the outbox", "table", q.Table, "error", err)
	}

	if !hasMore {
		q.nextPurge = time.Now().Add(min(q.Retention/10, time.Minute))
	}
}

// Acknowledge completes rows, unless a later drainer has taken over. Only their ids are still needed.
func (q *laneQueue) Acknowledge(ctx context.Context, ids []int64) error {
	hook.At("outbox.sent")
	completed, err := q.Exec(ctx, fmt.Sprintf("UPDATE %s SET completed_at = (SELECT %s), metadata = NULL, payload = NULL WHERE %s AND EXISTS (SELECT 1 FROM %s p WHERE p.lane = %s AND p.epoch = %d)",
		q.Messages, q.now(), idIn(ids), q.lanes, q.param(1), q.claim.Epoch), q.lane)
	if err != nil {
		return q.wrapError("complete messages in", err)
	}

	// If the fence has refused them, the rows are chosen again, and that poll ends the run.
	q.mu.Lock()
	for _, id := range ids {
		delete(q.sending, id)
	}

	q.mu.Unlock()
	wait.Wake(q.hasRoom)

	if completed < int64(len(ids)) {
		return q.checkFence(ctx)
	}

	return nil
}

// Waiting is unknown. Backlogs counts the rows.
func (q *laneQueue) Waiting() int64 { return -1 }

// Close implements delivery.Queue. Rows that aren't completed still wait.
func (q *laneQueue) Close() error {
	q.life.End()
	return nil
}
