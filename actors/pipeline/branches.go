package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Leg is one output of a composed output, opened for a run.
type Leg struct {
	// Claim holds the leg's own record.
	Claim       connectors.Claim
	Writer      connectors.Writer
	WritePolicy connectors.WritePolicy
	DeadLetters *DeadLetters
	Store       checkpoint.Store
	Stats       *Stats
	// Name is for errors.
	Name string
	// SkipsNothing means that the leg also accepts records that it has already passed. It is set if a
	// record that is read again may go to a different leg, and has no stable number under which to store
	// the choice.
	SkipsNothing bool
	// Ordered means that the leg changes the same rows as another one. All such legs write their
	// messages in the order of the input.
	Ordered bool
	// PassesTurns means that an ordered leg commits a position after the records of another one, before
	// that one writes them. Otherwise a record that this run filters or drops could reach the leg in the
	// next run, after later changes of its row.
	PassesTurns bool
}

// countCall counts the messages of a caller that is served directly.
func (l *Leg) countCall(read, written int64, err error) {
	l.Stats.Read.Add(read)
	switch {
	case err != nil:
		l.Stats.Returned.Add(read)
	case l.DeadLetters != nil:
		l.Stats.countDurable(tally{rows: written, deadLettered: read - written})
	default:
		l.Stats.countDurable(tally{rows: written, dropped: read - written})
	}
}

// Branch is a part of a composed output: a leg, or a node that leads to other branches.
type Branch struct {
	// Middlewares process messages before the branch.
	Middlewares []connectors.Middleware
	// Entries names the steps of the branch in its dead letters.
	Entries Entries
	// Leg is set if the branch is an output itself.
	Leg *Leg
	// Request answers messages. To has one branch, which gets the answers.
	Request       connectors.ReplyWriter
	RequestPolicy connectors.WritePolicy
	// RefusesFailures means that on_error applies to a message that Request refuses. Otherwise To
	// gets the message itself instead of an answer.
	RefusesFailures bool
	// ForwardsStatus means that To asks for refused messages, which then also get the status of the service.
	ForwardsStatus bool
	// DeadLetters takes the messages that the branch refuses, instead of the dlq of the route.
	DeadLetters *DeadLetters
	// Choose selects one of To, or -1. If it is nil, each of To gets every message.
	Choose func(batch *message.Batch, i int) (int, error)
	// Changes divides updates and deletes. It is nil unless one of To applies them by key.
	Changes *changes.Router
	// ChoiceKey is set if Choose may decide differently after a crash. The route's record keeps the
	// choices under this name.
	ChoiceKey string
	// Varies means that a message may look different here when its record is read again, or that
	// Request may answer differently.
	Varies bool
	To     []*Branch
	// Traced describes Leg or Request in traces. It may be nil.
	Traced *tracing.Endpoint

	// refusals is nil for a leg, and choices without a ChoiceKey.
	refusals  *refusalLog
	choices   *choiceLog
	unmatched *atomic.Int64 // of the route
	leg       *legRun       // of Leg, in a legsCommitter
	busy      sync.Mutex    // guards Middlewares while callers are served concurrently
	// writers has idle retriers of Request, or of Leg while callers are served concurrently.
	writers sync.Pool
}

// walk calls f for b and all branches below it.
func (b *Branch) walk(f func(*Branch)) {
	f(b)
	for _, to := range b.To {
		to.walk(f)
	}
}

// Close closes a branch that no run has used, without the writers of its legs. b may be nil.
func (b *Branch) Close() {
	if b == nil {
		return
	}

	b.walk(func(b *Branch) {
		if b.Request != nil {
			_ = b.Request.Close()
		}
	})
	b.closeRest()
}

func (b *Branch) closeWriters() {
	b.walk(func(b *Branch) {
		if b.Leg != nil {
			_ = b.Leg.Writer.Close()
		}

		if b.Request != nil {
			_ = b.Request.Close()
		}
	})
}

// closeRest closes what closeWriters left, after the last call.
func (b *Branch) closeRest() {
	b.walk(func(b *Branch) {
		for _, middleware := range b.Middlewares {
			_ = middleware.Close()
		}

		b.DeadLetters.close()
		if b.Leg != nil {
			b.Leg.DeadLetters.close()
		}
	})
}

