package script

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"go.starlark.net/starlark"
)

// dict replaces that of the library, for which 1 and 1.0 would be different keys. It is also a JSON object:
// a field is decoded when the script first reads it, and keeps its text until it changes.
type dict struct {
	meter   *meter // nil once it is frozen
	entries []entry
	index   map[keyText]int // nil while a search of the entries is faster
	removed int

	source    string // the JSON that it was read from, if any
	isChanged bool
	payloadOf *message // as it was when the payload was decoded; nil unless its fields have types
}

// keyText is the same for equal keys.
type keyText struct {
	text    string
	isOther bool // the key is not a text
}

type entry struct {
	id         keyText
	key, value starlark.Value // nil until they are needed
	// The JSON that the entry was read from.
	sourceName, sourceValue string
	isRemoved               bool
}

const (
	maxSearchedEntries = 16
	maxTupleKeyBytes   = 64 << 10
)

func (d *dict) Type() string          { return "dict" }
func (d *dict) Len() int              { return len(d.entries) - d.removed }
func (d *dict) Truth() starlark.Bool  { return d.Len() > 0 }
func (d *dict) Hash() (uint32, error) { return 0, errors.ErrUnsupported }

// String may be called only after measure, which finds cycles and decodes all fields.
func (d *dict) String() string {
	text := []byte{'{'}
	for _, item := range d.Items() {
		if len(text) > 1 {
			text = append(text, ", "...)
		}

		text = fmt.Appendf(text, "%s: %s", item[0], item[1])
	}

	return string(append(text, '}'))
}

// Freeze may be called only after measure.
func (d *dict) Freeze() {
	if d.meter == nil {
		return
	}

	items := d.Items()
	d.meter, d.removed = nil, 0
	d.entries = slices.DeleteFunc(d.entries, func(e entry) bool { return e.isRemoved })
	d.buildIndex()

	for _, item := range items {
		item.Freeze()
	}
}

// Items implements starlark.IterableMapping for a call with **, which gets a copy whose fields are decoded.
func (d *dict) Items() (items []starlark.Tuple) {
	_ = d.each(func(key, value starlark.Value) error {
		items = append(items, starlark.Tuple{key, value})
		return nil
	})

	return items
}

func keyTextOf(key starlark.Value) (keyText, error) {
	switch key := key.(type) {
	case starlark.String:
		return keyText{text: string(key)}, nil
	case starlark.NoneType, starlark.Bool, starlark.Int:
		return keyText{key.String(), true}, nil
	case *number:
		value, err := key.decimal()
		return keyText{value.String(), true}, err
	case starlark.Tuple:
		text := []byte{'('}
		for _, item := range key {
			if _, isTuple := item.(starlark.Tuple); isTuple {
				return keyText{}, errors.New("a key can't have a tuple inside a tuple")
			}

			part, err := keyTextOf(item)
			if err != nil || len(text)+len(part.text) > maxTupleKeyBytes {
				return part, cmp.Or(err, fmt.Errorf("a tuple of more than %d KiB can't be a key", maxTupleKeyBytes>>10))
			}

			text = strconv.AppendQuote(strconv.AppendBool(text, part.isOther), part.text)
		}

		return keyText{string(text), true}, nil
	}

	return keyText{}, fmt.Errorf("a key %w", wrongType("a text, a number or a tuple", key))
}

// find returns the place of a key, or -1.
func (d *dict) find(key starlark.Value) (at int, id keyText, err error) {
	if id, err = keyTextOf(key); err == nil && d.meter != nil {
		err = d.meter.work(len(id.text) / bytesPerStep)
	}

	if err != nil {
		return -1, id, err
	}

	return d.place(id), id, nil
}

func (d *dict) place(id keyText) int {
	if d.index == nil {
		for i := range d.entries {
			if d.entries[i].id == id && !d.entries[i].isRemoved {
				return i
			}
		}
	} else if at, ok := d.index[id]; ok {
		return at
	}

	return -1
}

func (d *dict) buildIndex() {
	if d.index = nil; len(d.entries) > maxSearchedEntries {
		d.index = make(map[keyText]int, len(d.entries))
		for i := range d.entries {
			if !d.entries[i].isRemoved {
				d.index[d.entries[i].id] = i
			}
		}
	}
}

func (d *dict) add(e entry) error {
	size := fieldBytes
	if e.id.isOther {
		size += len(e.id.text)
	}

	if err := d.meter.allocate(1, size); err != nil {
		return err
	}

	if d.entries = append(d.entries, e); d.index == nil {
		d.buildIndex()
	} else {
		d.index[e.id] = len(d.entries) - 1
	}

	return nil
}

