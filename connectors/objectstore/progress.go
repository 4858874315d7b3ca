package objectstore

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/message"
)

const (
	// maxRecent bounds the ids in a position. A checkpoint record holds up to three positions.
	maxRecent = 1024
	// keptRecent is how many of the newest objects a sweep leaves among the recent ones.
	keptRecent = maxRecent / 2
)

// progress says which objects a partition has read, in a bounded size.
//
// Keys arrive in any order, so a last key is not enough. Modification times are nearly in order, but an
// upload may get the time of its beginning. So progress lists the ids of recent objects. All objects up
// to the time floor are old, and count as read. A sketch of those that really were read finds the
// exceptions.
//
// When there are too many recent objects, a sweep raises the floor to the time ceiling. It passes
// through the keys in order, and makes each object up to that time old, after reading it if necessary.
type progress struct {
	floor, ceiling int64  // equal if there is no sweep
	cursor         string // the last key of the sweep, or of a restore
	old            sketch
	recent         []uint64 // sorted
}

func (p *progress) isSweeping() bool { return p.ceiling > p.floor }

func (p *progress) isOld(o blob.Object) bool {
	return o.Modified <= p.floor || o.Modified <= p.ceiling && !o.IsAfter(p.cursor)
}

func (p *progress) isRecent(id uint64) bool {
	_, found := slices.BinarySearch(p.recent, id)
	return found
}

// markRead notes that an object was read. It makes a recent object old if a sweep includes it.
func (p *progress) markRead(o blob.Object) {
	id := o.ID()
	i, isRecent := slices.BinarySearch(p.recent, id)
	if o.Modified > p.ceiling {
		if !isRecent {
			p.recent = slices.Insert(p.recent, i, id)
		}

		return
	}

	if isRecent {
		p.recent = slices.Delete(p.recent, i, i+1)
	}

	if !p.isOld(o) {
		p.cursor = o.Key
	}

	p.old.add(id, 1)
}

func (p *progress) endSweep() { p.floor, p.cursor = p.ceiling, "" }

// token is the stored form of a position. Its sort key is the number of the next record.
type token struct {
	// Key is an object that was read in part, or "". Offset and Record are the place in it.
	Key     string `json:"key,omitempty"`
	Version string `json:"version,omitempty"`
	Offset  int64  `json:"offset,omitempty"`
	Record  int64  `json:"record,omitempty"`

	Floor   int64  `json:"floor,omitempty"`
	Ceiling int64  `json:"ceiling,omitempty"`
	Cursor  string `json:"cursor,omitempty"`
	Recent  []byte `json:"recent,omitempty"`
	Old     []byte `json:"old,omitempty"`
}

// toToken returns the position between two objects.
func (p *progress) toToken() token {
	recent := make([]byte, 0, 8*len(p.recent))
	for _, id := range p.recent {
		recent = binary.BigEndian.AppendUint64(recent, id)
	}

	return token{Floor: p.floor, Ceiling: p.ceiling, Cursor: p.cursor, Recent: recent, Old: p.old.encode()}
}

func (t token) toPosition(number int64) message.Position {
	text, _ := json.Marshal(t) // it has only texts and numbers
	return message.Position{Token: text, Sort: message.SortKey(number)}
}

// parsePosition returns the parts of a position that is not zero.
func parsePosition(position message.Position) (t token, p progress, number int64, err error) {
	if err := json.Unmarshal(position.Token, &t); err != nil {
		return t, p, 0, fmt.Errorf("the position is not that of object_store: %w", err)
	}

	p = progress{floor: t.Floor, ceiling: t.Ceiling, cursor: t.Cursor}
	for rest := t.Recent; len(rest) >= 8; rest = rest[8:] {
		p.recent = append(p.recent, binary.BigEndian.Uint64(rest))
	}

	if p.old, err = decodeSketch(t.Old); err != nil {
		return t, p, 0, fmt.Errorf("the position is damaged: it has %w", err)
	}

	number, ok := position.Number()
	if !ok || t.Offset < 0 || t.Record < 0 || t.Record > number || t.Ceiling < t.Floor || len(t.Recent)%8 != 0 || !slices.IsSorted(p.recent) {
		return t, p, 0, errors.New("the position is damaged: its values contradict each other")
	}

	return t, p, number, nil
}

// objectPositions makes the positions inside an object.
type objectPositions struct {
	token token // with Key and Version
	first int64 // the number of the object's first record
	name  string
}

// After implements message.Positioner.
func (p *objectPositions) After(m *message.Message) message.Position {
	return p.at(m.Next, m.Ordinal+1-p.first)
}

func (p *objectPositions) at(offset, record int64) message.Position {
	t := p.token
	t.Offset, t.Record = offset, record
	return t.toPosition(p.first + record)
}
