package records

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/message"
)

// Position is where the next record begins. Its token is the JSON of this struct, and its sort
// key is the number of the record in the partition.
type Position struct {
	Offset int64 `json:"offset"`
	Record int64 `json:"record"`
	// AtEnd: the file ended here when the position was made. If the file is deleted later,
	// nothing is lost.
	AtEnd bool `json:"end,omitempty"`
	// Unterminated: the record before this position had no line end. It was delivered because
	// the file was known to be complete.
	Unterminated bool `json:"open,omitempty"`
	// File is the identity of the file that Offset is in. Positions inside a reader don't have
	// it.
	File string `json:"file,omitempty"`
	// Tail identifies the end of a Parquet file. Its beginning has only one column, and may stay the same
	// when the file is written again.
	Tail string `json:"tail,omitempty"`
	// Base is the number of the file's first record, if earlier files of the same name were taken away.
	// Record counts from there. Releases that don't know it refuse the position.
	Base int64 `json:"base,omitempty"`
	// Seal tells a file that will be taken away from a later one with the same identity.
	Seal string `json:"seal,omitempty"`
	// Sum covers the text of the file up to the end of the batch. It is zero if the file is taken away, or
	// if an older release has made the position.
	Sum Checksum `json:"sum,omitzero"`
}

func (p Position) Encode() message.Position {
	b := make([]byte, 0, 160)
	b = append(b, `{"offset":`...)
	b = strconv.AppendInt(b, p.Offset, 10)
	b = append(b, `,"record":`...)
	b = strconv.AppendInt(b, p.Record, 10)
	if p.AtEnd {
		b = append(b, `,"end":true`...)
	}

	if p.Unterminated {
		b = append(b, `,"open":true`...)
	}

	if p.File != "" {
		b = append(b, `,"file":"`...)
		b = append(b, p.File...) // letters, digits and colons
		b = append(b, '"')
	}

	if p.Tail != "" {
		b = append(append(append(b, `,"tail":"`...), p.Tail...), '"')
	}

	if p.Base != 0 {
		b = strconv.AppendInt(append(b, `,"base":`...), p.Base, 10)
	}

	if p.Seal != "" {
		b = append(append(append(b, `,"seal":"`...), p.Seal...), '"')
	}

	if p.Sum != (Checksum{}) {
		b = append(p.Sum.appendTo(append(b, `,"sum":"`...)), '"')
	}

	return message.Position{Token: append(b, '}'), Sort: message.SortKey(p.Number())}
}

// Number returns the number of the next record in the partition.
func (p Position) Number() int64 { return p.Base + p.Record }

func ParsePosition(p message.Position) (Position, error) {
	var at Position
	if p.IsZero() {
		return at, nil
	}

	if err := json.Unmarshal(p.Token, &at); err != nil {
		return at, fmt.Errorf("position %q of a file: %w", p.Token, err)
	}

	if n, ok := p.Number(); !ok || n != at.Number() || at.Offset < 0 {
		return at, fmt.Errorf("position %q of a file does not fit its sort key %q", p.Token, p.Sort)
	}

	return at, nil
}

// positioner returns the position after a message of a batch.
type positioner struct {
	file, tail string
	sum        Checksum
	path       string
	lines      *lineFinder // may be nil
}

func (p positioner) After(m *message.Message) message.Position {
	return Position{Offset: m.Next, Record: m.Ordinal + 1, File: p.file, Tail: p.tail, Sum: p.sum}.Encode()
}