// answeringLegs returns the legs whose replies go to callers. In a fanout, that is the first branch that can reply.
func (b *Branch) answeringLegs() (legs []*Leg) {
	if b.Leg != nil {
		if _, ok := b.Leg.Writer.(connectors.ReplyWriter); ok {
			legs = append(legs, b.Leg)
		}

		return legs
	}

	for _, to := range b.To {
		legs = append(legs, to.answeringLegs()...)
		if b.Choose == nil && len(legs) > 0 {
			break
		}
	}

	return legs
}

// splitBatch holds what each branch gets of a batch.
type splitBatch struct {
	batches []*message.Batch
	letters []deadLetter
}

// split divides a batch between the branches below one. Each gets a batch, even if it is
// empty, because its position moves too. The last one gets the batch itself, unless there are
// answers instead. After an error, the batches end before the record that caused it.
func (r *refuser) split(ctx context.Context, branch *Branch, batch *message.Batch, copies *message.Pool) (out splitBatch, err error) {
	var choices []int
	var unmatched int64
	switch {
	case branch.Request != nil:
		var replies *message.Batch
		if replies, err = r.request(ctx, branch, batch, &out.letters, copies); replies != nil {
			batch = replies
		}
	case branch.Choose != nil:
		choices, err = r.choose(branch, batch, &out.letters)
		unmatched = r.countUnmatched(branch, batch, choices)
	}

	branch.Entries.Counts.End.addOut(batch.Len() - int(unmatched))
	share := shareMessages
	if branch.Changes.Concerns(batch) {
		share = branch.Changes.Share
	}

	last := len(branch.To) - 1
	for i := range last {
		part, getErr := copies.Get(ctx)
		if getErr != nil {
			part, err = message.NewBatch(), getErr
		}

		part.From, part.End, part.Positions, part.Limit = batch.From, batch.End, batch.Positions, batch.Limit
		share(part, batch, choices, i)
		part.Read = part.Len()
		part.ChargeCopy(batch)
		out.batches = append(out.batches, part)
	}

	share(batch, batch, choices, last)
	resetCounters(batch)
	out.batches = append(out.batches, batch)
	return out, err
}

// shareMessages gives part the messages for a branch. part is empty, or the batch itself.
func shareMessages(part, batch *message.Batch, choices []int, branch int) {
	isChosen := func(m int) bool { return choices == nil || choices[m] == branch }
	if part == batch {
		batch.Keep(isChosen)
		return
	}

	for m := range batch.Len() {
		if isChosen(m) {
			part.AppendFrom(batch, m)
		}
	}
}

// resetCounters makes a batch count only its messages. The ledger has counted the others.
func resetCounters(batch *message.Batch) {
	batch.Read, batch.Filtered, batch.Deduplicated, batch.Dropped = batch.Len(), 0, 0, 0
}

// countUnmatched counts the messages that match no case. It logs the first and every thousandth one.
func (r *refuser) countUnmatched(branch *Branch, batch *message.Batch, choices []int) (n int64) {
	for m, choice := range choices {
		if choice < 0 && !branch.Changes.Removes(batch, m) {
			n++
		}
	}

	if n == 0 {
		return 0
	}

	if total := branch.unmatched.Add(n); total == n || (total-n)/1000 != total/1000 {
		r.Claim.Log.Warn("no case of the switch matches, so messages are skipped (add a default)", "skipped", total)
	}

	return n
}

// choose returns the branch of each message. Messages without a decision are refused.
func (r *refuser) choose(branch *Branch, batch *message.Batch, letters *[]deadLetter) ([]int, error) {
	choices := make([]int, 0, batch.Len())
	var refused []connectors.RowError
	for m := range batch.Len() {
		choice, err := branch.choices.decide(batch, m, branch.Choose)
		if err != nil {
			refused = append(refused, connectors.RowError{Index: m, Err: fmt.Errorf("switch: %w", err)})
			continue
		}

		choices = append(choices, choice)
	}

	if refused == nil {
		return choices, nil
	}

	err := r.handleRefused(batch, refused, letters, false)
	return choices[:batch.Len()], err
}

