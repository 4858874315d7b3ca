package middleware

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/route"
)

// These middlewares know which values they leave alone. So a key from the record keeps its guarantee
// after them, even if other fields vary.
var (
	_ route.KeyTracer = (*IDConfig)(nil)
	_ route.KeyTracer = (*TransformConfig)(nil)
	_ route.KeyTracer = (*LookupConfig)(nil)
	_ route.KeyTracer = (*AggregateConfig)(nil)
	_ route.KeyTracer = (*DeduplicationConfig)(nil)
	_ route.KeyTracer = (*CompressionConfig)(nil)
	_ route.KeyTracer = (*EncryptionConfig)(nil)
)

// TraceKey implements route.KeyTracer.
func (c *IDConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	if part.Namespace == "message" || part.Namespace == "metadata" && part.Name == route.IDKey {
		return route.KeyPartsOf(c.template.Tokens()), true
	}

	return []route.KeyPart{part}, true
}

// TraceKey implements route.KeyTracer.
func (*DeduplicationConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	return []route.KeyPart{part}, true
}

// TraceKey implements route.KeyTracer.
func (*CompressionConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	if part.Namespace == "payload" {
		part = route.WholePayload()
	}

	return []route.KeyPart{part}, true
}

// TraceKey implements route.KeyTracer. A payload that is encrypted again has another nonce.
func (c *EncryptionConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	if part.Namespace == "payload" {
		return []route.KeyPart{route.WholePayload()}, c.side == route.Input
	}

	return []route.KeyPart{part}, true
}

// TraceKey implements route.KeyTracer.
func (c *LookupConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	isAnswer := slices.ContainsFunc(c.entries, func(e *LookupEntry) bool { return overlaps(e.path, part) })
	return []route.KeyPart{part}, !isAnswer && !isMetadataUnder("lookup.", part)
}

// TraceKey implements route.KeyTracer.
func (c *AggregateConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	isResult := slices.ContainsFunc(c.entries, func(e *AggregateEntry) bool { return overlaps(e.compiled.Path, part) })
	return []route.KeyPart{part}, !isResult && !isMetadataUnder("mqb.aggregate.", part)
}

// overlaps reports whether writing to a path of the payload may change a part of a key.
func overlaps(path []string, part route.KeyPart) bool {
	return part.Namespace == "payload" && (len(path) == 0 || part.Name == "" || changes.SameName(path[0], part.Name))
}

func isMetadataUnder(prefix string, part route.KeyPart) bool {
	return part.Namespace == "metadata" && strings.HasPrefix(part.Name, prefix)
}

// TraceKey implements route.KeyTracer. The schema doesn't count, since it moves no value to another field.
func (c *TransformConfig) TraceKey(part route.KeyPart) (from []route.KeyPart, ok bool) {
	from = []route.KeyPart{part}
	if part.Namespace != "payload" {
		return from, true
	}

	if c.expression != nil {
		if from, ok = traceExpression(c.expression, part.Name); !ok {
			return nil, false
		}
	}

	if len(c.Mapping) == 0 {
		return from, true
	}

	var mapped []route.KeyPart
	for _, part := range from {
		if part.Namespace != "payload" {
			mapped = append(mapped, part)
			continue
		}

		for _, entry := range c.Mapping {
			if overlaps(strings.Split(strings.TrimPrefix(entry.Key, "$."), "."), part) {
				mapped = append(mapped, traceMapped(entry.Value)...)
			}
		}
	}

	return mapped, true
}

func traceExpression(expression *route.Expression, field string) (from []route.KeyPart, ok bool) {
	origin := expression.Origin(field)
	for _, name := range origin.Fields {
		from = append(from, route.KeyPart{Namespace: "payload", Name: name})
	}

	for _, name := range origin.Metadata {
		from = append(from, route.KeyPart{Namespace: "metadata", Name: name})
	}

	if origin.ReadsAll {
		from = append(from, route.WholePayload())
	}

	return from, !origin.Varies
}

// traceMapped returns what a value of mapping may read. It takes each text for a path or a template, which
// at worst adds a field that isn't read.
func traceMapped(value any) (from []route.KeyPart) {
	switch value := value.(type) {
	case route.Ordered:
		for _, entry := range value {
			from = append(from, traceMapped(entry.Value)...)
		}
	case []any:
		for _, item := range value {
			from = append(from, traceMapped(item)...)
		}
	case string:
		compile := route.CompilePath
		if strings.Contains(value, "${") {
			compile = route.CompileTemplate
		}

		if template, err := compile(value); err == nil {
			from = route.KeyPartsOf(template.Tokens())
		}
	}

	return from
}
