package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxPendingBytes bounds the copies of dead letters in memory. At this size they are
// committed early, since a source may have only bad records.
const maxPendingBytes = 1 << 20

// bufferLimit is how many messages a buffer collects before they are written. With a
// dlq, each of them may become a dead letter, and one record has to hold their verdicts.
func (r *outputRun) bufferLimit() int {
	if r.DeadLetters != nil {
		return min(r.WritePolicy.Buffer.Messages, txnRows)
	}

	return r.WritePolicy.Buffer.Messages
}

// DeadLetters collects and writes the dead letters of a run. The reader adds its own
// with Reject, the other loops pass theirs along with a batch. The committer writes
// letters before the position moves past their records, so that none is lost. A letter
// that is written twice has the same id.
type DeadLetters struct {
	// Open creates the writer at the first dead letter, so that a route without bad
	// records doesn't depend on the dlq.
	Open func(ctx context.Context) (connectors.PlainWriter, error)
	// Gate comes before each write outside the output's transaction, which no fence covers. It may be nil.
	Gate func() error
	// Unfenced counts those writes. It may be nil.
	Unfenced *outage.Calls
	// Stages process the letters before they are written.
	Stages []connectors.Stage
	// Endpoint is the same for all parts of a composed output that share the dlq. It may be nil.
	Endpoint *route.Endpoint
	// Replayable means that the letters get the metadata that a replay needs. Other dlqs may limit its size.
	Replayable bool
	// RouteEntries names Config.Middlewares. It is set in the DeadLetters of the route.
	RouteEntries Entries

	mu       sync.Mutex
	rejected []deadLetter // by the reader, since the last takeRejected
	writer   connectors.PlainWriter
	chain    []connectors.Middleware // of the Stages that were opened
	batch    *message.Batch

	describer letter.Describer
}

// deadLetter is a copy of a record that can't be processed.
type deadLetter struct {
	checkpoint.Verdict // names the message
	place              string
	cause              string
	entry              string // the step that refused it, see Entries
	peers              string // see Entries
	idSuffix           string
	// needsVerdict: another run might accept the record, so the decision is committed
	// before the letter is written.
	needsVerdict bool
	// isKept: the record was set aside, so its letter is durable and only has to be counted.
	isKept bool
	// record holds one message, with payload, key and metadata.
	record *message.Batch
}

func (l *deadLetter) size() int { return l.record.Bytes() + len(l.cause) + len(l.place) + 256 }

// cutLettersAfter removes the letters of the records after last, and returns their number.
// The batch no longer counts those records.
func (it *item) cutLettersAfter(last int64) int {
	before := len(it.letters)
	it.letters = slices.DeleteFunc(it.letters, func(letter deadLetter) bool { return letter.Ordinal > last })

	cut := before - len(it.letters)
	it.batch.Read -= cut
	it.batch.Dropped -= cut
	return cut
}

// Reject implements Claim.Reject. It stores the letter of an unreadable record until
// the surrounding batch is read.
func (d *DeadLetters) Reject(_ context.Context, bad connectors.BadRecord) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rejected = append(d.rejected, unreadableLetter(bad))
	return nil
}

func unreadableLetter(bad connectors.BadRecord) deadLetter {
	dead := deadLetter{Verdict: checkpoint.Verdict{Ordinal: bad.Ordinal}, place: bad.Place, cause: bad.Err.Error(), entry: letter.EntryRead, record: message.NewBatch()}
	dead.record.Append(bad.Payload, bad.Ordinal, bad.Ordinal+1)
	return dead
}

