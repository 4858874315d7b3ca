package redisstreams

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/redis/rueidis"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/destination"
	dial "github.com/mqbridge/mqb/internal/dial/redis"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// streamRule applies to streams that records name. By convention, colons divide a key into levels, and the
// rights of a user follow them.
var streamRule = destination.Rule{Separator: ":", MaxBytes: 1024}

type sink struct {
	*client
	streams *destination.Template
	headers *destination.Headers
	limit   *destination.Limit

	lastWritten atomic.Pointer[string] // a stream, if streams is a template
}

func newSink(config *Config, site connectors.Site) (*sink, error) {
	s := &sink{client: newClient(config, site), limit: destination.NewLimit(config.MaxDestinations)}

	var streamErr, headersErr error
	s.streams, streamErr = destination.Compile("stream", s.stream, s.ruleWithoutLoop())
	s.headers, headersErr = destination.CompileHeaders(config.Headers)
	if err := errors.Join(streamErr, headersErr); err != nil {
		return nil, connectors.Permanent(err, "")
	}

	return s, nil
}

// ruleWithoutLoop returns streamRule. It also refuses the stream that the route reads.
func (s *sink) ruleWithoutLoop() destination.Rule {
	rule := streamRule
	input, ok := s.spec.Input.Config.(*Config)
	isSameServer := ok && input.URL == s.config.URL && input.MasterSet == s.config.MasterSet
	if isSameServer && (!input.NoGroup || !s.spec.ExitOnEmpty) { // A drain of a log ends where the stream did at its start.
		rule.Check = func(stream []byte) error {
			if string(stream) == cmp.Or(input.Stream, s.spec.Name) {
				return errors.New("is the input of this route, so the record would be copied without end")
			}

			return nil
		}
	}

	return rule
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

func (s *sink) openWriter(ctx context.Context, claim connectors.Claim) (connectors.Writer, error) {
	redis, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}

	s.warnOfSession(redis, claim.Log)
	servers, err := s.readSettings(ctx, redis)
	if err != nil {
		return nil, err
	}

	if err := s.checkDurability(servers, redis.FailsOver, claim.Log); err != nil {
		return nil, err
	}

	return &writer{sink: s, gate: claim.Gate, encoder: s.newEncoder(claim, maxValueBytes(servers)), life: wait.NewLifetime()}, nil
}

// writer is a connectors.PlainWriter and a connectors.ConcurrentWriter.
type writer struct {
	*sink
	gate func() error
	life wait.Lifetime

	encoding sync.Mutex
	encoder  *encoder
}

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	var splitter batches.Splitter
	if !w.streams.IsFixed() && w.encoder.maxValueBytes == unknownSizeLimit {
		splitter.RequestEnd = func(i, j int) int { return endBeforeLarge(batch, i, j) }
	}

	return splitter.Write(ctx, i, j, func(ctx context.Context, i, j int) error { return w.send(ctx, batch, i, j) })
}

// endBeforeLarge gives each payload that may be too large a request of its own. If that is refused and
// split, no transaction of another stream is repeated.
func endBeforeLarge(batch *message.Batch, i, j int) int {
	for m := i; m < j; m++ {
		if len(batch.Payload(m)) > lowestSizeLimit {
			return max(m, i+1)
		}
	}

	return j
}

// send is a batches.Send. It asks for the session each time, so that a writer outlives a failover.
func (w *writer) send(ctx context.Context, batch *message.Batch, i, j int) error {
	redis, err := w.connect(ctx)
	if err != nil {
		return err
	}

	if err := w.gate(); err != nil {
		return err
	}

	ctx, cancel := w.limitRequest(ctx, w.life, redis, 0)
	defer cancel()

	var failed connectors.RowsError
	w.encoding.Lock()
	transactions := w.encoder.encode(redis.B(), batch, i, j, &failed)
	w.encoding.Unlock()

	w.commitAll(ctx, redis, transactions)
	isAllDenied := !w.streams.IsFixed() && !slices.ContainsFunc(transactions, func(txn *transaction) bool { return !isDeniedKey(txn.err) })
	for _, txn := range transactions {
		if txn.err == nil {
			continue
		}

		err := w.classify(ctx, redis, txn)
		switch {
		case isReply(err, "Protocol error: invalid bulk length"):
			return batches.TooLarge(err)
		case txn.mayBeTooLarge && isClosedByServer(err): // the reply above is often lost with the connection
			return batches.Doubtful(fmt.Errorf("%w (a value may exceed proto-max-bulk-len)", err))
		case isAllDenied && connectors.Classify(err) != connectors.ClassData: // only a later record can tell
			return batches.Doubtful(err)
		}

		for _, m := range txn.messages {
			failed.Add(m, err)
		}
	}

	return failed.Result(j - i)
}

