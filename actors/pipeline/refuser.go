package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/internal/tracing"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// refuser applies on_error to the messages that one part of a route refuses: the middlewares
// before the output, a branch, or a leg.
type refuser struct {
	Claim *connectors.Claim
	Stats *Stats
	// DeadLetters is nil without a dlq.
	DeadLetters *DeadLetters
	aside       *Aside // of the run
	// caller learns of refused records. It is nil unless all records come from callers.
	caller refusedCaller
	// answer passes replies of the handler and the output to the reader. It is nil if nobody wants them.
	answer func(replies *message.Batch)
	// ledger has the counters of the route. It is nil unless this is a part of a composed output.
	ledger *ledger
	// varies means that a message may look different when it is read again, so the next run might
	// accept what this one refuses.
	varies bool
	// takesSmallPortions means that nothing after these steps depends on the size of a batch.
	takesSmallPortions bool
	// entries names the steps of this part. Its letters get End, see atEntry.
	entries Entries
	trace   tracing.Output
	// legName is "" unless this is one of several outputs.
	legName string
}

// atEntry returns a refuser whose letters name another step.
func (r *refuser) atEntry(step Entries) *refuser {
	at := *r
	at.entries = step

	return &at
}

// refusedCaller is the part of connectors.CallReader that a refuser needs.
type refusedCaller interface {
	Refuse(ordinal int64, err error)
}

// runMiddlewares runs a chain over the item's batch, in place. After an error, the batch holds only
// the messages before the one that failed. They are written, so they pass through the rest of the
// chain, too.
//
// If a middleware sets a pace or makes the batch much larger, pass gets the portions before the last one,
// unless it is nil. The item may then have another batch, or none if pass has failed.
func (r *refuser) runMiddlewares(ctx context.Context, chain []connectors.Middleware, it *item, pass passOn) error {
	return r.runChain(ctx, chain, 0, it, pass, heldTurn{})
}

// awaitRoom lets a batch that was read wait while earlier ones have grown beyond --memory. It looks when the batch
// has its turn for the first step, since the batches of all partitions would otherwise pass before any has grown.
// It never waits with the turn.
func (r *refuser) awaitRoom(ctx context.Context, chain []connectors.Middleware, batch *message.Batch) (turn heldTurn, err error) {
	for {
		if len(chain) > 0 && r.aside == nil { // an Aside calls the coordinator before the first step
			turn.takeFor(ctx, chain[0])
		}

		if batch.TryRoom() {
			return turn, nil
		}

		turn.release()
		if err := batch.AwaitRoom(ctx); err != nil {
			return turn, err
		}
	}
}

// runChain is runMiddlewares from the middleware chain[from] on. It releases the turn, which may be empty.
func (r *refuser) runChain(ctx context.Context, chain []connectors.Middleware, from int, it *item, pass passOn, turn heldTurn) (stop error) {
	defer turn.release()

	joinsFrom := from // steps before it have declined to work on this batch together
	for i := from; i < len(chain); i++ {
		if err := r.passPortions(ctx, chain, i, it, pass); err != nil {
			return err
		}

		if err := r.setAsideBefore(ctx, i, len(chain), it); err != nil {
			return err
		}

		middleware, count := turn.takeFor(ctx, chain[i]), r.entries.Counts.ofMiddleware(i)
		count.enter(it.batch)
		if i >= joinsFrom {
			var isDone bool
			var err error
			if joinsFrom, isDone, err = r.runJoined(chain, i, it, &turn); isDone {
				i, stop = joinsFrom-1, cmp.Or(err, stop)
				continue
			}
		}

		cut, err := r.processPortion(ctx, middleware, it.batch, pass != nil)
		if err != nil || cut != nil || r.aside != nil || !beginsPure(chain[i+1:]) { // what follows may wait
			turn.release()
		}

		r.passReplies(middleware)
		if halt, ok := errors.AsType[*connectors.HaltError](err); ok {
			stop = r.atEntry(r.entries.at(i)).haltBatch(it, halt)
			count.addOut(it.batch.Len())
			continue
		}

		rows, isRefusal := errors.AsType[*connectors.RowsError](err)
		if err == nil || isRefusal {
			r.countParts(it.batch)
		}

		if isRefusal {
			err = r.atEntry(r.entries.at(i)).handleRefused(it.batch, rows.Rows, &it.letters, false)
		} else if err != nil {
			r.returnAll(it)
		}

		if cut != nil && err == nil {
			portion := it.takeGrown(*cut)
			count.addIn(-it.batch.Len())
			count.addOut(portion.batch.Len())
			if err := r.passPortion(ctx, chain, i+1, it, portion, pass); err != nil {
				return err
			}

			i-- // the same middleware gets the rest
			continue
		}

		count.addOut(it.batch.Len())
		if stop = cmp.Or(err, stop); err != nil && !isRefusal {
			break
		}
	}

	if err := r.setAsideBefore(ctx, len(chain), len(chain), it); err != nil {
		return err
	}

	r.entries.Counts.End.enter(it.batch)
	return cause.At(cause.Step, stop)
}

