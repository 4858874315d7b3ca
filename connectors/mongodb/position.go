package mongodb

import (
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/checkpoint"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
)

// position is where to read next. Reading begins with the first pass, over all documents in
// the order of their _id. The changes follow.
type position struct {
	// Scanning: the first pass isn't complete. Last is the _id of its last document.
	Scanning bool          `bson:"scanning,omitempty"`
	Last     bson.RawValue `bson:"last,omitempty"`
	// Collated is the collatedKey of Last, if the collection has a collation.
	Collated string `bson:"collated,omitempty"`
	// Views say which state of the documents was read. Changes up to there are skipped.
	Views []view `bson:"views,omitempty"`
	// Interrupted: the first pass took several runs. See mayHaveCopied.
	Interrupted bool `bson:"interrupted,omitempty"`
	// Resume is the server's token of the last change.
	Resume bson.Raw `bson:"resume,omitempty"`
	// Version is that of the last change.
	Version int64 `bson:"version,omitempty"`
	// Mark is the time of the last change that was delivered, also through the first pass.
	Mark bson.Timestamp `bson:"mark,omitempty"`

	// number is the lowest possible number of the next change.
	number int64
}

// view is the state of a range of documents at one time. A long pass needs several, since the
// server keeps an old state for five minutes only.
type view struct {
	// Last is the _id of the last document, and Until its sortKey. The last view has neither, and
	// positions of older versions have only Until.
	Last  bson.RawValue  `bson:"last,omitempty"`
	Until string         `bson:"until,omitempty"`
	At    bson.Timestamp `bson:"at"`
}

// enterView notes the state that the next documents of the first pass are from.
func (p *position) enterView(at bson.Timestamp) {
	views := p.Views
	if at.IsZero() || len(views) > 0 && views[len(views)-1].At.Equal(at) {
		return
	}

	p.Views = slices.Clone(views) // the slice is part of earlier positions
	if p.Last.IsZero() {
		p.Views = nil
	} else if len(views) > 0 {
		last := &p.Views[len(views)-1]
		last.Last, last.Until = p.Last, string(sortKey(nil, p.Last))
	}

	p.Views = append(p.Views, view{At: at})
}

func timeOf(change bson.Raw) bson.Timestamp {
	t, i, _ := change.Lookup("clusterTime").TimestampOK()
	return bson.Timestamp{T: t, I: i}
}

// mayHaveCopied reports whether a change deletes a document that an output may have, although the first
// pass covers the delete. An interrupted run may have written documents after its last stored position.
func (p *position) mayHaveCopied(change bson.Raw) bool {
	return p.Interrupted && change.Lookup("operationType").StringValue() == "delete" && p.covers(change) && timeOf(change).After(p.Views[0].At)
}

// covers reports whether the first pass has read the state after a change.
func (p *position) covers(change bson.Raw) bool {
	if len(p.Views) == 0 {
		return false
	}

	id, at := change.Lookup("documentKey", "_id"), timeOf(change)
	if t, i, ok := change.Lookup(fieldViewTime).TimestampOK(); ok {
		return at.Compare(bson.Timestamp{T: t, I: i}) <= 0
	}

	key := sortKey(nil, id)
	for _, v := range p.Views {
		// Older versions rounded decimals. An earlier view may repeat a change, but never skips one.
		isUnsure := v.Last.IsZero() && id.Type == bson.TypeDecimal128
		if v.Until == "" || string(key) <= v.Until || isUnsure {
			return at.Compare(v.At) <= 0
		}
	}

	return false
}

// fieldViewTime is the field of a change that has the result of viewTime.
const fieldViewTime = "viewTime"

// viewTime returns an expression for the time of the view that a changed document belongs to. Only the
// server can compare ids under a collation.
func (p *position) viewTime() any {
	known := slices.IndexFunc(p.Views, func(v view) bool { return v.Last.IsZero() })
	if known == 0 {
		return p.Views[0].At
	}

	var branches bson.A
	for _, v := range p.Views[:known] {
		branches = append(branches, bson.M{"case": bson.M{"$lte": bson.A{"$documentKey._id", bson.M{"$literal": v.Last}}}, "then": v.At})
	}

	return bson.M{"$switch": bson.M{"branches": branches, "default": p.Views[known].At}}
}

// changeNumber numbers the changes by cluster time. Changes in one transaction share a time, so they
// get consecutive numbers. The numbers follow from the changes alone: a change that is read again has
// the same one.
func changeNumber(at bson.Timestamp) int64 { return int64(at.T)<<31 | int64(at.I) }

func (p *position) encode() message.Position {
	token, err := bson.Marshal(p)
	if err != nil {
		panic(err) // it has only plain types
	}

	if !p.Scanning {
		return message.Position{Token: token, Sort: message.SortKey(p.number)}
	}

	// This sorts before all numbers.
	key := []byte("#")
	if p.Collated != "" {
		key = append(append(key, '~'), p.Collated...) // after all keys that older versions stored
	} else if !p.Last.IsZero() {
		key = sortKey(key, p.Last)
	}

	return message.Position{Token: token, Sort: string(key)}
}

func decodePosition(encoded message.Position) (p position, err error) {
	if err := bson.Unmarshal(encoded.Token, &p); err != nil {
		return p, fmt.Errorf("position %q is not one of MongoDB: %w", encoded.Sort, checkpoint.ErrForeign)
	}

	p.number, _ = encoded.Number()
	return p, nil
}

// CountsRows implements connectors.RowCounter. A resumed first pass reads a newer state, and leaves
// out the changes up to it. An output that skipped these documents would miss the changes.
func (*source) CountsRows(start, _ message.Position) bool {
	p, err := decodePosition(start)
	return err != nil || p.Scanning
}

// batchPositions makes the positions of a batch. For each message it has the _id or the resume
// token that came with it.
type batchPositions struct {
	before position
	next   []int64 // Message.Next
	ends   []int   // in marks
	marks  []byte
	// collated has position.Collated for each mark, or is nil.
	collated []string
	// versions has position.Version for each mark of a change.
	versions []int64

	collection string
	ids        recordname.Keys
}

func (b *batchPositions) add(next int64, kind bson.Type, value []byte) {
	b.marks = append(append(b.marks, byte(kind)), value...)
	b.next, b.ends = append(b.next, next), append(b.ends, len(b.marks))
}

// After implements message.Positioner.
func (b *batchPositions) After(m *message.Message) message.Position {
	i, _ := slices.BinarySearch(b.next, m.Next)
	from := 0
	if i > 0 {
		from = b.ends[i-1]
	}

	p := b.before
	mark := bson.RawValue{Type: bson.Type(b.marks[from]), Value: b.marks[from+1 : b.ends[i]]}
	if p.Scanning {
		p.Last = mark
		if b.collated != nil {
			p.Collated = b.collated[i]
		}
	} else {
		p.Resume, p.number, p.Version = mark.Value, m.Next, b.versions[i]
		at, _ := dial.TimeOfToken(p.Resume)
		p.Mark = dial.Later(p.Mark, at)
	}

	return p.encode()
}