// commitAll sends the transactions side by side, since in a cluster each may go to another node.
func (w *writer) commitAll(ctx context.Context, redis *dial.Session, transactions []*transaction) {
	commit := func(txn *transaction) {
		if txn.err = transactionError(redis.DoMulti(ctx, txn.commands...)); txn.err == nil && !w.streams.IsFixed() {
			stream := txn.stream
			w.lastWritten.Store(&stream)
		}
	}

	if len(transactions) == 1 {
		commit(transactions[0])
		return
	}

	var commits panics.WaitGroup
	for _, txn := range transactions {
		commits.Go(func() { commit(txn) })
	}

	commits.Wait()
}

// classify returns the error of a failed transaction. Its records are bad if they have named a stream that
// can't be written, while others can.
func (w *writer) classify(ctx context.Context, redis *dial.Session, txn *transaction) error {
	err := w.wrapError("write to stream "+txn.stream, causeOf(ctx, txn.err))
	code := dial.ErrorCode(txn.err)
	if w.streams.IsFixed() || code != "WRONGTYPE" && (code != "NOPERM" || !w.mayWriteElsewhere(ctx, redis)) {
		return err
	}

	w.encoding.Lock()
	defer w.encoding.Unlock()
	w.encoder.streams.Forget(txn.stream)

	return &connectors.Error{Class: connectors.ClassData, Err: err}
}

// isDeniedKey reports whether the user may run a command, but not on this key.
func isDeniedKey(err error) bool {
	return dial.ErrorCode(err) == "NOPERM" && !strings.Contains(err.Error(), " to run the ")
}

// mayWriteElsewhere reports whether the user may still add to the stream that was written last. The server
// checks rights first, and then always refuses this id.
func (w *writer) mayWriteElsewhere(ctx context.Context, redis *dial.Session) bool {
	stream := w.lastWritten.Load()
	if stream == nil {
		return false
	}

	err := redis.Do(ctx, redis.B().Xadd().Key(*stream).Id(firstID).FieldValue().FieldValue(payloadField, "").Build()).Error()

	return isReply(err, "The ID specified in XADD must be greater than 0-0")
}

// transactionError returns nil only if each XADD between MULTI and EXEC has returned an id. Otherwise it
// returns the first error, since the later ones follow from it.
func transactionError(results []rueidis.RedisResult) error {
	multi, adds, exec := results[0], results[1:len(results)-1], results[len(results)-1]
	if err := multi.NonRedisError(); err != nil {
		return err
	}

	for _, add := range adds {
		answer, err := add.ToString()
		if err != nil {
			return err
		}

		if multi.Error() != nil && !isEntryID(answer) {
			return multi.Error()
		}
	}

	if multi.Error() != nil {
		return nil // A user without the right to MULTI has added the entries one by one.
	}

	ids, err := exec.ToArray()
	if err != nil {
		return err
	}

	if len(ids) != len(adds) {
		return fmt.Errorf("the server has confirmed %d of %d entries", len(ids), len(adds))
	}

	for k := range ids {
		id, err := ids[k].ToString()
		if err != nil {
			return err
		}

		if !isEntryID(id) {
			return fmt.Errorf("the server has answered %.40q, and not with the id of an entry", id)
		}
	}

	return nil
}

func isEntryID(text string) bool {
	return len(text) >= len(firstID) && text[0] >= '0' && text[0] <= '9'
}

// WritesConcurrently implements connectors.ConcurrentWriter.
func (w *writer) WritesConcurrently() {}

// Close implements connectors.Writer. The connection belongs to the sink.
func (w *writer) Close() error { return w.life.Close() }