// maxBatchBytes is what the offsets of a batch can address.
const maxBatchBytes = 4 << 30

// processPortion runs one middleware, and charges what it has added. If the batch may be divided, the
// middleware may stop at a cut.
func (r *refuser) processPortion(ctx context.Context, middleware connectors.Middleware, batch *message.Batch, mayDivide bool) (*growth.Cut, error) {
	meter := growth.MeterOf(middleware)
	switch {
	case mayDivide && r.takesSmallPortions:
		meter.Start(batch, growth.PortionBytes, canEndGrown)
	case mayDivide:
		meter.Start(batch, growth.LargePortionBytes, canEndLarge)
	}

	err := middleware.Process(ctx, batch)
	if int64(len(batch.Arena)) >= maxBatchBytes {
		err = connectors.Permanent(fmt.Errorf("a step made more than %d GiB of one batch", maxBatchBytes>>30), "use a smaller batch_size")
	}

	batch.ChargeGrowth()

	return meter.Finish(), err
}

// returnAll empties a batch. None of it is passed on, so its dead letters aren't written either.
func (r *refuser) returnAll(it *item) {
	n := len(it.letters)
	it.letters = nil
	it.batch.Read -= n
	it.batch.Dropped -= n
	r.Stats.Returned.Add(int64(n + it.batch.CutBefore(0)))
}

// haltBatch counts what a middleware has cut off a batch. The letters of those records go back with
// them, or each attempt would write them again.
func (r *refuser) haltBatch(it *item, halt *connectors.HaltError) error {
	r.Stats.Returned.Add(int64(halt.Returned + it.cutLettersAfter(halt.LastOrdinal)))
	return cmp.Or(r.handleRefused(it.batch, halt.Refused, &it.letters, false), halt.Err)
}

// passReplies gives the answers of a handler to the input, if that has callers.
func (r *refuser) passReplies(middleware connectors.Middleware) {
	if answerer, ok := middleware.(connectors.Answerer); ok && r.answer != nil {
		if replies := answerer.Replies(); replies != nil {
			r.answer(replies)
		}
	}
}

// countParts counts each message of a split record as one record, so that the counters add up.
func (r *refuser) countParts(batch *message.Batch) {
	if more := batch.Len() + batch.Dropped + batch.Filtered - batch.Read; more > 0 {
		batch.Read += more
		r.Stats.Read.Add(int64(more))
	}
}

// handleRefused applies on_error to the refused rows of batch. They become dead letters, are
// dropped and counted, or end the batch: then it is cut before the first of them.
// verdict means that another run might accept them.
func (r *refuser) handleRefused(batch *message.Batch, rows []connectors.RowError, letters *[]deadLetter, verdict bool) error {
	var drop []int
	for _, row := range rows {
		if r.DeadLetters != nil {
			*letters = append(*letters, r.copyDeadLetter(batch, row.Index, row.Err, verdict))
		} else if err := r.rejectRecord(batch.Positions, batch.Msg(row.Index), batch.Payload(row.Index), row.Err); err != nil {
			err = r.describeBlocker(err, batch, row.Index, row.Err)
			batch.DropRows(drop)
			r.Stats.Returned.Add(int64(batch.CutBefore(row.Index - len(drop))))
			return err
		}

		drop = append(drop, row.Index)
	}

	batch.DropRows(drop)
	return nil
}

