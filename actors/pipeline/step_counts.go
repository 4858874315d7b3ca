package pipeline

import (
	"sync/atomic"

	"github.com/mqbridge/mqb/message"
)

// StepCount counts the messages at one step of a route, for display. It changes once per batch, and for each
// refused record. A record that is read again counts again. A nil *StepCount counts nothing.
type StepCount struct {
	In, Out, Refused atomic.Int64
	Fields           *FieldWatch
}

// enter counts a batch that reaches the step.
func (c *StepCount) enter(batch *message.Batch) {
	if c != nil {
		c.In.Add(int64(batch.Len()))
		c.Fields.eachUnseen(func(field *watchedField) { field.lookIn(batch) })
	}
}

func (c *StepCount) addIn(n int) {
	if c != nil {
		c.In.Add(int64(n))
	}
}

func (c *StepCount) addOut(n int) {
	if c != nil {
		c.Out.Add(int64(n))
	}
}

func (c *StepCount) addRefused(n int) {
	if c != nil {
		c.Refused.Add(int64(n))
	}
}

// addRead counts a batch of the input, which has left out the records that it can't read.
func (c *StepCount) addRead(batch *message.Batch) {
	c.addIn(batch.Read)
	c.addOut(batch.Len())
	c.addRefused(batch.Dropped)
}

// StepCounts has the counts of the steps that Entries names. Its zero value counts nothing.
type StepCounts struct {
	Middlewares []*StepCount
	// End has no Out if it is a write, since Stats know what is durable.
	End *StepCount
}

func (c StepCounts) ofMiddleware(i int) *StepCount {
	if i < len(c.Middlewares) {
		return c.Middlewares[i]
	}

	return nil
}
