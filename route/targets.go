package route

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// TargetFingerprint is a hash of where the endpoint writes. It stays the same if the endpoint is tuned:
// it covers only the keys with free text, such as url and table, without secrets and the parameters of URLs.
func (e *Endpoint) TargetFingerprint() string {
	text := e.Type
	config := reflect.Indirect(reflect.ValueOf(e.Config))
	if config.Kind() != reflect.Struct {
		return shortHash(text + e.masked())
	}

	for _, field := range reflect.VisibleFields(config.Type()) {
		name, tag := field.Tag.Get("yaml"), field.Tag
		if field.Type.Kind() != reflect.String || name == "" || tag.Get("enum") != "" || tag.Get("secret") != "" || holdsSecret(field.Type) {
			continue
		}

		field, err := config.FieldByIndexErr(field.Index)
		if err != nil || field.String() == "" {
			continue
		}

		value := field.String()
		if written, ok := e.textWithReferences(name); ok {
			value = written
		}

		if strings.Contains(value, "://") {
			value, _, _ = strings.Cut(MaskURL(value), "?")
		}

		text += fmt.Sprintf("\n%s=%s", name, value)
	}

	return shortHash(text)
}

// IsOrdered reports whether the leg shares a table with another one, and one of them changes rows.
func (l OutputLeg) IsOrdered(spec *Spec, types Types) bool {
	own := l.capabilities(types)
	return own.Rows != "" && slices.ContainsFunc(spec.Outputs(), func(leg OutputLeg) bool {
		other := leg.capabilities(types)
		return leg.Endpoint != l.Endpoint && (own.Updates || other.Updates) && (includesRows(own.Rows, other.Rows) || includesRows(other.Rows, own.Rows))
	})
}

// includesRows compares two values of SinkCapabilities.Rows. A table without a schema may be in any.
func includesRows(rows, other string) bool {
	return rows == other || strings.HasSuffix(rows, "/") && strings.HasPrefix(other, rows)
}

func (l OutputLeg) capabilities(types Types) SinkCapabilities {
	if t, ok := types.Endpoint(l.Endpoint.Type); ok && t.Sink != nil {
		return t.Sink(l.Endpoint.Config)
	}

	return SinkCapabilities{}
}
