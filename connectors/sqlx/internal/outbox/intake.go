package outbox

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// backlogRows is how many messages in one write show that the input has a backlog.
	backlogRows = 256
	// refillWait limits the wait for room for several batches, and refillPoll is the pause between two looks.
	refillWait, refillPoll = 500 * time.Millisecond, 25 * time.Millisecond
	// largestOutboxRow keeps a row below the gigabyte that PostgreSQL and SQLite take, even in hexadecimal.
	largestOutboxRow = 400 << 20
	// outboxStall is how long a full outbox may send nothing until the intake reports it.
	outboxStall = 5 * time.Second
	// minOutboxPoll and maxOutboxPoll bound the pause between two looks at an outbox that doesn't change.
	minOutboxPoll, maxOutboxPoll = 5 * time.Millisecond, 200 * time.Millisecond
)

func nextOutboxPoll(pause time.Duration) time.Duration {
	return min(max(2*pause, minOutboxPoll), maxOutboxPoll)
}

// IntakeSink stores the messages of an input in the outbox.
type IntakeSink struct{ *Store }

var _ connectors.OutboxSink = IntakeSink{}

// Prepare implements connectors.Sink.
func (s IntakeSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	if err := s.ensureTables(ctx); err != nil {
		return nil, err
	}

	return connectors.OpenFunc(s.openWriter), nil
}

func (s IntakeSink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	w := &IntakeWriter{IntakeSink: s, claim: claim, Lane: s.laneOf(claim.Partition.ID), depth: s.MaxDepth, MaxRow: largestOutboxRow}
	w.needsRows = slices.ContainsFunc(s.Drainer.Outputs(), func(leg route.OutputLeg) bool {
		return leg.Endpoint.SinkCapabilities().Typed || leg.Endpoint.SinkCapabilities().Updates
	})

	if s.dialect == dialect.MySQL {
		if err := w.checkMySQL(ctx); err != nil {
			return nil, err
		}
	}

	err := w.insertConfirmed(ctx, fmt.Sprintf("INSERT INTO %s (lane, outbox, node, route, source_partition) VALUES (%s, %s, %s, %s, %s)%s",
		s.lanes, s.param(1), s.param(2), s.param(3), s.param(4), s.param(5), s.skipDuplicates("lane")), w.Lane, s.ID, s.node, claim.Route, claim.Partition.ID)
	if err == nil {
		err = w.warnStranded(ctx)
	}

	if err != nil {
		return nil, s.wrapError("open", err)
	}

	return w, nil
}

// Depth implements connectors.OutboxSink.
func (s IntakeSink) Depth(ctx context.Context) (waiting int64, exists bool, err error) {
	if exists, err = s.hasTables(ctx); !exists {
		return 0, false, s.wrapError("read", err)
	}

	lanes, err := s.Number(ctx, "SELECT count(*) FROM "+s.lanes+" WHERE outbox = "+s.param(1), s.ID)
	if err == nil {
		waiting, err = s.Number(ctx, "SELECT count(*) FROM "+s.Messages+" WHERE completed_at = 0 AND "+s.inOwnLanes(), s.ID)
	}

	return waiting, lanes > 0, s.wrapError("read", err)
}

// Discard implements connectors.OutboxSink.
func (s IntakeSink) Discard(ctx context.Context) error {
	if s.URL == "" {
		return s.removeFile()
	}

	hasMore, err := s.hasTables(ctx)
	if !hasMore {
		return s.wrapError("clear", err)
	}

	for hasMore && err == nil {
		hasMore, err = s.deleteSome(ctx, s.inOwnLanes(), s.ID)
	}

	if err == nil {
		_, err = s.Exec(ctx, "DELETE FROM "+s.lanes+" WHERE outbox = "+s.param(1), s.ID)
	}

	return s.wrapError("clear", err)
}

func (s IntakeSink) removeFile() error {
	if s.file == "" {
		return nil
	}

	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.Remove(s.file + suffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return s.wrapError("clear", err)
		}
	}

	return nil
}

// IntakeWriter writes one lane. It needs no fence: what a former owner adds, the input has delivered,
// and the drainer chooses rows by their state.
type IntakeWriter struct {
	IntakeSink
	claim     connectors.Claim
	Lane      string
	needsRows bool  // an output would misread a row without its description
	MaxRow    int   // bytes
	depth     int64 // at most this many messages wait
	unnamed   uint64
	// joinsBatches is set for SQLite while the input has a backlog.
	joinsBatches bool

	// Memory of the next INSERT.
	rows              newRows
	metadata, idInput []byte
}