// takeRejected returns the reader's letters since the last call. d may be nil.
func (d *DeadLetters) takeRejected() []deadLetter {
	if d == nil {
		return nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	letters := d.rejected
	d.rejected = nil
	return letters
}

// processLetters returns the messages of letters, after the middlewares of the dlq.
func (d *DeadLetters) processLetters(ctx context.Context, claim *connectors.Claim, letters []deadLetter) (*message.Batch, error) {
	for _, stage := range d.Stages[len(d.chain):] {
		middleware, err := stage.Open(ctx, *claim)
		if err != nil {
			return nil, fmt.Errorf("open step of the dlq: %w", err)
		}

		d.chain = append(d.chain, middleware)
	}

	batch := d.buildMessages(claim, letters)
	for _, middleware := range d.chain {
		err := middleware.Process(ctx, batch)
		if refused, ok := errors.AsType[*connectors.RowsError](err); ok {
			place, _ := batch.Meta(refused.Rows[0].Index, letter.MetaPlace)
			return nil, connectors.Permanent(fmt.Errorf("a step of the dlq refused %s: %w", place, refused.Rows[0].Err),
				"fix or remove it; a transform accepts any record with on_error: pass_through")
		}

		if err != nil {
			return nil, fmt.Errorf("step of the dlq: %w", err)
		}
	}

	return batch, nil
}

// write returns when the letters are as durable as the dlq makes them.
func (d *DeadLetters) write(ctx context.Context, claim *connectors.Claim, letters []deadLetter) (err error) {
	defer func() { err = cause.At(cause.DeadLetters, err) }()

	d.Unfenced.Begin()
	defer d.Unfenced.End()
	if d.Gate != nil {
		if err := d.Gate(); err != nil {
			return err
		}
	}

	if d.writer == nil {
		writer, err := d.Open(ctx)
		if err != nil {
			return fmt.Errorf("open dlq: %w", err)
		}

		d.writer = writer
	}

	batch, err := d.processLetters(ctx, claim, letters)
	if err != nil || batch.Len() == 0 {
		return err
	}

	if err := d.writer.Write(ctx, batch, 0, batch.Len()); err != nil {
		return dlqError(err)
	}

	return nil
}

// addToTxn makes letters part of a transaction of the output.
func (d *DeadLetters) addToTxn(ctx context.Context, claim *connectors.Claim, txn connectors.DeadLetterTxn, letters []deadLetter) error {
	if len(letters) == 0 {
		return nil
	}

	batch, err := d.processLetters(ctx, claim, letters)
	if err != nil || batch.Len() == 0 {
		return err
	}

	if err := txn.AddDeadLetters(batch, 0, batch.Len()); err != nil {
		return dlqError(err)
	}

	return nil
}

// dlqError wraps an error of the dlq. A refused letter ends the run, since the record
// would be lost otherwise.
func dlqError(err error) error {
	if connectors.Classify(err) == connectors.ClassData {
		return connectors.Permanent(fmt.Errorf("the dlq refused a dead letter: %w", err), "fix the endpoint of the dlq; the route waits until then")
	}

	return fmt.Errorf("write to dlq: %w", err)
}

func (d *DeadLetters) close() {
	if d == nil {
		return
	}

	for _, middleware := range d.chain {
		_ = middleware.Close()
	}

	if d.writer != nil {
		_ = d.writer.Close()
	}
}

// pendingLetters are dead letters that wait for the next commit.
type pendingLetters struct {
	letters []deadLetter
	bytes   int
}

func (p *pendingLetters) add(letters []deadLetter) {
	for i := range letters {
		p.bytes += letters[i].size()
	}

	p.letters = append(p.letters, letters...)
}

func (p *pendingLetters) isFull() bool { return p.bytes >= maxPendingBytes }

// writeDeadLetters makes letters durable before the position moves past their records.
// If another run might accept a record, the verdict is committed first.
// Otherwise, a crash after the write could leave a record that is in the dlq
// and also, written by the next owner, in the output.
func (c *checkpointState) writeDeadLetters(ctx context.Context, p *pendingLetters) error {
	if p.letters = c.lettered.without(p.letters); len(p.letters) == 0 {
		*p = pendingLetters{}
		return nil
	}

	if c.verdicts.add(p.letters, false) {
		next := c.stored
		next.Verdicts = c.verdicts.encode()
		if err := c.commit(ctx, next); err != nil {
			return err
		}

		hook.At("dlq.verdicts-committed")
	}

	if err := c.out.Claim.Gate(); err != nil {
		return err
	}

	if err := watchedCall(&c.out.Stats.watches.deadLetters, func() error { return c.out.DeadLetters.write(ctx, c.out.Claim, p.letters) }); err != nil {
		return err
	}

	hook.At("dlq.written")
	c.markWritten(p)
	return nil
}

// markWritten notes that the letters are written, or will be with the position.
func (c *checkpointState) markWritten(p *pendingLetters) {
	for _, letter := range p.letters {
		if c.verdicts.has(letter.Verdict) {
			c.verdicts.messages[letter.Verdict] = true
		}
	}

	*p = pendingLetters{}
}

// addLettersToTxn adds letters to the transaction of their rows, if the dlq is in the
// same system. They become durable with the position and need no verdict.
func (c *checkpointState) addLettersToTxn(ctx context.Context, txn connectors.DeadLetterTxn, p *pendingLetters) error {
	if err := c.out.DeadLetters.addToTxn(ctx, c.out.Claim, txn, c.lettered.without(p.letters)); err != nil {
		return err
	}

	c.markWritten(p)
	return nil
}
