package route

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// minSharedKeys is the size from which a repeated mapping is described once. Smaller ones are
// easier to read in place.
const minSharedKeys = 6

// sharedMappings has the large mappings that several types take, such as tls, each with its key.
// configuration.md describes them, and the other pages link to it.
type sharedMappings map[reflect.Type]string

func findSharedMappings(types Types) sharedMappings {
	var configs []any
	for _, name := range types.EndpointNames() {
		endpoint, _ := types.Endpoint(name)
		configs = append(configs, endpoint.NewConfig())
	}

	for _, name := range types.MiddlewareNames() {
		middleware, _ := types.Middleware(name)
		configs = append(configs, middleware.NewConfig())
	}

	shared, seen := sharedMappings{}, map[reflect.Type]bool{}
	for _, config := range configs {
		for _, f := range nestedFields(reflect.TypeOf(config)) {
			mapping := indirect(f.typ)
			// The key becomes a heading, so it can stand for one mapping only.
			if seen[mapping] && countKeys(mapping) >= minSharedKeys && !slices.Contains(shared.keys(), f.name) {
				shared[mapping] = f.name
			}

			seen[mapping] = true
		}
	}

	return shared
}

func (s sharedMappings) keys() []string { return slices.Sorted(maps.Values(s)) }

// split returns the key of the shared mapping that a mapping is or embeds, and its other fields.
func (s sharedMappings) split(mapping reflect.Type) (key string, others []field) {
	if key, ok := s[mapping]; ok {
		return key, nil
	}

	for _, f := range fieldsOf(mapping) {
		if outer := mapping.Field(f.index[0]); outer.Anonymous && s[outer.Type] != "" {
			key = s[outer.Type]
			continue
		}

		others = append(others, f)
	}

	return key, others
}

func (p *page) writeSharedMappings() {
	if len(p.shared) == 0 {
		return
	}

	p.text("\n## Shared keys\n\nSeveral endpoints and steps take these mappings. Their pages say which.")
	byKey := map[string]reflect.Type{}
	for mapping, key := range p.shared {
		byKey[key] = mapping
	}

	for _, key := range p.shared.keys() {
		p.text(fmt.Sprintf("\n### `%s`\n\n%s", key, keysHeader))
		p.writeFields(fieldsOf(byKey[key]), key+".")
	}
}

// nestedFields returns the keys of a mapping. It returns none for a type that is written as one value.
func nestedFields(t reflect.Type) []field {
	t = indirect(t)
	if t.Kind() != reflect.Struct || reflect.PointerTo(t).Implements(textType) {
		return nil
	}

	return fieldsOf(t)
}

func countKeys(t reflect.Type) int {
	count := 0
	for _, f := range nestedFields(t) {
		count += 1 + countKeys(f.typ)
	}

	return count
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}

	return t
}
