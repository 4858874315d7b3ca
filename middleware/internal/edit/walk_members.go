package edit

import (
	"math"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

func (w *walker) reach() reach {
	if w.root.fallbacks != nil || w.root.anywhere != nil {
		return needsText
	}

	return needsMembers
}

// applyToMembers is the first level of walk, with an index of its members.
func (w *walker) applyToMembers(object *jsontext.Object, r *record) error {
	marks := w.lookup.marksOf(w)
	w.containers++
	m := match{parent: w.containers}

	for n, k := 0, object.NextMarked(0, marks); k < object.Len(); n, k = n+1, object.NextMarked(k+1, marks) {
		found := w.lookup.find(n, view(object.Name(k)), w.root, r)
		if w.stack = appendPresent(appendPresent(w.stack[:0], found.selection), w.root.any); len(w.stack) == 0 {
			if w.removesOthers {
				object.Remove(k)
			}

			continue
		}

		var dst []byte
		dst, m.head = object.Draft(k)
		m.value, m.column = object.Value(k), found.column

		switch dst, result, err := w.edit(dst, r, m, w.stack, 0); {
		case err != nil:
			return err
		case result == removed:
			object.Remove(k)
		default:
			object.Replace(k, dst)
		}
	}

	return nil
}

// memberLookup saves a walker the maps for top-level names, since most records have the same ones in the same order.
type memberLookup struct {
	marks  uint32
	recent []foundName
}

type foundName struct {
	name      []byte
	plan      *plan
	selection *selection
	column    *message.Column
}

// marksOf returns the marks of the members that the walker may change.
func (l *memberLookup) marksOf(w *walker) uint32 {
	switch {
	case l.marks != 0:
	case w.removesOthers || w.root.any != nil:
		l.marks = math.MaxUint32
	default:
		for name := range w.root.byName {
			l.marks |= jsontext.Mark(name)
		}
	}

	return l.marks
}

// find looks up the nth marked member of a record. The result is valid until the next call.
func (l *memberLookup) find(n int, name string, root *selection, r *record) *foundName {
	const maxRecent, maxName = 32, 256
	if n = min(n, maxRecent); n == len(l.recent) {
		l.recent = append(l.recent, foundName{})
	}

	found := &l.recent[n]
	if found.plan != r.plan || string(found.name) != name {
		found.selection, found.column, found.plan = root.byName[name], r.columnIn(level{}, name), nil
		if len(name) <= maxName {
			found.name, found.plan = append(found.name[:0], name...), r.plan
		}
	}

	return found
}
