package checkpoint

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// Verdicts lists records that become dead letters. It is stored before the records are
// sent to the dlq, so that the next owner of the partition decides the same after a
// crash.
type Verdicts struct {
	// Ordinals are the numbers of the records in ascending order: the first as uvarint,
	// then the difference between each number and the previous one. A record has room
	// for the 16,384 numbers of a full transaction.
	Ordinals []byte `json:"ordinals"`
	// Parts is set if a record was split into several messages. It has a uvarint for each of Ordinals,
	// which may then repeat: Verdict.Part, or the difference to the previous part of the same record.
	Parts []byte `json:"parts,omitempty"`
	// Reason is the sink's error for the first of them.
	Reason string `json:"reason,omitempty"`
}

const maxReasonBytes = 512

// Verdict names a message that becomes a dead letter.
type Verdict struct {
	Ordinal int64
	// Part is 0 for a whole record. The messages of a split record count from 1.
	Part uint64
}

// NewVerdicts encodes ordinals, which may be in any order. It returns nil if there are
// none.
func NewVerdicts(ordinals []int64, reason string) *Verdicts {
	messages := make([]Verdict, len(ordinals))
	for i, ordinal := range ordinals {
		messages[i].Ordinal = ordinal
	}

	return EncodeVerdicts(messages, reason)
}

// EncodeVerdicts is NewVerdicts for messages that may be parts of a record. It sorts them.
func EncodeVerdicts(messages []Verdict, reason string) *Verdicts {
	if len(messages) == 0 {
		return nil
	}

	slices.SortFunc(messages, func(a, b Verdict) int { return cmp.Or(cmp.Compare(a.Ordinal, b.Ordinal), cmp.Compare(a.Part, b.Part)) })
	hasParts := slices.ContainsFunc(messages, func(m Verdict) bool { return m.Part > 0 })
	verdicts := &Verdicts{Reason: reason[:min(len(reason), maxReasonBytes)]}

	var last Verdict
	for _, m := range slices.Compact(messages) {
		if m.Ordinal != last.Ordinal {
			last.Part = 0
		}

		verdicts.Ordinals = binary.AppendUvarint(verdicts.Ordinals, uint64(m.Ordinal-last.Ordinal))
		if hasParts {
			verdicts.Parts = binary.AppendUvarint(verdicts.Parts, m.Part-last.Part)
		}

		last = m
	}

	return verdicts
}

// Decode returns the ordinals in ascending order; nil has none. It returns ErrRegressed
// if they cannot be read.
func (v *Verdicts) Decode() ([]int64, error) {
	messages, err := v.Messages()
	var out []int64
	for _, m := range messages {
		out = append(out, m.Ordinal)
	}

	return slices.Compact(out), err
}

// Messages is Decode with the parts of records.
func (v *Verdicts) Messages() ([]Verdict, error) {
	if v == nil {
		return nil, nil
	}

	var out []Verdict
	var last Verdict
	for ordinals, parts := v.Ordinals, v.Parts; len(ordinals) > 0; {
		distance, size := binary.Uvarint(ordinals)
		part, partSize := binary.Uvarint(parts)
		if size <= 0 || len(v.Parts) > 0 && partSize <= 0 {
			return nil, fmt.Errorf("%w: the record's list of dead letters is damaged", ErrRegressed)
		}

		if distance > 0 {
			last.Part = 0
		}

		ordinals, parts = ordinals[size:], parts[partSize:]
		last = Verdict{Ordinal: last.Ordinal + int64(distance), Part: last.Part + part}
		out = append(out, last)
	}

	return out, nil
}
