package pipeline

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/message"
)

// choiceLog has the choices of a switch that may decide differently after a crash, for example because
// it depends on a service's answer. They are committed before a leg gets their records, and later runs
// follow them. Otherwise a record could go to a leg that has passed it, and be lost.
type choiceLog struct {
	key     string
	choices []choice // of the records after the route's position
	hasNew  bool     // some are not committed
	// inherited has the choices of earlier runs for the messages of each record, until it is read.
	inherited map[int64][]int
}

type choice struct {
	ordinal int64
	branch  int // -1 for none
}

// decide returns the branch of message i. l may be nil.
func (l *choiceLog) decide(batch *message.Batch, i int, choose func(*message.Batch, int) (int, error)) (int, error) {
	if l == nil {
		return choose(batch, i)
	}

	ordinal := batch.Msg(i).Ordinal
	if earlier := l.inherited[ordinal]; len(earlier) > 0 {
		l.inherited[ordinal] = earlier[1:]
		return earlier[0], nil
	}

	branch, err := choose(batch, i)
	if err == nil {
		l.choices, l.hasNew = append(l.choices, choice{ordinal, branch}), true
	}

	return branch, err
}

// dropThrough removes the choices for records up to passed.
func (l *choiceLog) dropThrough(passed int64) {
	l.choices = slices.DeleteFunc(l.choices, func(c choice) bool { return c.ordinal <= passed })
}

// encode needs one byte for most choices: the branch, and in the lowest bit whether a gap follows.
// The gap is the distance from the record after the previous one.
func (l *choiceLog) encode() (out []byte) {
	var next int64
	for _, c := range l.choices {
		if head := uint64(c.branch+1) << 1; c.ordinal == next {
			out = binary.AppendUvarint(out, head)
		} else {
			out = binary.AppendVarint(binary.AppendUvarint(out, head|1), c.ordinal-next)
		}

		next = c.ordinal + 1
	}

	return out
}

func decodeChoices(key string, data []byte, branches int) (*choiceLog, error) {
	l := &choiceLog{key: key, inherited: map[int64][]int{}}
	for ordinal := int64(0); len(data) > 0; ordinal++ {
		head, size := binary.Uvarint(data)
		if size > 0 && head&1 == 1 {
			var gap int64
			data = data[size:]
			gap, size = binary.Varint(data)
			ordinal += gap
		}

		if size <= 0 || head>>1 > uint64(branches) {
			return nil, fmt.Errorf("%w: the choices of a switch are damaged", checkpoint.ErrRegressed)
		}

		data = data[size:]
		branch := int(head>>1) - 1
		l.choices = append(l.choices, choice{ordinal, branch})
		l.inherited[ordinal] = append(l.inherited[ordinal], branch)
	}

	return l, nil
}