// rejectRecord applies on_error to one record. nil means that it was dropped and counted.
// A caller that waits for an answer decides itself what to do about its record.
func (r *refuser) rejectRecord(positions message.Positioner, msg *message.Message, payload []byte, err error) error {
	ordinal := msg.Ordinal
	err = r.hintAtRegistry(err, wire.BeginsWithID(payload))
	r.trace.Refused(ordinal, tracing.Failed, "")
	if r.caller != nil {
		r.caller.Refuse(ordinal, err)
		if r.Claim.Spec.OnError == route.OnErrorStop {
			r.entries.Counts.End.addRefused(1)
			r.ledger.noteRefused(ordinal, false)
			return nil
		}
	}

	place := r.recordPlace(positions, msg)
	if r.Claim.Spec.OnError == route.OnErrorDrop && r.mayHideKeys() { // the name goes into the log
		place = recordname.WithoutValues(place)
	}

	stop := r.Claim.Reject(context.Background(), connectors.BadRecord{
		Ordinal: ordinal,
		Place:   place,
		Err:     err,
		Payload: payload,
	})
	if stop == nil {
		r.trace.Refused(ordinal, tracing.Dropped, "")
		r.entries.Counts.End.addRefused(1)
		r.ledger.noteRefused(ordinal, false)
	}

	return stop
}

// recordPlace names a record as its input does. If that has no name for it, an ordinal is not shown as a count,
// since ordinals may start anywhere and have gaps.
func (r *refuser) recordPlace(positions message.Positioner, msg *message.Message) string {
	if name := recordname.Of(positions, msg); name != "" {
		return name
	}

	partition := r.Claim.Partition.ID
	return cmp.Or(recordname.InRun(partition, r.Claim.Epoch, msg.Ordinal), fmt.Sprintf("%s record with the ordinal %d", partition, msg.Ordinal))
}

// letterPlace is the metadata mqb.dlq.place. Programs read it, so it has the number of a record, and not its name.
func (r *refuser) letterPlace(ordinal int64) string {
	partition := r.Claim.Partition.ID
	return cmp.Or(recordname.InRun(partition, r.Claim.Epoch, ordinal), fmt.Sprintf("%s record %d (the first is 0)", partition, ordinal))
}

// mayHideKeys reports whether a step may be there to mask or remove the key that the input has read.
func (r *refuser) mayHideKeys() bool {
	return slices.ContainsFunc(steppath.Middlewares(r.Claim.Spec), func(step route.Middleware) bool { return step.Capabilities().Edits })
}

// copyDeadLetter makes a dead letter of message i.
func (r *refuser) copyDeadLetter(batch *message.Batch, i int, err error, verdict bool) deadLetter {
	err = r.hintAtRegistry(err, wire.LooksEncoded(batch, i))
	letter := r.newLetter(batch, i, err.Error())
	letter.needsVerdict = verdict || r.varies
	r.countLetter(&letter)
	return letter
}

func (r *refuser) countLetter(letter *deadLetter) {
	r.trace.Refused(letter.Ordinal, tracing.DeadLettered, letter.entry)
	r.entries.Counts.End.addRefused(1)
	r.ledger.noteRefused(letter.Ordinal, true)
}

func (r *refuser) newLetter(batch *message.Batch, i int, reason string) deadLetter {
	letter := deadLetter{Verdict: verdictOn(batch, i), place: r.letterPlace(batch.Msg(i).Ordinal), cause: reason, entry: r.entries.End,
		peers: r.entries.Peers[r.entries.End], idSuffix: r.entries.IDSuffix, record: message.NewBatch()}
	letter.record.AppendFrom(batch, i)
	return letter
}