var (
	_ connectors.OutboxWriter = (*IntakeWriter)(nil)
	_ connectors.BulkWriter   = (*IntakeWriter)(nil)
)

// BulkRows implements connectors.BulkWriter. Message ids are random, so in a small commit SQLite writes a
// page of their index for each row. Batches are joined only while the lane has room for them.
func (w *IntakeWriter) BulkRows() int {
	if !w.joinsBatches {
		return 0
	}

	return int(min(max(w.MaxDepth-w.depth, 0), math.MaxInt32))
}

func (w *IntakeWriter) checkMySQL(ctx context.Context) error {
	packet, err := w.Number(ctx, "SELECT @@max_allowed_packet")
	if err != nil {
		return w.wrapError("open", err)
	}

	// The driver has a limit of its own, and escapes may double a value.
	const driverPacket, statementText = 64 << 20, 64 << 10
	w.MaxRow = int(min(packet, driverPacket)-statementText) / 2

	err = mysql.CheckDurability(ctx, w.db)
	if err != nil && !mysql.IsLost(err) {
		return connectors.Permanent(fmt.Errorf("route %s: outbox: %w", w.routeName, err), "")
	}

	return w.wrapError("open", err)
}

// warnStranded names the messages of an earlier route with this name, such as one whose data directory
// was lost. Another cluster may still send them, so a person has to decide.
func (w *IntakeWriter) warnStranded(ctx context.Context) error {
	var lane string
	return w.each(ctx, []any{&lane}, func() {
		w.claim.Log.Warn("the outbox has waiting messages of another route with this name (if no other cluster runs that one, the statement hands them to this route)", logging.Loss,
			"statement", fmt.Sprintf("UPDATE %s SET lane = '%s' WHERE lane = '%s'", w.Messages, w.Lane, strings.ReplaceAll(lane, "'", "''")))
	}, fmt.Sprintf("SELECT lane FROM %s p WHERE route = %s AND source_partition = %s AND lane <> %s AND EXISTS (SELECT 1 FROM %s m WHERE m.lane = p.lane AND m.completed_at = 0)",
		w.lanes, w.param(1), w.param(2), w.param(3), w.Messages), w.claim.Route, w.claim.Partition.ID, w.Lane)
}

// Write implements connectors.PlainWriter.
func (w *IntakeWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := w.checkRows(batch, i, j); err != nil {
		return err
	}

	// Only before a batch: if its rest failed, the input would deliver the stored messages again.
	if i == 0 {
		if err := w.awaitRoom(ctx); err != nil {
			return err
		}
	}

	var refused connectors.RowsError
	w.joinsBatches = w.dialect == dialect.SQLite && j-i >= backlogRows
	for ; i < j; i++ {
		w.metadata = appendOutboxMetadata(w.metadata[:0], batch, i)
		size := len(w.metadata) + len(batch.Payload(i))
		if size > w.MaxRow {
			refused.Add(i, fmt.Errorf("has %s, but the database of the outbox takes at most %s", wording.Size(int64(size)), wording.Size(int64(w.MaxRow))))
			continue
		}

		if len(w.rows.spans) == listedRows && !w.canUnpack() || len(w.rows.data)+idBytes+size > min(insertBytes, w.MaxRow) {
			if err := w.insertRows(ctx); err != nil {
				return err
			}
		}

		w.rows.add(w.messageID(batch, i), w.metadata, batch.Payload(i))
	}

	if err := w.insertRows(ctx); err != nil {
		return err
	}

	hook.At("outbox.stored")
	return refused.AsError()
}

// checkRows refuses rows of a table if an output would lose their types, or take a delete for an insert.
func (w *IntakeWriter) checkRows(batch *message.Batch, i, j int) error {
	for ; w.needsRows && i < j; i++ {
		if row := batch.Row(i); row.Table != nil || row.Op != message.OpRead {
			return connectors.Permanent(fmt.Errorf("route %s: outbox: the output needs the column types and operations of this input's rows, and an outbox doesn't keep them", w.routeName),
				"remove delivery_mode: the input keeps its rows while the output is away")
		}
	}

	return nil
}

