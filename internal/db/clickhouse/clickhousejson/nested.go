package clickhousejson

import (
	"bytes"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// appendNested appends the JSON of a map or a tuple. Numbers for its dates and timestamps get the rules of a
// column, since the server would move milliseconds to the end of the type's range.
func (e *Encoder) appendNested(dst, text []byte, from, to *message.Column) ([]byte, error) {
	parts, isKnown := e.moments[to.Native]
	if !isKnown {
		if e.moments == nil {
			e.moments = map[string]*clickhouse.MomentParts{}
		}

		parts = clickhouse.FindMoments(to.Native)
		e.moments[to.Native] = parts
	}

	if parts == nil || hasUnits(from) { // checkUnits has judged those
		return append(dst, text...), nil
	}

	return e.appendPart(dst, bytes.TrimSpace(text), parts)
}

func hasUnits(column *message.Column) bool {
	if column == nil {
		return false
	}

	found := column.HasUnit() || hasUnits(column.Element)
	if nested := column.Nested; nested != nil {
		found = found || hasUnits(nested.Element)
		for i := range nested.Fields {
			found = found || hasUnits(&nested.Fields[i])
		}
	}

	return found
}

func (e *Encoder) appendPart(dst, text []byte, part *clickhouse.MomentParts) (_ []byte, err error) {
	switch {
	case part != nil && part.Column != nil && jsontext.IsNumber(text):
		var number colconv.Value
		if number, err = e.Read(text, nil); err != nil {
			return dst, err
		}

		return e.appendSinceEpoch(dst, number, part.Column)
	case part == nil, text[0] != '{' && text[0] != '[':
		return append(dst, text...), nil
	}

	members, isObject := jsontext.NewMembers(text)
	if !isObject {
		members, _ = jsontext.NewElements(text)
	}

	dst = append(dst, text[0])
	for n := 0; err == nil && members.Next(); n++ {
		if n > 0 {
			dst = append(dst, ',')
		}

		if isObject {
			dst = append(append(append(dst, '"'), members.Name...), '"', ':')
		}

		dst, err = e.appendPart(dst, members.Value, part.Part(members.Name, n))
	}

	return append(dst, text[len(text)-1]), err
}
