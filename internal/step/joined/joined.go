// Package joined takes each record of a batch through several neighboring steps at once. The steps share one index
// of its fields, and its text is built when it leaves them.
//
// The results, errors and counters are the same as with each step alone. Run only works them out, and leaves the batch as it
// is. So it can give up at any record, and each step then processes the batch by itself. Otherwise the caller applies
// the outcomes step by step, in the order in which the steps alone would have dropped and refused records.
//
// It gives up for changes, large records and errors that stop the route.
package joined

import (
	"errors"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Joiner is a middleware that can work on single records. A wrapper that doesn't pass the method on gets whole batches.
type Joiner interface {
	// JoinedStep returns nil if the middleware needs its next batch whole.
	JoinedStep() Step
}

// StepOf returns the Step of a middleware for its next batch, or nil.
func StepOf(middleware any) Step {
	if joiner, ok := middleware.(Joiner); ok {
		return joiner.JoinedStep()
	}

	return nil
}

// Step is a middleware while it is joined with its neighbors.
type Step interface {
	// ProcessRecord does what Process does with a record, but must not change its batch. An error refuses the
	// record, which must then be as it was. If the route stops at a bad record, the error must be ErrDeclined.
	ProcessRecord(record *Record) (stays bool, err error)
}

// ErrDeclined makes the steps process the batch one after the other.
var ErrDeclined = errors.New("the step needs the whole batch")

// Record is a message that is neither a change nor empty. Its key and metadata are in the batch.
type Record struct {
	Batch *message.Batch
	Index int
	// Object and Table replace the payload and the table in the batch. A step that changes them sets IsEdited.
	Object   jsontext.Object
	Table    *message.Table
	IsEdited bool
}

const (
	// MaxRecordBytes bounds the buffer of a record's Object. Steps that build more must decline.
	MaxRecordBytes = growth.MaxSpareBytes
	// maxPayloadBytes leaves each step room for its copies of a payload.
	maxPayloadBytes = MaxRecordBytes / 16
)

// Pass has the outcomes for one batch.
type Pass struct {
	record   *Record   // apart from the rest, since an idle step may still point to it
	outcomes []outcome // for each message that the batch still has
	texts    []byte
	removals []int // how many records each step removes
	refusals []Refusal
	// hasTexts means that the batch must still get the new payloads.
	hasTexts bool
}

type outcome struct {
	start, end int // in texts
	table      *message.Table
	// step has refused the record with err, or else filtered it out. It is the number of steps if none has.
	step int
	err  error
}

// Refusal is a bad record.
type Refusal struct {
	Index int
	Err   error
}

// Passes are shared, so an idle partition holds no buffers.
var passes = sync.Pool{New: func() any { return &Pass{record: new(Record)} }}

// Run returns nil if the steps must process the batch one after the other. Otherwise the caller calls Apply for
// each step in turn, and then Finish.
func Run(steps []Step, batch *message.Batch) *Pass {
	if !isPlain(batch) {
		return nil
	}

	p := passes.Get().(*Pass)
	p.removals = append(p.removals[:0], make([]int, len(steps)+1)...)

	// A batch that grows more is left to the steps alone, which pass it on in portions.
	for limit := batch.Bytes() + growth.PortionBytes; len(p.outcomes) < batch.Len(); {
		if !p.addOutcome(steps, batch) || len(p.texts) > limit {
			p.release()
			return nil
		}
	}

	return p
}

func isPlain(batch *message.Batch) bool {
	for i := range batch.Len() {
		if row, size := batch.Row(i), len(batch.Payload(i)); row.Op != message.OpRead || row.HasNotes() || size == 0 || size > maxPayloadBytes {
			return false
		}
	}

	return batch.Len() > 0
}

// addOutcome takes the next record through the steps. It returns false if one declines.
func (p *Pass) addOutcome(steps []Step, batch *message.Batch) bool {
	record, i := p.record, len(p.outcomes)
	record.Batch, record.Index, record.Table, record.IsEdited = batch, i, batch.Row(i).Table, false
	record.Object.Load(batch.Payload(i))

	var err error
	step, stays := 0, true
	for ; step < len(steps); step++ {
		if stays, err = steps[step].ProcessRecord(record); err != nil || !stays {
			break
		}

		if len(record.Object.Buffer()) > MaxRecordBytes {
			return false
		}
	}

	if err != nil && errors.Is(err, ErrDeclined) {
		return false
	}

	start := len(p.texts)
	if record.IsEdited && (stays || err != nil) {
		p.texts, p.hasTexts = record.Object.AppendText(p.texts), true
	}

	p.outcomes = append(p.outcomes, outcome{})
	result := &p.outcomes[i]
	result.start, result.end, result.table, result.step = start, len(p.texts), record.Table, step

	if p.removals[step]++; err != nil {
		result.err, record.Object = err, jsontext.Object{} // the error may point into its buffer
	}

	return true
}

// Apply removes the records that a step has filtered out, and returns those that it has refused. They are as they
// reached the step. The caller must remove them from the batch, or cut it before one of them.
func (p *Pass) Apply(step int, batch *message.Batch) []Refusal {
	p.forgetRefused(batch)
	if p.removals[step] == 0 {
		return nil
	}

	kept := 0
	batch.Keep(func(i int) bool {
		next := &p.outcomes[i]
		if next.step == step && next.err == nil {
			return false
		}

		if next.step == step {
			p.refusals = append(p.refusals, Refusal{kept, next.err})
		}

		p.outcomes[kept] = *next
		kept++

		return true
	})
	p.shorten(kept)

	if len(p.refusals) > 0 {
		p.writeTexts(batch)
	}

	return p.refusals
}

// forgetRefused follows what the caller has done with the last refusals.
func (p *Pass) forgetRefused(batch *message.Batch) {
	if len(p.refusals) == 0 {
		return
	}

	step := p.outcomes[p.refusals[0].Index].step
	p.outcomes = slices.DeleteFunc(p.outcomes, func(o outcome) bool { return o.step == step })
	p.shorten(batch.Len())
	clear(p.refusals)
	p.refusals = p.refusals[:0]
}

func (p *Pass) shorten(n int) {
	clear(p.outcomes[n:])
	p.outcomes = p.outcomes[:n]
}

// Finish gives the batch its results, and ends the pass.
func (p *Pass) Finish(batch *message.Batch) {
	p.forgetRefused(batch)
	p.writeTexts(batch)
	p.release()
}

func (p *Pass) writeTexts(batch *message.Batch) {
	if !p.hasTexts {
		return
	}

	p.hasTexts = false
	batch.RewriteDescribed(nil, func(dst []byte, i int) []byte {
		result := &p.outcomes[i]
		if result.start == result.end {
			return append(dst, batch.Payload(i)...)
		}

		batch.SetRow(i, message.Row{Table: result.table})

		return append(dst, p.texts[result.start:result.end]...)
	})
}

func (p *Pass) release() {
	p.shorten(0)
	p.texts, p.hasTexts, p.record.Batch, p.record.Table = p.texts[:0], false, nil, nil
	if growth.Trim(&p.texts); cap(p.record.Object.Buffer()) <= MaxRecordBytes {
		passes.Put(p)
	}
}
