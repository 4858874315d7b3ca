package jsonfield

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Path is where a step puts its result: the names of nested objects in the
// payload. An empty path is the whole payload.
type Path []string

// ParsePath reads customer.tier, or $ for the whole payload.
func ParsePath(text string) (Path, error) {
	path, err := fieldpath.Dots(text)
	if err != nil {
		return nil, errors.New(`must be the path of a field, such as customer or features.user, or "$" for the whole payload`)
	}

	return path.Names(), nil
}

func (p Path) String() string { return strings.Join(p, ".") }

// Put appends the JSON object src to dst, with value at the path. It creates missing
// objects. After an error, dst is unchanged.
func (p Path) Put(dst, src, value []byte) ([]byte, error) {
	if len(p) == 0 {
		return append(dst, value...), nil
	}

	if _, problem := jsontext.Check(src); problem != jsontext.OK || src[jsontext.SkipSpace(src, 0)] != '{' {
		return dst, NotAnObject(src)
	}

	mark := len(dst)
	out, err := p.putMember(dst, bytes.TrimSpace(src), value)
	if err != nil {
		return dst[:mark], err
	}

	return jsontext.AppendCompact(out[:mark], out[mark:]), nil
}

// putMember is Put for a valid object without white space around it.
func (p Path) putMember(dst, object, value []byte) ([]byte, error) {
	start, end := jsontext.FindMember(object, p[0])
	if end == 0 {
		dst = append(dst, object[:len(object)-1]...)
		if object[jsontext.SkipSpace(object, 1)] != '}' {
			dst = append(dst, ',')
		}

		return append(p.appendNew(dst, value), '}'), nil
	}

	old := object[start:end]
	dst = append(dst, object[:start]...)
	switch {
	case len(p) == 1:
		dst = append(dst, value...)
	case old[0] == '{':
		var err error
		if dst, err = p[1:].putMember(dst, old, value); err != nil {
			return dst, err
		}

	default:
		return dst, fmt.Errorf("%s is %s, not an object, so it can't contain %s", p[0], Describe(old), p[1])
	}

	return append(dst, object[end:]...), nil
}

// appendNew appends a member, with the objects that the path needs.
func (p Path) appendNew(dst, value []byte) []byte {
	for i, name := range p {
		if i > 0 {
			dst = append(dst, '{')
		}

		dst = append(jsontext.AppendString(dst, []byte(name)), ':')
	}

	dst = append(dst, value...)
	for range len(p) - 1 {
		dst = append(dst, '}')
	}

	return dst
}