func (d *dict) keyAt(at int) starlark.Value {
	e := &d.entries[at]
	if e.key == nil {
		e.key = starlark.String(e.id.text)
	}

	return e.key
}

func (d *dict) valueAt(at int) (starlark.Value, error) {
	e := &d.entries[at]
	if e.value == nil {
		value, err := d.meter.decode(e.sourceValue)
		if err == nil && d.payloadOf != nil {
			value, err = d.meter.withType(value, e.sourceValue, d.payloadOf.columnOf(e.id.text))
		}

		if err != nil {
			return nil, err
		}

		e.value = value
	}

	return e.value, nil
}

// lookUp returns nil if the key is missing.
func (d *dict) lookUp(key starlark.Value) (starlark.Value, error) {
	at, _, err := d.find(key)
	if at < 0 {
		return nil, err
	}

	return d.valueAt(at)
}

// Get implements starlark.Mapping for x[key].
func (d *dict) Get(key starlark.Value) (value starlark.Value, isFound bool, err error) {
	if value, err = d.lookUp(key); value == nil && err == nil {
		err = missingKey(key)
	}

	return value, value != nil, err
}

func missingKey(key starlark.Value) error {
	return fmt.Errorf("the dict has no key %s (if it may be missing, use .get(key) or .pop(key, None))", shorten(key.String(), 100))
}

// SetKey implements starlark.HasSetKey.
func (d *dict) SetKey(key, value starlark.Value) error {
	if d.meter == nil {
		return errFrozen
	}

	at, id, err := d.find(key)
	if err != nil {
		return err
	}

	if at < 0 {
		d.isChanged = true
		return d.add(entry{id: id, key: key, value: value})
	}

	d.entries[at].value = value

	return nil
}

// removeAt leaves a gap, so that a loop over the dict may remove keys.
func (d *dict) removeAt(at int) error {
	if d.meter == nil {
		return errFrozen
	}

	delete(d.index, d.entries[at].id)
	d.entries[at], d.isChanged = entry{isRemoved: true}, true
	d.removed++

	return nil
}

// skipGaps returns the first place with an entry from at on, or the end.
func (d *dict) skipGaps(at int) int {
	for ; at < len(d.entries) && d.entries[at].isRemoved; at++ {
		_ = d.meter.work(1) // the next check of the thread reports the limit
	}

	return at
}

func (d *dict) each(visit func(key, value starlark.Value) error) error {
	for at, end := d.skipGaps(0), len(d.entries); at < end; at = d.skipGaps(at + 1) {
		value, err := d.valueAt(at)
		if err != nil {
			return err
		}

		if err := visit(d.keyAt(at), value); err != nil {
			return err
		}
	}

	return nil
}

// update adds the entries of a dict, or a list of pairs.
func (d *dict) update(from starlark.Value) error {
	if d.meter == nil {
		return errFrozen
	}

	if other, ok := from.(*dict); ok {
		return cmp.Or(d.meter.work(other.Len()), other.each(func(key, value starlark.Value) error {
			err := d.SetKey(key, value)
			if id, _ := keyTextOf(key); err == nil && other.source != "" && d.source == "" { // a copy keeps its spelling
				from, to := &other.entries[other.place(id)], &d.entries[d.place(id)]
				to.sourceName, to.sourceValue = from.sourceName, from.sourceValue
			}

			return err
		}))
	}

	pairs, err := d.meter.items(from)
	if err != nil {
		return err
	}

	for _, item := range pairs {
		pair, ok := item.(starlark.Indexable)
		if !ok || pair.Len() != 2 || pair.Type() == "string" {
			return wrongType("pairs of a key and a value", item)
		}

		if err := d.SetKey(pair.Index(0), pair.Index(1)); err != nil {
			return err
		}
	}

	return nil
}

// Iterate implements starlark.Iterable. It doesn't visit keys that are added meanwhile.
func (d *dict) Iterate() starlark.Iterator { return &keyIterator{dict: d, end: len(d.entries)} }

type keyIterator struct {
	dict    *dict
	at, end int
}

func (i *keyIterator) Done() {}

func (i *keyIterator) Next(key *starlark.Value) bool {
	if i.at = i.dict.skipGaps(i.at); i.at >= i.end {
		return false
	}

	*key = i.dict.keyAt(i.at)
	i.at++

	return true
}
