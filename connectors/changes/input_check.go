package changes

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// InputCheck refuses an update from a broker that lacks a value from which a step computes. Such a message has no
// table, so message.Row.ComputedWithout can't tell the output. Only one goroutine at a time uses it.
type InputCheck struct {
	evidence
	fields []string
}

// NewInputCheck returns the check of a step, or nil if it needs none. path may be nil.
func NewInputCheck(path *route.ChangePath, step route.FieldComputer) *InputCheck {
	if path == nil {
		return nil
	}

	return &InputCheck{newEvidence(path), step.ComputesFrom()}
}

// Check returns the error of message i. c may be nil.
func (c *InputCheck) Check(batch *message.Batch, i int) error {
	if c == nil || batch.Row(i).Op != message.OpRead {
		return nil
	}

	return c.Explain(batch, i, nil)
}

// Explain replaces the error of a step if the message is an update that lacks a value for it. c may be nil.
func (c *InputCheck) Explain(batch *message.Batch, i int, err error) error {
	if c == nil || !c.load(batch, i) || c.isRemoval || c.op != message.OpUpdate {
		return err
	}

	if at := slices.IndexFunc(c.fields, func(field string) bool { return !c.knowsNew(fieldPart(field)) }); at >= 0 {
		return fmt.Errorf("the update left out %q because it is large and unchanged (set REPLICA IDENTITY FULL on the source table)", c.fields[at])
	}

	return err
}
