package colconv

import (
	"bytes"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

const escapedNUL = `\u0000`

// HasRefusedNUL reports whether a column of PostgreSQL refuses the value for the character NUL.
func (v Value) HasRefusedNUL(to *message.Column) bool {
	if to.Native == "jsonb" {
		return hasEscapedNUL(v.spelled)
	}

	return to.Type != message.TypeBytes && v.isText() && bytes.IndexByte(v.Text, 0) >= 0
}

// ReplaceNUL puts a text in the place of each NUL that HasRefusedNUL finds. It returns false if two members of a JSON
// object then have one name, since the server would keep only one of them.
func (c *Converter) ReplaceNUL(v Value, to *message.Column, with string) (_ Value, ok bool) {
	isJSON := to.Native == "jsonb"
	c.replaced = c.replaced[:0]
	for rest := v.spelled; len(rest) > 0; {
		switch {
		case rest[0] == 0:
			c.replaced, rest = append(c.replaced, with...), rest[1:]
		case !isJSON || rest[0] != '\\' || len(rest) == 1:
			c.replaced, rest = append(c.replaced, rest[0]), rest[1:]
		case bytes.HasPrefix(rest, []byte(escapedNUL)):
			c.replaced, rest = append(c.replaced, with...), rest[len(escapedNUL):]
		default:
			c.replaced, rest = append(c.replaced, rest[:2]...), rest[2:]
		}
	}

	v = v.as(v.Type, c.replaced)
	v.spelled = v.Text
	return v, !isJSON || !jsontext.Valid(v.Text) || !repeatsName(bytes.TrimSpace(v.Text))
}

// repeatsName takes valid JSON without space around it.
func repeatsName(text []byte) bool {
	switch text[0] {
	case '[':
		for elements, _ := jsontext.NewElements(text); elements.Next(); {
			if repeatsName(elements.Value) {
				return true
			}
		}
	case '{':
		isTaken := map[string]bool{}
		for members, _ := jsontext.NewMembers(text); members.Next(); {
			name := string(jsontext.AppendUnescaped(nil, members.Name))
			if isTaken[name] || repeatsName(members.Value) {
				return true
			}

			isTaken[name] = true
		}
	}

	return false
}
