package jsonschema

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
)

var knownDraft = regexp.MustCompile(`^https?://json-schema\.org/(draft-0[467]/|draft/(2019-09|2020-12)/)?schema#?$`)

// relax removes flaws that constrain no value. Confluent's Java client accepts them, since it doesn't check
// a schema against its draft. ids has the identifiers seen so far.
func relax(value any, ids map[string]bool) {
	list, _ := value.([]any)
	for _, item := range list {
		relax(item, ids)
	}

	schema, _ := value.(map[string]any)
	for _, keyword := range slices.Sorted(maps.Keys(schema)) {
		switch text, _ := schema[keyword].(string); keyword {
		case "const", "default":
		case "examples", "$comment", "description", "deprecated":
			delete(schema, keyword)
		case "$schema":
			if !knownDraft.MatchString(text) {
				delete(schema, keyword)
			}
		case "$id", "id":
			if ids[keyword+text] {
				delete(schema, keyword)
			}

			ids[keyword+text] = true
		case "required", "enum", "type":
			relaxSet(schema, keyword)
		case "properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas", "dependentRequired":
			named, _ := schema[keyword].(map[string]any)
			for _, name := range slices.Sorted(maps.Keys(named)) {
				relax(named[name], ids)
			}
		default:
			relax(schema[keyword], ids)
		}
	}
}

// relaxSet removes repeated items, and a "required" that names nothing, such as the boolean of draft 3.
func relaxSet(schema map[string]any, keyword string) {
	seen := map[string]bool{}
	if items, _ := schema[keyword].([]any); len(items) > 0 {
		schema[keyword] = slices.DeleteFunc(items, func(item any) (isRepeated bool) {
			text := fmt.Sprintf("%T %#[1]v", item)
			isRepeated, seen[text] = seen[text], true

			return isRepeated
		})
	} else if _, isBool := schema[keyword].(bool); keyword == "required" && (isBool || items != nil) {
		delete(schema, keyword)
	}
}