// request sends a batch to the service of a branch. It returns the answers in the order of
// the messages.
func (r *refuser) request(ctx context.Context, branch *Branch, batch *message.Batch, letters *[]deadLetter, copies *message.Pool) (*message.Batch, error) {
	if batch.Len() == 0 {
		return nil, nil
	}

	if err := r.Claim.Gate(); err != nil {
		batch.CutBefore(0)
		return nil, err
	}

	answers, err := copies.Get(ctx)
	if err != nil {
		batch.CutBefore(0)
		return nil, err
	}

	service, ok := branch.writers.Get().(*retrier)
	if !ok {
		service = r.newRetrier(branch.Request, &branch.RequestPolicy)
	}

	r.trace.Send(batch)
	service.trace = r.trace
	service.answerWith(answers.AppendAll)
	err = service.writeWithRetries(ctx, batch, 0, batch.Len())
	branch.writers.Put(service)
	hook.At("request.answered")
	if err == nil {
		return branch.orderReplies(batch, answers, nil), nil
	}

	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		if branch.RefusesFailures {
			err = r.handleRefused(batch, rows.Rows, letters, false)
			return branch.orderReplies(batch, answers, nil), err
		}

		if !branch.ForwardsStatus {
			r.Claim.Log.Warn("request refused, so forward_to gets the message instead of an answer (add a dlq to request.to)", "messages", len(rows.Rows), "error", rows.Rows[0].Err)
		}

		return branch.orderReplies(batch, answers, rows), nil
	}

	// Keep the answers before the failure. A service with a rate limit may never take a whole batch.
	answered := 0
	if unwritten, ok := errors.AsType[*unwrittenError](err); ok {
		answered = unwritten.writtenEnd()
	}

	batch.CutBefore(answered)
	return branch.orderReplies(batch, answers, nil), err
}

// orderReplies puts replies into the order of their messages. A refused message takes the
// place of its answer. It releases answers, unless they are the result.
func (b *Branch) orderReplies(batch, answers *message.Batch, refused *connectors.RowsError) *message.Batch {
	if refused == nil && isOrdered(batch, answers) {
		answers.From, answers.End, answers.Positions, answers.Limit = batch.From, batch.End, batch.Positions, batch.Limit
		return answers
	}

	defer answers.Release()

	// The messages of a record that was split have the same number.
	order := make([]int, answers.Len())
	for i := range order {
		order[i] = i
	}

	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(answers.Msg(a).Ordinal, answers.Msg(b).Ordinal) })
	causes := map[int]error{}
	if refused != nil {
		for _, row := range refused.Rows {
			causes[row.Index] = row.Err
		}
	}

	out := message.NewBatch()
	out.From, out.End, out.Positions, out.Limit = batch.From, batch.End, batch.Positions, batch.Limit
	for m := range batch.Len() {
		record := batch.Msg(m)
		for len(order) > 0 && answers.Msg(order[0]).Ordinal < record.Ordinal {
			order = order[1:]
		}

		switch {
		case causes[m] != nil:
			out.AppendFrom(batch, m)
			b.markRefused(out, causes[m])
		case len(order) > 0 && answers.Msg(order[0]).Ordinal == record.Ordinal:
			out.AppendFrom(answers, order[0])
			order = order[1:]
		default:
			continue
		}

		placeAnswer(out, out.Len()-1, batch, m)
	}

	return out
}

// isOrdered reports whether each message has its answer, in the same order. The answers then get
// the places of their messages.
func isOrdered(batch, answers *message.Batch) bool {
	if answers.Len() != batch.Len() {
		return false
	}

	for i := range answers.Len() {
		if answers.Msg(i).Ordinal != batch.Msg(i).Ordinal {
			return false
		}
	}

	for i := range answers.Len() {
		placeAnswer(answers, i, batch, i)
	}

	return true
}

// placeAnswer gives answer i the place of message m. Without its part, all answers for a split record
// would have one id, and an output that recognizes repeats would keep only the first.
func placeAnswer(answers *message.Batch, i int, batch *message.Batch, m int) {
	answer, record := answers.Msg(i), batch.Msg(m)
	answer.Ordinal, answer.Next = record.Ordinal, record.Next
	if part, ok := batch.Meta(m, route.PartKey); ok {
		answers.PutMeta(i, route.PartKey, part)
	}
}

// markRefused adds the error of a request to the last message, which is forwarded in place of an answer. The
// message may have such metadata already, from an earlier request or from its sender.
func (b *Branch) markRefused(batch *message.Batch, err error) {
	last := batch.Len() - 1
	batch.RemoveMeta(last, func(name []byte) bool {
		return string(name) == fault.RequestErrorKey || string(name) == fault.RequestStatusKey
	})
	batch.AddText(fault.RequestErrorKey, err.Error())

	// Without a status, a reply that copies it would be a success.
	if b.ForwardsStatus {
		batch.AddText(fault.RequestStatusKey, cmp.Or(fault.StatusOf(err), "422"))
	}
}
