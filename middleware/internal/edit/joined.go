package edit

import (
	"cmp"
	"errors"

	"github.com/mqbridge/mqb/internal/step/joined"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// reach says what an operation needs of a record.
type reach uint8

const (
	needsBatch reach = iota
	needsText
	needsMembers
)

// memberOperation is an operation that can be joined with its neighbors.
type memberOperation interface {
	reach() reach
	// applyToMembers plans the changes that apply would make. The record has no payload then.
	applyToMembers(object *jsontext.Object, r *record) error
}

// JoinedStep implements joined.Joiner. The step takes its first batch alone, to warn of the fields that this lacks.
func (e *editor) JoinedStep() joined.Step {
	if e.reach == needsBatch || e.seen != nil {
		return nil
	}

	return e
}

// ProcessRecord implements joined.Step.
func (e *editor) ProcessRecord(shared *joined.Record) (stays bool, err error) {
	r, object := &e.record, &shared.Object
	r.begin(shared.Batch, shared.Index, object)
	if r.plan = e.rows.planFor(shared.Table); r.plan.editsKey {
		return false, joined.ErrDeclined
	}

	r.gauge.from = joined.MaxRecordBytes
	if e.reach == needsMembers && object.Scan() {
		err = e.editMembers(object)
	} else {
		err = e.editText(object)
	}

	r.batch = nil // an idle step must not keep a large batch alive

	switch {
	case r.gauge.hasGaps, err != nil && (e.stage.stops || errors.Is(err, joined.ErrDeclined)):
		r.gauge = gauge{}
		return false, joined.ErrDeclined
	case err != nil:
		return false, e.named(err)
	case r.isInKey:
		e.warnOfKey()
	}

	if r.plan.table != nil {
		shared.Table = e.rows.forRow(r.plan, r.payload, r.found, false).table
	}

	shared.IsEdited = true

	return true, nil
}

func (e *editor) editMembers(object *jsontext.Object) error {
	if err := e.members.applyToMembers(object, &e.record); err != nil {
		return err
	}

	if err := e.checkMissing(&e.record); err != nil {
		return err
	}

	if isPlain := object.Commit(); !isPlain {
		start := len(object.Buffer())
		object.SetText(oneLine(object.AppendText(object.Buffer()), start), start)
	}

	return nil
}

func (e *editor) editText(object *jsontext.Object) error {
	if err := e.record.setPayload(object.Text()); err != nil {
		return err
	}

	start := len(object.Buffer())
	out, err := e.operation.apply(object.Buffer(), &e.record)
	if err = cmp.Or(err, e.checkMissing(&e.record)); err == nil {
		object.SetText(oneLine(out, start), start)
	}

	return err
}
