package lines

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// batchBytes is what one batch takes from the node's memory budget.
const batchBytes = 64 << 10

type source struct{ client }

func (source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: "log", PartSource: "lines"}}, nil
}

func (source) Identify(context.Context, connectors.Partition, string) (string, error) { return "", nil }
func (s source) Check(ctx context.Context) error                                      { return newSink(s.client).Check(ctx) }
func (source) Close() error                                                           { return nil }

// Open resumes at the stored position, which is the number of the next line.
func (s source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	if err := conn.logIn(ctx, "read ", claim.Log); err != nil {
		return nil, errors.Join(err, conn.Close())
	}

	r := &reader{conn: conn, claim: claim, pool: message.NewPool(claim.Budget, batchBytes)}
	r.next, _ = claim.Record.Position.Number()
	r.lifetime, r.stop = context.WithCancel(context.Background())
	return r, nil
}

type reader struct {
	conn     *connection
	claim    connectors.Claim
	pool     *message.Pool
	next     int64
	lifetime context.Context // ends with Close, which must interrupt a Read that waits for memory
	stop     context.CancelFunc
}

// Read returns a batch or an error, never both. If an error ends a batch, the next call meets it again.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.lifetime, cancel)()

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.From, batch.Positions = positionAt(r.next), r
	for batch.Read < r.claim.Spec.BatchSize && batch.Bytes() < batchBytes {
		if err = r.readLine(ctx, batch); err != nil {
			break
		}

		batch.Read++
		r.next++
	}

	if batch.Read == 0 {
		batch.Release()
		return nil, err
	}

	batch.End = positionAt(r.next)
	return batch, nil
}

func (r *reader) readLine(ctx context.Context, batch *message.Batch) error {
	answer, err := r.conn.ask(ctx, fmt.Append(nil, r.next))
	switch payload, isLine := bytes.CutPrefix(answer, []byte("line ")); {
	case err != nil:
		_ = r.conn.Close() // a late answer must not pass for that of the next question
	case string(answer) == "end":
		return connectors.ErrEndOfInput
	case string(answer) == "gone":
		return fmt.Errorf("line %d: %w", r.next, connectors.ErrGap)
	case !isLine:
		return r.conn.refusal(answer)
	case int64(len(payload)) > r.claim.Spec.MaxRecordBytes:
		bad := connectors.BadRecord{Ordinal: r.next, Place: fmt.Sprint("line ", r.next), Payload: payload, Err: errors.New("longer than max_record_bytes")}
		if err = r.claim.Reject(ctx, bad); err == nil {
			batch.Dropped++
		}
	default:
		batch.Append(payload, r.next, r.next+1)
	}

	return err
}

func positionAt(line int64) message.Position { return message.Position{Sort: message.SortKey(line)} }

// After lets mqb commit a part of a batch.
func (*reader) After(m *message.Message) message.Position { return positionAt(m.Next) }

// Settle has nothing to acknowledge, because mqb stores the position.
func (*reader) Settle(context.Context, message.Position) error { return nil }
func (*reader) Lag() int64                                     { return -1 }

func (r *reader) Close() error {
	r.stop()
	return r.conn.Close()
}
