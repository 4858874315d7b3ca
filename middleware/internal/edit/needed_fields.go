package edit

import (
	"bytes"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// NeededFields implements route.FieldNeeder.
func (c *FieldList) NeededFields() []route.NeededField {
	if c.OnMissing == "ignore" {
		return nil
	}

	//advice:none the setting only ends a warning, and every record passes
	return neededPaths(c.Fields, "set `on_missing: ignore`")
}

// NeededFields implements route.FieldNeeder.
func (c *SearchList) NeededFields() []route.NeededField {
	fields := c.FieldList.NeededFields()
	for k, field := range fields {
		if root := searchFields([]string{field.Name}); root.anywhere != nil {
			fields[k].IsIn = func(b *message.Batch, i int) bool { return root.anywhere.occursIn(b.Payload(i)) || field.IsIn(b, i) }
		}
	}

	return fields
}

func (c *renameConfig) NeededFields() []route.NeededField      { return neededKeys(c.Names) }
func (c *castConfig) NeededFields() []route.NeededField        { return neededKeys(c.Types) }
func (c *setConfig) NeededFields() []route.NeededField         { return neededBySources(c.sources...) }
func (c *setMetadataConfig) NeededFields() []route.NeededField { return neededBySources(c.sources...) }
func (c *setKeyConfig) NeededFields() []route.NeededField      { return neededBySources(c.source) }

func (c *setTombstoneConfig) NeededFields() []route.NeededField {
	return route.NeededByExpression(c.Expression)
}

func neededBySources(sources ...source) (fields []route.NeededField) {
	for _, s := range sources {
		fields = append(append(fields, s.template.NeededFields()...), route.NeededByExpression(s.expressionText)...)
	}

	return fields
}

// neededKeys is for steps without on_missing. As in a transform, $.city is optional.
func neededKeys(mapping route.Ordered) []route.NeededField {
	fields := slices.DeleteFunc(keysOf(mapping), func(field string) bool { return strings.HasPrefix(field, "$.") })
	return neededPaths(fields, "write `$.` before it")
}

func neededPaths(fields []string, ifOptional string) []route.NeededField {
	return lists.Map(fields, func(field string) route.NeededField {
		root, lastName := selectFields([]string{field}), []byte(nil)
		if last := parsePath(field).last(); last.index < 0 && root.fallbacks == nil {
			lastName = []byte(last.name)
		}

		return route.NeededField{Name: field, IfOptional: ifOptional, IsIn: func(b *message.Batch, i int) bool {
			payload := b.Payload(i)
			mayHaveIt := bytes.Contains(payload, lastName) || bytes.IndexByte(payload, '\\') >= 0

			occurs := func(s *selection) bool { return s.occursIn(bytes.TrimSpace(payload), 0) }

			return mayHaveIt && (occurs(root) || root.fallbacks != nil && occurs(root.fallbacks[0].then))
		}}
	})
}

// occursIn reports whether a walker would find a selected field in a value.
func (s *selection) occursIn(value []byte, depth int) bool {
	if s.rule != noRule || len(value) == 0 || !isContainer(value) || depth == maxDepth {
		return s.rule != noRule
	}

	var name []byte
	var room [3]*selection
	members, isObject := membersOf(value)

	for index := 0; members.Next(); index++ {
		var inner []*selection
		if isObject {
			inner = appendMember(room[:0], []*selection{s}, view(unescape(&name, members.Name)))
		} else {
			inner = appendElement(room[:0], []*selection{s}, index)
		}

		for _, next := range inner {
			if next.occursIn(members.Value, depth+1) {
				return true
			}
		}
	}

	return false
}
