package pipeline

import (
	"context"
	"math"
	"slices"

	"github.com/mqbridge/mqb/message"
)

// orderedBatch is what an ordered leg gets of the current batch.
type orderedBatch struct {
	item
	leg  *legRun
	sent int // the messages before it were sent
}

// nextOrdinal returns the record of the first message that wasn't sent.
func (o *orderedBatch) nextOrdinal() int64 {
	if o.sent == o.batch.Len() {
		return math.MaxInt64
	}

	return o.batch.Msg(o.sent).Ordinal
}

// sendInOrder passes the current batch to the ordered legs. A leg gets messages only when all earlier
// ones are durable in the other legs. So a delete can't overtake the insert of its row, even across a crash.
func (c *legsCommitter) sendInOrder(ctx context.Context) (err error) {
	c.cutOrdered()
	for err == nil {
		first, limit := c.nextInOrder()
		if first == nil {
			break
		}

		next := first.turnBefore(limit)
		if err = c.beginTurn(ctx, first, next); err == nil {
			err = first.sendThrough(ctx, next, c.copies)
		}
	}

	// What is left moves the position of each leg to the end of the batch.
	for _, rest := range c.ordered {
		if err != nil {
			rest.leg.Stats.returnBatch(rest.batch)
			continue
		}

		rest.batch.Truncate(0)
		err = rest.leg.send(ctx, rest.item)
	}

	clear(c.ordered)
	c.ordered = c.ordered[:0]
	return err
}

// turn is a run of records that one ordered leg writes.
type turn struct {
	last int64            // the ordinal of its last record
	end  message.Position // after that record
}

// beginTurn returns when the other ordered legs have committed all that comes before the turn of writer.
func (c *legsCommitter) beginTurn(ctx context.Context, writer *orderedBatch, next turn) error {
	unflushed := c.lastOrdered
	c.lastOrdered = writer.leg

	for i := range c.ordered {
		other := &c.ordered[i]
		if other == writer || !other.mustPass(next) {
			continue
		}

		if err := other.sendThrough(ctx, next, c.copies); err != nil {
			return err
		}

		if err := awaitLegs(ctx, legItem{flush: true}, other.leg); err != nil {
			return err
		}

		if other.leg == unflushed {
			unflushed = nil
		}
	}

	if unflushed == nil || unflushed == writer.leg {
		return nil
	}

	return awaitLegs(ctx, legItem{flush: true}, unflushed)
}

// mustPass reports whether the leg has to commit the end of another leg's turn before that begins.
func (o *orderedBatch) mustPass(next turn) bool {
	return o.leg.PassesTurns && o.batch.Positions != nil && o.nextOrdinal() > next.last && o.batch.From.Compare(next.end) < 0
}

// cutOrdered ends all batches where the shortest one ends. A middleware of its leg has stopped the
// route there, and the other legs must not write later records first.
func (c *legsCommitter) cutOrdered() {
	if len(c.ordered) == 0 {
		return
	}

	end := slices.MinFunc(c.ordered, func(a, b orderedBatch) int { return a.batch.End.Compare(b.batch.End) }).batch.End
	for i := range c.ordered {
		if o := &c.ordered[i]; o.batch.End.Compare(end) > 0 {
			o.cutAt(end)
		}
	}
}

func (o *orderedBatch) cutAt(end message.Position) {
	kept, last := 0, int64(-1)
	for ; kept < o.batch.Len() && positionAfter(o.batch, kept).Compare(end) <= 0; kept++ {
		last = o.batch.Msg(kept).Ordinal
	}

	o.batch.End = o.batch.From
	if kept > 0 {
		o.batch.End = positionAfter(o.batch, kept-1)
	}

	returned := o.batch.Len() - kept
	o.batch.Truncate(kept)
	o.batch.Read -= returned
	o.leg.Stats.Returned.Add(int64(returned + o.cutLettersAfter(last)))
}

// nextInOrder returns the batch with the earliest message, or nil, and the first record of any other leg.
func (c *legsCommitter) nextInOrder() (first *orderedBatch, limit int64) {
	earliest, limit := int64(math.MaxInt64), int64(math.MaxInt64)
	for i := range c.ordered {
		if next := c.ordered[i].nextOrdinal(); next < earliest {
			first, earliest, limit = &c.ordered[i], next, earliest
		} else {
			limit = min(limit, next)
		}
	}

	return first, limit
}

// turnBefore returns the turn of the next record, and of those after it that come before limit.
func (o *orderedBatch) turnBefore(limit int64) turn {
	limit = max(limit, o.nextOrdinal()+1)
	last := o.sent
	for last+1 < o.batch.Len() && o.batch.Msg(last+1).Ordinal < limit {
		last++
	}

	return turn{last: o.batch.Msg(last).Ordinal, end: positionAfter(o.batch, last)}
}

// sendThrough sends the messages up to the end of a turn, if the leg has any, and moves its position there.
func (o *orderedBatch) sendThrough(ctx context.Context, through turn, copies *message.Pool) error {
	part, err := copies.Get(ctx)
	if err != nil {
		return err
	}

	for ; o.nextOrdinal() <= through.last; o.sent++ {
		part.AppendFrom(o.batch, o.sent)
	}

	part.ChargeCopy(o.batch)

	// The letters of earlier records must not wait for a later commit.
	var letters []deadLetter
	o.letters = slices.DeleteFunc(o.letters, func(letter deadLetter) bool {
		if letter.Ordinal <= through.last {
			letters = append(letters, letter)
		}

		return letter.Ordinal <= through.last
	})

	part.From, part.End = o.batch.From, o.batch.Limited(through.end)
	if part.End.Compare(o.batch.End) > 0 {
		part.End = o.batch.End
	}

	part.Positions, part.Limit = o.batch.Positions, o.batch.Limit
	part.Read, part.Dropped = part.Len()+len(letters), len(letters)
	o.batch.From, o.batch.Read, o.batch.Dropped = part.End, o.batch.Read-part.Read, o.batch.Dropped-part.Dropped
	return o.leg.send(ctx, item{batch: part, letters: letters})
}