// awaitRoom waits while the lane is full. If the drainer sends nothing, it fails, so that operators
// see why the input isn't read.
func (w *IntakeWriter) awaitRoom(ctx context.Context) error {
	wasFull, lastSent := w.depth >= w.MaxDepth, time.Now()
	for pause := time.Duration(0); w.depth >= w.MaxDepth; pause = nextOutboxPoll(pause) {
		depth, err := w.countAfter(ctx, pause)
		if err != nil {
			return err
		}

		if depth < w.depth {
			lastSent = time.Now()
		}

		if w.depth = depth; depth >= w.MaxDepth && time.Since(lastSent) > outboxStall {
			return &connectors.Error{
				Class: connectors.ClassConnection, Err: fmt.Errorf("route %s: the outbox is full with %s", w.routeName, wording.Count(depth, "message")),
				Hint: "see why route " + w.Drainer.Name + " sends none, or raise outbox.max_depth",
			}
		}
	}

	// If the intake refilled the lane after each batch of the drainer, it could never join batches.
	for began := time.Now(); wasFull && w.joinsBatches && w.depth > w.MaxDepth/4 && time.Since(began) < refillWait; {
		depth, err := w.countAfter(ctx, refillPoll)
		if err != nil {
			return err
		}

		w.depth = depth
	}

	return nil
}

// countAfter returns how many messages wait after a pause.
func (w *IntakeWriter) countAfter(ctx context.Context, pause time.Duration) (int64, error) {
	if err := wait.Sleep(ctx, pause); err != nil {
		return 0, err
	}

	depth, err := w.Number(ctx, "SELECT count(*)"+w.WaitingIn(), w.Lane)
	return depth, w.wrapError("read", err)
}

func (w *IntakeWriter) insertRows(ctx context.Context) error {
	if len(w.rows.spans) == 0 {
		return nil
	}

	defer w.rows.reset()
	statement, args := w.insertStatement(w.Lane, &w.rows)
	if err := w.claim.Gate(); err != nil {
		return err
	}

	w.depth += int64(len(w.rows.spans))
	return w.wrapError("write to", w.insertConfirmed(ctx, statement, args...))
}

// insertConfirmed runs an INSERT that skips duplicates. PostgreSQL may show rows that its standbys lack, and waits for
// them only after a write. So an INSERT that has added nothing is repeated together with one.
func (w *IntakeWriter) insertConfirmed(ctx context.Context, statement string, args ...any) error {
	added, err := w.Exec(ctx, statement, args...)
	if err == nil && added == 0 && w.dialect == dialect.Postgres {
		_, err = w.Exec(ctx, "WITH touched AS (UPDATE "+w.lanes+" SET epoch = epoch WHERE lane = '"+w.Lane+"') "+statement, args...)
	}

	return err
}

// messageID returns the id of the row for message i. Another delivery of the message has the same one,
// as far as route.OutboxIdentity allows. Producers choose ids, so the hash must resist collisions.
func (w *IntakeWriter) messageID(batch *message.Batch, i int) [idBytes]byte {
	var own []byte
	if w.Identity == route.OutboxByOwnID {
		own, _ = batch.Meta(i, route.IDKey)
	}

	if len(own) == 0 && (w.Identity == route.OutboxByOwnID || w.Identity == route.OutboxByMessageID) {
		own, _ = batch.Meta(i, route.MessageIDKey)
	}

	part, _ := batch.Meta(i, route.PartKey)
	input := appendSized(appendSized(appendSized(w.idInput[:0], w.ID), w.claim.Series), part)
	switch {
	case len(own) > 0: // without the partition, since a queue may redeliver to another one
		input = append(append(input, 'i'), own...)
	case w.Identity == route.OutboxByPosition:
		input = binary.AppendVarint(appendSized(append(input, 'p'), w.claim.Partition.ID), batch.Msg(i).Ordinal)
	default:
		w.unnamed++
		input = binary.AppendUvarint(append(append(input, 'r'), w.claim.Run...), w.unnamed)
	}

	w.idInput = input
	sum := sha256.Sum256(input)
	return [idBytes]byte(sum[:])
}

// AwaitSent implements connectors.OutboxWriter. It waits for all lanes, since the input may no longer
// have the partition of an older one.
func (w *IntakeWriter) AwaitSent(ctx context.Context) error {
	for pause := time.Duration(0); ; pause = nextOutboxPoll(pause) {
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}

		found, err := w.Number(ctx, "SELECT 1 FROM "+w.Messages+" WHERE completed_at = 0 AND "+w.inOwnLanes()+" LIMIT 1", w.ID)
		if found == 0 {
			return w.wrapError("read", err)
		}
	}
}

// Close implements connectors.Writer. The connections belong to the sink.
func (w *IntakeWriter) Close() error { return nil }
