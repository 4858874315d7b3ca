package edit

import (
	"errors"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// target is a field that a step writes.
type target struct {
	text         string
	nested, flat path
}

func newTarget(text string) target {
	return target{text: text, nested: parsePath(text), flat: path{named(text)}}
}

// pathIn prefers a top-level field with the text as its name, see selectFields.
func (t *target) pathIn(payload []byte) path {
	if len(t.nested) > 1 && memberOf(payload, t.text) != nil {
		return t.flat
	}

	return t.nested
}

func (t *target) touches(name string) bool {
	return t.nested[0].isAny || t.nested[0].name == name || t.text == name
}

// putter writes values into payloads, and creates the objects around them.
type putter struct {
	overwrites bool
	gauge      *gauge // may be nil

	value, name, payload []byte
}

var (
	errExists    = errors.New("exists already (drop or rename it first)")
	errNoParent  = errors.New("can't be set, because a field on its path is not an object")
	errNoElement = errors.New("can't be set, because a list on its path is too short")
	emptyObject  = []byte("{}")
)

// put sets a field of the payload in dst[start:]. A new field comes last in its object.
func (p *putter) put(dst []byte, start int, to *target, value []byte) ([]byte, error) {
	p.value, p.payload = value, append(p.payload[:0], dst[start:]...)

	dst, err := p.appendValue(dst[:start], p.payload, to.pathIn(p.payload), 0)
	if p.gauge.noteTarget(to); err != nil {
		return dst, jsonfield.Error(to.text, err.Error())
	}

	return dst, nil
}

// appendValue appends old with the value at a path in it. old is nil if it doesn't exist.
func (p *putter) appendValue(dst, old []byte, to path, depth int) ([]byte, error) {
	switch {
	case len(to) == 0 && old != nil && !p.overwrites:
		return dst, errExists
	case len(to) == 0 && p.gauge.leavesOut(dst, p.value[1:]):
		return append(dst, '0'), nil
	case len(to) == 0:
		return append(dst, p.value...), nil
	case old != nil && isNull(old) && to.hasAny():
		return append(dst, old...), nil
	case old == nil || isNull(old):
		old = emptyObject
	case !isContainer(old) || depth == maxDepth:
		return dst, errNoParent
	}

	return p.appendContainer(dst, old, to, depth+1)
}

func (p *putter) appendContainer(dst, old []byte, to path, depth int) (_ []byte, err error) {
	members, isObject := membersOf(old)
	next, rest, copied := to[0], to[1:], 0
	if !isObject && next.index < 0 && !next.isAny { // a name applies to each element
		next.isAny, rest = true, to
	}

	for index := 0; members.Next(); index++ {
		if next.isAny || isObject && string(unescape(&p.name, members.Name)) == next.name || !isObject && index == next.index {
			start, end := members.Span()
			if dst, err = p.appendValue(append(dst, old[copied:start]...), members.Value, rest, depth); err != nil {
				return dst, err
			}

			copied = end
		}
	}

	switch {
	case copied > 0 || next.isAny || rest.hasAny():
		return append(dst, old[copied:]...), nil
	case !isObject:
		return dst, errNoElement
	}

	dst = append(append(appendComma(append(dst, old[:len(old)-1]...)), next.quoted...), ':')
	dst, err = p.appendValue(dst, nil, rest, depth)

	return append(dst, '}'), err
}

// appendComma prepares an open object for another member.
func appendComma(object []byte) []byte {
	for jsontext.IsSpace(object[len(object)-1]) {
		object = object[:len(object)-1]
	}

	if object[len(object)-1] == '{' {
		return object
	}

	return append(object, ',')
}
