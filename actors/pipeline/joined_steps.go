package pipeline

import (
	"cmp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/step/joined"
)

// runJoined takes a batch that has entered chain[first] through the neighbors chain[first:end] at once. Unless isDone,
// the batch is unchanged, and they must process it one after the other. stop is the error of a bad record.
func (r *refuser) runJoined(chain []connectors.Middleware, first int, it *item, turn *heldTurn) (end int, isDone bool, stop error) {
	var room [16]joined.Step
	steps := r.appendJoined(room[:0], chain, first)
	if end = first + len(steps); end == first {
		return end, false, nil
	}

	pass := joined.Run(steps, it.batch)
	if pass == nil {
		return end, false, nil
	}

	for i := first; i < end; i++ {
		count := r.entries.Counts.ofMiddleware(i)
		if i > first {
			count.addIn(it.batch.Len())
		}

		if refusals := pass.Apply(i-first, it.batch); len(refusals) > 0 {
			turn.release() // what follows may wait
			rows := lists.Map(refusals, func(bad joined.Refusal) connectors.RowError {
				return connectors.RowError{Index: bad.Index, Err: bad.Err}
			})
			stop = cmp.Or(r.atEntry(r.entries.at(i)).handleRefused(it.batch, rows, &it.letters, false), stop)
		}

		count.addOut(it.batch.Len())
	}

	pass.Finish(it.batch)
	it.batch.ChargeGrowth()
	if !beginsPure(chain[end:]) {
		turn.release()
	}

	return end, true, stop
}

// appendJoined appends the steps from chain[first] on that can work together. An Aside looks at the batch before each
// step, so it allows none. A FieldWatch does so until its fields have occurred, so its step can only be the first.
func (r *refuser) appendJoined(steps []joined.Step, chain []connectors.Middleware, first int) []joined.Step {
	for i := first; i < len(chain) && r.aside == nil; i++ {
		step, count := joined.StepOf(chain[i]), r.entries.Counts.ofMiddleware(i)
		if step == nil || i > first && count != nil && !count.Fields.isComplete() {
			break
		}

		steps = append(steps, step)
	}

	return steps
}
