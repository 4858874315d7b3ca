package clickhouse

import (
	"bytes"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// splitPayload sets e.layout to the top-level fields of a payload, with their values. It returns false
// unless the payload is a valid JSON object.
func (e *rowEncoder) splitPayload(payload []byte) bool {
	if e.matchLayout(payload) {
		return true
	}

	members, isObject := jsontext.NewMembers(payload)
	if !isObject || !jsontext.Valid(payload) {
		return false
	}

	place := 0
	for ; members.Next(); place++ {
		if place == len(e.layout) || e.layout[place].name != string(members.Name) {
			e.layout = append(e.layout[:place], e.routeField(members.Name))
		}

		e.layout[place].value = members.Value
	}

	e.layout = e.layout[:place]
	return true
}

// matchLayout is splitPayload in one pass, for a payload with the names of the previous one.
func (e *rowEncoder) matchLayout(payload []byte) bool {
	at, separator := 0, byte('{')
	for i := range e.layout {
		if at == len(payload) || payload[at] != separator {
			return false
		}

		to := &e.layout[i]
		if at = jsontext.SkipSpace(payload, at+1); !bytes.HasPrefix(payload[at:], to.key) {
			return false
		}

		at = jsontext.SkipSpace(payload, at+len(to.key))
		end, problem := jsontext.Skip(payload, at)
		if problem != jsontext.OK || mayBeTooDeep(payload[at:end]) {
			return false
		}

		to.value, at, separator = payload[at:end:end], end, ','
	}

	return at > 0 && string(payload[at:]) == "}"
}

// mayBeTooDeep reports whether the object around a valid value may exceed the limit of levels.
func mayBeTooDeep(value []byte) bool {
	return len(value) >= 2*jsontext.MaxDepth && bytes.Count(value, []byte("["))+bytes.Count(value, []byte("{")) >= jsontext.MaxDepth
}
